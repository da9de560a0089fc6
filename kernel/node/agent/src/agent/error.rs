//! The error of an agent's start.
use sampan_images::ImageError;
use sampan_tls::CredentialsError;
use std::{io, net::SocketAddr, path::PathBuf};

/// Why an agent could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("another agent uses {}", .0.display())]
    Busy(PathBuf),
    #[error("{0}")]
    Config(String),
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("cannot listen on {address}: {source}")]
    Listen { address: SocketAddr, source: io::Error },
    #[error("the node's image store: {0}")]
    Images(#[from] ImageError),
    #[error("the node's certificate: {0}")]
    Certificate(#[from] CredentialsError),
}

impl StartError {
    pub(super) fn config(error: impl std::fmt::Display) -> Self {
        StartError::Config(error.to_string())
    }
}
