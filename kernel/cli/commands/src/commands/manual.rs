//! `__manual`: writes a manual page for each command, from the texts of `--help`.
use anyhow::{Context, Result};
use clap::Args;
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct ManualArgs {
    #[arg(hide = true)]
    directory: PathBuf,
}

/// Writes `sampan.1`, `sampan-get.1` and so on.
pub fn run(args: &ManualArgs, root: clap::Command) -> Result<()> {
    std::fs::create_dir_all(&args.directory)
        .and_then(|()| clap_mangen::generate_to(root, &args.directory))
        .with_context(|| format!("cannot write to {}", args.directory.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_visible_command_has_a_page_with_its_flags() {
        let dir = tempfile::tempdir().unwrap();
        let directory = dir.path().join("man1");
        run(
            &ManualArgs {
                directory: directory.clone(),
            },
            crate::cli::command(),
        )
        .unwrap();
        let page = |name: &str| std::fs::read_to_string(directory.join(name)).unwrap_or_default();
        assert!(page("sampan.1").contains(r"sampan\-apply(1)"));
        assert!(page("sampan-apply.1").contains(r"\-\-server\-side"));
        assert!(page("sampan-plugin-load.1").contains(".SH SYNOPSIS"));
        assert_eq!(page("sampan-__manual.1"), "");
    }
}
