//! The directory of an optional plugin, which `plugin install` reads.
use anyhow::{Context, Result, ensure};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

pub const MANIFESTS: &str = "manifests.yaml";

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

/// Returns the `.wasm` files of a directory, by name.
///
/// # Errors
/// If it has none.
pub fn components(directory: &Path) -> Result<Vec<PathBuf>> {
    let entries = directory
        .read_dir()
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut components: Vec<PathBuf> = entries.with_context(|| format!("cannot read {}", directory.display()))?;
    components.retain(|file| file.extension().is_some_and(|extension| extension == "wasm"));
    components.sort();
    ensure!(!components.is_empty(), "{} has no .wasm file", directory.display());
    Ok(components)
}

/// Builds a directory, and returns the files that an installation reads, by name.
///
/// # Errors
/// If the build fails, or a file is missing.
pub fn files(directory: &Path) -> Result<BTreeMap<String, Vec<u8>>> {
    let directory = built(directory)?;
    let components = components(&directory)?;
    let grants = components
        .iter()
        .map(|file| file.with_extension("grants"))
        .filter(|file| file.exists());
    let read = |file: PathBuf| {
        let bytes = std::fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
        Ok((
            file.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            bytes,
        ))
    };
    grants
        .chain(components.clone())
        .chain([directory.join(MANIFESTS)])
        .map(read)
        .collect()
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
        "{} has no plugin \"{name}\": Sampan's Debian package and tarball put the optional plugins there. With the binary alone, \
         name a directory, as in plugins/gatekeeper of a clone, or oci://IMAGE after `sampan plugin push DIRECTORY IMAGE`",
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
