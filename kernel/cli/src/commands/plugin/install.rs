//! `plugin install`: applies the `manifests.yaml` of a directory, and activates each of its `.wasm` files.
use super::{ActivationArgs, LoadArgs, WriteArgs, load};
use crate::commands::apply::write_each;
use anyhow::{Context, Result, ensure};
use clap::Args;
use sampan_manifests::manifest::Files;
use sampan_session::{Session, WriteOptions};
use std::{
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  sampan plugin install gatekeeper            # from the package
  sampan plugin install plugins/gatekeeper    # in a clone")]
pub struct InstallArgs {
    /// Name of an optional plugin, or a path with '/' to its directory; a script `build` there is run first
    name: String,
    #[command(flatten)]
    waiting: ActivationArgs,
}

pub async fn run(args: InstallArgs, session: &Session) -> Result<()> {
    let directory = if args.name.contains('/') {
        built(Path::new(&args.name))?
    } else {
        packaged(&args.name)?
    };
    let entries = directory
        .read_dir()
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut components: Vec<PathBuf> = entries.with_context(|| format!("cannot read {}", directory.display()))?;
    components.retain(|file| file.extension().is_some_and(|extension| extension == "wasm"));
    components.sort();
    ensure!(!components.is_empty(), "{} has no .wasm file", directory.display());
    let mut files = Files::default();
    files
        .filename
        .push(directory.join("manifests.yaml").display().to_string());
    write_each(&files, "applied", &WriteArgs::default(), session, async |doc| {
        session.apply(&doc.value, WriteOptions::default()).await
    })
    .await?;
    for file in components {
        let plugin = LoadArgs {
            file,
            replace: true,
            activate: true,
            waiting: args.waiting,
            ..LoadArgs::default()
        };
        load(plugin, session).await.context("the installation is incomplete")?;
    }
    Ok(())
}

/// The Debian package and the tarball have `share` beside `bin`.
fn packaged(name: &str) -> Result<PathBuf> {
    let binary = std::env::current_exe().context("cannot find this program's file")?;
    let all = binary
        .ancestors()
        .nth(2)
        .unwrap_or(Path::new("/"))
        .join("share/sampan/plugins");
    ensure!(
        all.join(name).is_dir(),
        "{} has no plugin \"{name}\": in a clone, name its directory, as in `sampan plugin install plugins/gatekeeper`",
        all.display()
    );
    Ok(all.join(name))
}

/// Returns the directory that the script `build` prints, or without a script the given one.
fn built(directory: &Path) -> Result<PathBuf> {
    let script = directory.join("build");
    if !script.is_file() {
        return Ok(directory.to_owned());
    }
    let output = Command::new(&script).stderr(Stdio::inherit()).output();
    let output = output.with_context(|| format!("cannot run {}", script.display()))?;
    ensure!(output.status.success(), "{} failed: see above", script.display());
    Ok(String::from_utf8_lossy(&output.stdout).trim_end().into())
}
