//! Errors about images, one variant for each remedy.

use crate::digest::{Digest, InvalidDigest};
use std::{
    io,
    path::{Path, PathBuf},
};

pub type Result<T, E = ImageError> = std::result::Result<T, E>;

/// Messages name the cause, the place and, where it is not obvious, the remedy.
#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    /// An image name that does not parse.
    #[error("invalid image name {name:?}: {reason}")]
    InvalidReference {
        name: String,
        /// What is wrong, and what is expected.
        reason: String,
    },
    #[error(transparent)]
    InvalidDigest(#[from] InvalidDigest),
    /// The registry or the store does not have the image.
    #[error("image {image} not found {place}")]
    NotFound {
        /// Name with tag or digest.
        image: String,
        /// `in registry X`, `on this node`.
        place: String,
    },
    /// The registry needs credentials, or rejects those that were sent.
    #[error("registry {registry} refused access to {image}: {detail}")]
    Unauthorized {
        /// Host and port.
        registry: String,
        /// Name with tag or digest.
        image: String,
        /// Which credentials were used and where they were looked for.
        detail: String,
    },
    /// Content does not have its expected digest or size.
    #[error("{what} is corrupt: expected {expected}, got {actual}")]
    DigestMismatch {
        /// What was read, and from where.
        what: String,
        /// The expected digest or size.
        expected: String,
        /// The actual digest or size.
        actual: String,
    },
    /// No variant of the image runs on this node.
    #[error("image {image} is for {available}, this node is {node}")]
    WrongPlatform {
        /// Name with tag or digest.
        image: String,
        /// The image's platforms, separated by commas.
        available: String,
        node: String,
    },
    /// After all retries the registry did not respond, or not with a valid response.
    #[error("cannot reach registry {registry}: {reason}")]
    Unreachable {
        /// Host and port.
        registry: String,
        /// The innermost cause.
        reason: String,
    },
    /// Invalid content.
    #[error("{what}: {reason}")]
    Malformed {
        /// What was read, and where from.
        what: String,
        /// Why the content is invalid.
        reason: String,
    },
    /// An entry of a layer or archive that would reach outside of it, or that cannot be represented.
    #[error("refusing archive entry {entry:?}: {reason}")]
    UnsafeEntry {
        /// The path in the archive.
        entry: String,
        /// What it attempts.
        reason: String,
    },
    /// Content that exceeds a limit.
    #[error("{what} is larger than the limit of {limit}")]
    TooLarge {
        what: String,
        /// The limit with its unit.
        limit: String,
    },
    /// The disk or a quota is full.
    #[error("no space left for images while {action} {}: free some with `sampan image rm`", path.display())]
    NoSpace { action: &'static str, path: PathBuf },
    /// The image is used by a pod.
    #[error("image {image} ({digest}) is in use; remove the pods that use it first")]
    InUse {
        image: String,
        /// Digest of the manifest.
        digest: Digest,
    },
    /// Another process has opened the store.
    #[error("the image store {} is in use by another process", path.display())]
    Busy { path: PathBuf },
    /// A feature of images that is not implemented.
    #[error("{what} is not supported: {reason}")]
    Unsupported {
        what: String,
        /// What to do instead.
        reason: String,
    },
    /// An I/O error.
    #[error("{action} {}: {source}", path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

impl ImageError {
    /// Converts an I/O error; a full disk is a variant of its own.
    pub fn io(action: &'static str, path: impl AsRef<Path>, source: impl Into<io::Error>) -> Self {
        let source = source.into();
        let path = path.as_ref().to_owned();
        match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::NoSpace { action, path },
            _ => Self::Io { action, path, source },
        }
    }

    /// Appends a text to the message of a registry's failure.
    pub fn followed_by(mut self, more: &str) -> Self {
        if let Self::NotFound { place: text, .. }
        | Self::Unauthorized { detail: text, .. }
        | Self::Unreachable { reason: text, .. } = &mut self
        {
            text.push_str(more);
        }
        self
    }

    pub fn malformed(what: impl Into<String>, reason: impl ToString) -> Self {
        Self::Malformed {
            what: what.into(),
            reason: reason.to_string(),
        }
    }

    pub fn unsafe_entry(entry: &[u8], reason: impl Into<String>) -> Self {
        Self::UnsafeEntry {
            entry: String::from_utf8_lossy(entry).into_owned(),
            reason: reason.into(),
        }
    }

    pub fn too_large(what: impl Into<String>, limit: impl ToString) -> Self {
        Self::TooLarge {
            what: what.into(),
            limit: limit.to_string(),
        }
    }

    pub fn unsupported(what: impl Into<String>, reason: impl Into<String>) -> Self {
        Self::Unsupported {
            what: what.into(),
            reason: reason.into(),
        }
    }
}

/// Runs blocking work outside of the async threads.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(failure) => Err(ImageError::malformed("image work did not finish", failure)),
    }
}
