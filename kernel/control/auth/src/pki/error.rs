//! The errors of the authority and of its files.
use super::request::RequestError;
use jiff::Timestamp;
use std::{io, path::PathBuf};

/// Why the authority cannot be opened, or cannot issue a certificate.
#[derive(Debug, thiserror::Error)]
pub enum PkiError {
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("{} exists, but {} does not: restore it, or move the first away as well to create a new authority (all \
             contexts and nodes must then be created anew)", present.display(), missing.display())]
    Half { present: PathBuf, missing: PathBuf },
    #[error("{} cannot be used ({reason}): put back a copy (other servers have the same ca.crt), join again with \
             --rejoin, or restore a snapshot. On the only server, moving it and its pair away creates a new authority (all \
             contexts and nodes must then be created anew)", path.display())]
    Damaged { path: PathBuf, reason: String },
    #[error("this machine's clock says {now:.0}, but {} is valid only from {from} on: set the clock", path.display())]
    ClockBehind {
        path: PathBuf,
        now: Timestamp,
        from: Timestamp,
    },
    #[error("this machine's clock says {now:.0}, but {} was valid only until {until}: set the clock if it is ahead. If it is \
             right, the authority has expired: move the file and ca.key away to create a new one (all contexts and nodes \
             must then be created anew)", path.display())]
    Expired {
        path: PathBuf,
        now: Timestamp,
        until: Timestamp,
    },
    #[error("a certificate for {subject} cannot be issued: {reason}")]
    Issue { subject: String, reason: String },
    #[error(transparent)]
    Request(#[from] RequestError),
}
