//! Private files, which are replaced atomically.
//!
//! Keeps the invariant C1 of `docs/internals/security.md`.
use crate::certified_key::KeyPair;
use sampan_atomic_file::Fsync;
use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::sync::watch;

pub use sampan_atomic_file::private_dir;

const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Size limit of a file with a key and its certificate.
const MAX_PAIR: u64 = 64 << 10;

const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----";

/// Writes a file with mode 0600 under a temporary name, syncs it, and renames it. The next write reuses that name, so a file
/// must have one writer at a time.
///
/// # Errors
/// I/O. The file that was there before remains then.
pub fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_added_extension("tmp");
    sampan_atomic_file::write(path, &temporary, bytes, Fsync::FileAndDirectory)
}

/// Writes a file whenever a change alters its text. `stored` is what it has now. A failed write is repeated.
pub async fn keep_stored<T>(
    path: PathBuf,
    mut stored: String,
    mut changes: watch::Receiver<T>,
    text: impl Fn() -> String,
) {
    changes.mark_changed();
    while changes.changed().await.is_ok() {
        let file = path.clone();
        let next = text();
        if next == stored {
            continue;
        }
        let written = tokio::task::spawn_blocking(move || write_private(&file, next.as_bytes()).map(|()| next)).await;
        match written.unwrap_or_else(|error| Err(error.into())) {
            Ok(next) => stored = next,
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "cannot update the file; trying again");
                tokio::time::sleep(RETRY_DELAY).await;
                changes.mark_changed();
            }
        }
    }
}

/// Reads a small text file. Returns `None` if it does not exist.
///
/// # Errors
/// I/O, or more than `limit` bytes.
pub fn read_small(path: &Path, limit: u64) -> io::Result<Option<String>> {
    match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
        Ok(meta) if meta.len() > limit => {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("it has more than {limit} bytes"),
            ));
        }
        Ok(_) => {}
    }
    match encoding_rs::UTF_8.decode(&fs::read(path)?) {
        (text, _, false) => Ok(Some(text.into_owned())),
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, "it is not text in UTF-8")),
    }
}

/// Writes a certificate and its key into one file, the key first, so that neither ever exists without the other.
///
/// # Errors
/// I/O. The pair that was there before remains then.
pub fn write_pair(path: &Path, pair: &KeyPair) -> io::Result<()> {
    let key = pair.key_pem.trim_end();
    let certificate = pair.cert_pem.trim_end();
    write_private(path, format!("{key}\n{certificate}\n").as_bytes())
}

/// Reads a file of [`write_pair`]. Returns `None` if it does not exist.
///
/// # Errors
/// I/O, or if the file does not contain a key and a certificate.
pub fn read_pair(path: &Path) -> io::Result<Option<KeyPair>> {
    let Some(text) = read_small(path, MAX_PAIR)? else {
        return Ok(None);
    };
    match text.find(CERTIFICATE) {
        Some(at) if at > 0 => Ok(Some(KeyPair {
            key_pem: text[..at].to_owned(),
            cert_pem: text[at..].to_owned(),
        })),
        _ => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "it does not contain a key and its certificate",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_file_is_private_and_whole() {
        let dir = tempfile::tempdir().unwrap();
        let inner = dir.path().join("a/b");
        private_dir(&inner).unwrap();
        assert_eq!(fs::metadata(&inner).unwrap().permissions().mode() & 0o777, 0o700);
        let path = inner.join("key");
        write_private(&path, b"one").unwrap();
        fs::copy(&path, inner.join("key.tmp")).unwrap();
        write_private(&path, b"two").unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(read_small(&path, 10).unwrap().as_deref(), Some("two"));
        assert!(read_small(&path, 2).is_err());
        assert_eq!(read_small(&inner.join("none"), 2).unwrap(), None);
        assert_eq!(fs::read_dir(&inner).unwrap().count(), 1, "nothing is left beside");
    }

    #[test]
    fn a_pair_is_kept_as_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.pem");
        let pair = KeyPair {
            key_pem: "-----BEGIN PRIVATE KEY-----\nk\n-----END PRIVATE KEY-----\n".to_owned(),
            cert_pem: format!("{CERTIFICATE}\nc\n-----END CERTIFICATE-----\n"),
        };
        assert!(read_pair(&path).unwrap().is_none());
        write_pair(&path, &pair).unwrap();
        let read = read_pair(&path).unwrap().unwrap();
        assert_eq!((read.key_pem, read.cert_pem), (pair.key_pem, pair.cert_pem));
        fs::write(&path, "rubbish").unwrap();
        assert!(read_pair(&path).is_err());
    }
}
