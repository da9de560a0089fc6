//! Errors of the files with keys.
use sampan_replica::KeyId;
use std::{
    io,
    path::{Path, PathBuf},
};

/// The cause, and how to resolve it. No message has a part of a key.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("{}: {error}", path.display())]
    Io { path: PathBuf, error: io::Error },
    #[error("the encryption key file {} cannot be used ({reason}): each line must be 32 or more random bytes in base64, as \
             `openssl rand -base64 32` prints them", path.display())]
    Malformed { path: PathBuf, reason: String },
    #[error("{} is encrypted with the key {id}, but the key file {} {}. Nothing was changed. Put the key back, or name its file \
             with --encryption-key-file. The systemd credential encryption-key exists only within its unit: in a shell, name a \
             file from `systemd-creds decrypt`. If the key is lost, run `sampan member remove` for this server and join again with --rejoin, \
             or restore a snapshot", encrypted.display(), path.display(), if *exists { "has the wrong key" } else { "is missing" })]
    Missing {
        encrypted: PathBuf,
        id: KeyId,
        path: PathBuf,
        exists: bool,
    },
    #[error("{} is read-only or was not written by this server: put a new key (`openssl rand -base64 32`) before the old one \
             there. A systemd credential also needs a restart", .0.display())]
    NotOwn(PathBuf),
    #[error("{} is the key file of another server, whose next rotation erases the key: name a new file with \
             --encryption-key-file", .0.display())]
    OfAnother(PathBuf),
    #[error("the directory of {} does not exist: mount its disk, or create it", .0.display())]
    NoDirectory(PathBuf),
    #[error("{} no longer has the key in use, so this server could not start again: put the key back, or run `sampan \
             secrets-encrypt rotate-keys`", .0.display())]
    Gone(PathBuf),
    #[error("a repair has left files without the current key in {}: remove it, or run `sampan secrets-encrypt enable`, which \
             does", .0.display())]
    LeftByRepair(PathBuf),
    #[error("{} is damaged: move it away. The other servers then send their keys again, and the only server creates new ones",
            .0.display())]
    SharedDamaged(PathBuf),
}

/// Adds the path to an I/O error.
pub fn io_error(path: &Path) -> impl FnOnce(io::Error) -> KeyError {
    let path = path.to_owned();
    |error| KeyError::Io { path, error }
}
