//! The directory of an optional plugin, which `plugin install` reads.
use anyhow::{Context, Result, ensure};
use std::{
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// Finds the directory by the plugin's name, or by a path with a slash.
///
/// # Errors
/// If the package lacks the plugin, or its build fails.
pub fn directory(name: &str) -> Result<PathBuf> {
    if name.contains(std::path::is_separator) {
        built(Path::new(name))
    } else {
        packaged(name)
    }
}

/// Returns the grants in the file `NAME.grants` beside a component.
///
/// # Errors
/// If that file exists and cannot be read.
pub fn first_grants(component: &Path) -> Result<Vec<String>> {
    let file = component.with_extension("grants");
    if !file.exists() {
        return Ok(Vec::new());
    }
    let text = std::fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
    Ok(text.split_whitespace().map(str::to_owned).collect())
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
