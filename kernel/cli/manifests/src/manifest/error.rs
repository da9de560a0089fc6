//! The reasons why manifests cannot be read.
use super::{MAX_BYTES, Malformed};
use std::{io, path::PathBuf};

/// Each message contains its cause.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    #[error("cannot read {name}: {cause}")]
    Unreadable { name: String, cause: io::Error },
    #[error("{name}:{cause}")]
    Malformed { name: String, cause: Malformed },
    /// A well-formed document that is no valid object.
    #[error("{place}: {message}")]
    Invalid { place: String, message: String },
    #[error("{0} is larger than {max} MiB, the limit for manifests: split it", max = MAX_BYTES >> 20)]
    TooLarge(String),
    #[error("{0}: directories are nested deeper than 64")]
    TooDeep(PathBuf),
    #[error("the path \"{0}\" does not exist")]
    Missing(PathBuf),
    #[error("error reading {0}: recognized file extensions are .json, .yaml and .yml")]
    NoFiles(PathBuf),
    #[error("no objects passed: {0} has no document in it")]
    NoObjects(String),
    #[error("{0}: URLs are not supported: download the manifest, or pipe it to `-f -`")]
    Url(String),
    #[error("stdin (-) can be read only once")]
    StdinTwice,
}

impl ManifestError {
    pub(super) fn unreadable(name: impl ToString, cause: io::Error) -> Self {
        let name = name.to_string();
        ManifestError::Unreadable { name, cause }
    }

    pub(super) fn malformed(name: &str, cause: Malformed) -> Self {
        let name = name.to_owned();
        ManifestError::Malformed { name, cause }
    }
}
