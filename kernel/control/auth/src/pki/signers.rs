//! The keys of a server's authority and their files, through the steps of a rotation.
//!
//! Keeps the invariant C10 of `docs/internals/security.md`.
use super::{
    PkiError,
    signer::{MAX_FILE, Signer, io_error},
};
use sampan_tls::files::{read_small, write_private};
use serde::{Deserialize, Serialize};
use std::{path::Path, sync::Arc};

/// Exists during a rotation, and then counts in place of `ca.crt` and `ca.key`, which cannot be replaced together.
const ROTATION_FILE: &str = "authority.json";

/// A step of a rotation. The next one begins when all servers and nodes have taken it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Step {
    /// The servers receive the new key.
    Sharing,
    /// Both authorities are trusted.
    Trusting,
    /// The new one issues the certificates of nodes and clients.
    Issuing,
    /// It issues those of the servers, too.
    Switching,
    /// The old one is no longer trusted.
    Retiring,
    Done,
}

#[derive(Clone)]
pub(crate) struct Signers {
    pub current: Arc<Signer>,
    pub next: Option<(Arc<Signer>, Step)>,
}

/// The content of [`ROTATION_FILE`]. Each authority is its certificate and its key, in PEM.
#[derive(Serialize, Deserialize)]
struct Stored {
    step: Step,
    current: (String, String),
    next: (String, String),
}

impl From<Signer> for Signers {
    fn from(only: Signer) -> Self {
        Signers {
            current: Arc::new(only),
            next: None,
        }
    }
}

impl Signers {
    /// Reads the files, or creates those of a new cluster.
    pub fn open(dir: &Path, cluster: &str) -> Result<Self, PkiError> {
        let path = dir.join(ROTATION_FILE);
        let Some(text) = read_small(&path, MAX_FILE).map_err(io_error(&path))? else {
            return Signer::open(dir, cluster).map(Signers::from);
        };
        let stored: Stored = serde_json::from_str(&text).map_err(|error| PkiError::Damaged {
            path: path.clone(),
            reason: error.to_string(),
        })?;
        let load = |(pem, key): (String, String)| Signer::load(pem, &key, &path, &path).map(Arc::new);
        Ok(Signers {
            current: load(stored.current)?,
            next: Some((load(stored.next)?, stored.step)),
        })
    }

    /// Returns the trusted authorities, the old one first: clients of earlier versions read only the first.
    pub fn all(&self) -> impl Iterator<Item = &Arc<Signer>> {
        std::iter::once(&self.current).chain(self.next.iter().map(|(next, _)| next))
    }

    /// Returns the authority for certificates that the new one issues from a step on.
    pub fn at(&self, from: Step) -> Arc<Signer> {
        let next = self.next.as_ref().filter(|(_, step)| *step >= from);
        next.map_or(&self.current, |(next, _)| next).clone()
    }

    /// Stores a step of the rotation to `next`, and returns the result.
    pub fn take_step(&self, dir: &Path, next: Arc<Signer>, step: Step) -> Result<Self, PkiError> {
        let path = dir.join(ROTATION_FILE);
        let texts = |signer: &Signer| (signer.pem.clone(), signer.key_pem());
        let stored = Stored {
            step: step.min(Step::Switching),
            current: texts(&self.current),
            next: texts(&next),
        };
        let write = || write_private(&path, &serde_json::to_vec(&stored)?);
        write().map_err(io_error(&path))?;
        if step < Step::Retiring {
            return Ok(Signers {
                current: self.current.clone(),
                next: Some((next, step)),
            });
        }
        next.store(dir)?;
        sampan_atomic_file::remove(&path).map_err(io_error(&path))?;
        Ok(Signers {
            current: next,
            next: None,
        })
    }
}
