//! Gives each binary the commit that is checked out, as `SAMPAN_COMMIT`, and the options of its link.
use std::{env, path::Path, process::Command};

fn main() {
    println!("cargo:rerun-if-changed=Cargo.toml");
    // Sources without `.git` may lie inside the repository of another project.
    let is_clone = rev_parse(&["--show-prefix"]).is_some_and(|path| path.starts_with("kernel/cli/"));
    let commit = is_clone.then(|| rev_parse(&["HEAD"])).flatten();
    if commit.is_some() {
        for name in ["HEAD", "refs/heads", "reftable"] {
            // A path that does not exist would rerun this script in each build.
            if let Some(path) = rev_parse(&["--git-path", name]).filter(|path| Path::new(path).exists()) {
                println!("cargo:rerun-if-changed={path}");
            }
        }
    }
    println!("cargo:rustc-env=SAMPAN_COMMIT={}", commit.unwrap_or_default());
    if env::var("PROFILE").is_ok_and(|profile| profile == "release") && links_with_lld() {
        // Many crates compile the same instances of generic functions.
        println!("cargo:rustc-link-arg-bins=-Wl,--icf=all");
    }
}

/// Rust links with LLD for this target, unless the user chooses a linker. GNU ld cannot fold identical code.
fn links_with_lld() -> bool {
    env::var("TARGET").is_ok_and(|target| target == "x86_64-unknown-linux-gnu")
        && env::var_os("RUSTC_LINKER").is_none()
        && !env::var("CARGO_ENCODED_RUSTFLAGS").is_ok_and(|flags| flags.contains("link"))
}

fn rev_parse(args: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("rev-parse").args(args).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
