//! Gives the binary the commit that is checked out, as `SAMPAN_COMMIT`.
use std::{path::Path, process::Command};

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    // Sources without `.git` may lie inside the repository of another project.
    let commit = Path::new("../../.git").exists().then(|| rev_parse(&["HEAD"])).flatten();
    if commit.is_some() {
        for name in ["HEAD", "refs/heads", "reftable"] {
            // A path that does not exist would rerun this script in each build.
            if let Some(path) = rev_parse(&["--git-path", name]).filter(|path| Path::new(path).exists()) {
                println!("cargo:rerun-if-changed={path}");
            }
        }
    }
    println!("cargo:rustc-env=SAMPAN_COMMIT={}", commit.unwrap_or_default());
}

fn rev_parse(args: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("rev-parse").args(args).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
