//! Finds the file with the key of a server's log and checkpoints.
use anyhow::{Context, Result};
use std::path::PathBuf;

/// The name for `LoadCredential=` and `LoadCredentialEncrypted=` in the unit.
const CREDENTIAL: &str = "encryption-key";

/// Returns the file of the flag, or else the systemd credential. It is checked here, since a join comes before its first use.
pub fn file(flag: Option<PathBuf>) -> Result<Option<PathBuf>> {
    let credential = std::env::var_os("CREDENTIALS_DIRECTORY").map(|dir| PathBuf::from(dir).join(CREDENTIAL));
    let Some(path) = flag.or(credential.filter(|path| path.exists())) else {
        return Ok(None);
    };
    let path = std::path::absolute(path)?;
    sampan_server::check_key_file(&path).context("cannot use the encryption key")?;
    Ok(Some(path))
}
