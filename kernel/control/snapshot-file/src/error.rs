//! The errors of backups, and the read of the small files that hold their keys and credentials.
use sampan_state::CheckpointError;
use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

const MAX_KEY_FILE: u64 = 1 << 20;

/// Why a snapshot cannot be written, read or restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("{}: {cause}", path.display())]
    Io { path: PathBuf, cause: io::Error },
    #[error("{} is not a file: give one that `sampan snapshot save` wrote", .0.display())]
    NoFile(PathBuf),
    #[error("{} is empty: copy it again, or use another snapshot", .0.display())]
    Empty(PathBuf),
    #[error("{} is not a usable snapshot: {reason}{}", path.display(), next_step(reason))]
    Unusable { path: PathBuf, reason: CheckpointError },
    #[error("{} is encrypted to a recipient: give the file with its private key as --identity. Unless you \
             named a recipient, that is snapshot.key of the server, or of the user who saved it", .0.display())]
    NoIdentity(PathBuf),
    #[error("there is no key for it ({0}): set --snapshot-recipient")]
    NoOwnKey(Box<BackupError>),
    #[error("{} is encrypted with a passphrase: give it with --passphrase-file", .0.display())]
    NoPassphrase(PathBuf),
    #[error("{} cannot be decrypted: it is encrypted to none of the keys of --identity", .0.display())]
    WrongIdentity(PathBuf),
    #[error("{} cannot be decrypted: the passphrase is wrong", .0.display())]
    WrongPassphrase(PathBuf),
    #[error("{}: {reason}", path.display())]
    Invalid { path: PathBuf, reason: String },
    #[error("the snapshot cannot be encoded: {0}")]
    Encoding(io::Error),
    #[error(
        "{} is not empty, there is {found}: move that away, or choose another directory with --data-dir", path.display()
    )]
    NotEmpty { path: PathBuf, found: String },
    #[error("{url}: {reason}")]
    S3 { url: String, reason: String },
    #[error("the state cannot be read: {}", .0.message)]
    State(sampan_api::ApiError),
}

fn next_step(reason: &CheckpointError) -> &'static str {
    match reason {
        CheckpointError::NotACheckpoint => "; give a file that `sampan snapshot save` wrote",
        CheckpointError::CutShort | CheckpointError::Damaged(_) => "; copy it again, or use another snapshot",
        CheckpointError::Newer => "",
    }
}

pub fn io_error(path: &Path) -> impl Fn(io::Error) -> BackupError {
    move |cause| BackupError::Io {
        path: path.to_owned(),
        cause,
    }
}

pub(crate) fn unusable(path: &Path) -> impl Fn(CheckpointError) -> BackupError {
    move |reason| BackupError::Unusable {
        path: path.to_owned(),
        reason,
    }
}

/// Tells an error of the system from one of decryption or decompression.
pub(crate) fn failed(path: &Path) -> impl Fn(io::Error) -> BackupError {
    move |error| match error.kind() {
        _ if error.raw_os_error().is_some() => io_error(path)(error),
        io::ErrorKind::UnexpectedEof => unusable(path)(CheckpointError::CutShort),
        _ => unusable(path)(CheckpointError::Damaged(error.to_string())),
    }
}

pub fn invalid(path: &Path, reason: impl Into<String>) -> BackupError {
    BackupError::Invalid {
        path: path.to_owned(),
        reason: reason.into(),
    }
}

/// Reads a file or a pipe with keys or credentials, without its byte order mark.
pub fn read_text(path: &Path) -> Result<String, BackupError> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_KEY_FILE + 1).read_to_end(&mut bytes));
    if read.map_err(io_error(path))? as u64 > MAX_KEY_FILE {
        return Err(invalid(path, format!("it has more than {MAX_KEY_FILE} bytes")));
    }
    match encoding_rs::UTF_8.decode(&bytes) {
        (text, _, false) => Ok(text.into_owned()),
        _ => Err(invalid(path, "it is not text in UTF-8")),
    }
}
