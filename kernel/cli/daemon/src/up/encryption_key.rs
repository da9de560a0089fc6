//! Finds the file with the key of a server's log and checkpoints.
use anyhow::{Context, Result};
use sampan_output::terminal;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The name for `LoadCredential=` and `LoadCredentialEncrypted=` in the unit.
const CREDENTIAL: &str = "encryption-key";

/// Returns the file of the flag, or else the systemd credential. It is checked here, since a join comes before its first use.
pub fn file(flag: Option<PathBuf>) -> Result<Option<PathBuf>> {
    let dir = std::env::var_os("CREDENTIALS_DIRECTORY").map(PathBuf::from);
    let Some(path) = flag.or_else(|| dir.as_deref().and_then(credential)) else {
        return Ok(None);
    };
    let path = std::path::absolute(path)?;
    sampan_server::check_key_file(&path).context("cannot use the encryption key")?;
    Ok(Some(path))
}

/// Returns the credential, or warns of those that seem to be meant as it.
fn credential(dir: &Path) -> Option<PathBuf> {
    let path = dir.join(CREDENTIAL);
    if path.exists() {
        return Some(path);
    }
    for entry in fs::read_dir(dir).ok()?.flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.to_lowercase().contains("encrypt") {
            terminal::warn(&format!(
                "the credential {name} is not used as the encryption key: name it {CREDENTIAL}"
            ));
        }
    }
    None
}
