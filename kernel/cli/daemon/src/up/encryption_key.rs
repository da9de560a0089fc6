//! Finds the file with the key of a server's log and checkpoints.
use super::saved_flags::SavedFlags;
use anyhow::{Context, Result};
use sampan_auth::{keys::KeyFiles, pki::Authority};
use sampan_output::terminal;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The name for `LoadCredential=` and `LoadCredentialEncrypted=` in the unit.
const CREDENTIAL: &str = "encryption-key";

pub const FLAG: &str = "encryption-key-file";

pub fn has_credential() -> bool {
    std::env::var_os("CREDENTIALS_DIRECTORY").is_some_and(|dir| Path::new(&dir).join(CREDENTIAL).exists())
}

/// Returns the key file of a data directory's next start, unless that is the default one.
pub fn of_machine(data: &Path) -> Result<Option<PathBuf>> {
    let remembered = SavedFlags::load(data)?.and_then(|saved| saved.remembered);
    let flag = remembered.and_then(|flags| flags.values.get(FLAG)?.as_str().map(PathBuf::from));
    file(flag.filter(|_| !has_credential()))
}

/// Opens the authority of a data directory without its server.
pub fn open_authority(data: &Path) -> Result<Authority> {
    let files = KeyFiles::open(&data.join("server"), of_machine(data)?.as_deref())?;
    Ok(Authority::open_in(&files, "")?)
}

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
