//! Reads a snapshot file that a user names: a checkpoint outside a replica's directory.
use crate::checkpoints::{self, ReadError};
use sampan_state::{CheckpointError, Header, Store};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// Why a snapshot file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotFileError {
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("{} is not a file: give one that `sampan snapshot save` wrote", .0.display())]
    NoFile(PathBuf),
    #[error("{} is not a usable snapshot: {reason}", path.display())]
    Unusable { path: PathBuf, reason: CheckpointError },
}

/// Returns the state in a snapshot file, its header, and the size of the file.
///
/// # Errors
/// If it cannot be read, is cut short, or was changed.
pub fn read_snapshot_file(file: &Path) -> Result<(Store, Header, u64), SnapshotFileError> {
    let path = file.to_owned();
    match fs::metadata(file) {
        Err(source) => Err(SnapshotFileError::Io { path, source }),
        Ok(metadata) if !metadata.is_file() => Err(SnapshotFileError::NoFile(path)),
        Ok(_) => checkpoints::read(file, &Default::default()).map_err(|error| match error {
            ReadError::Io(source) => SnapshotFileError::Io { path, source },
            ReadError::Checkpoint(reason) => SnapshotFileError::Unusable { path, reason },
        }),
    }
}
