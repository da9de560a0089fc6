//! The keys of a server's authority and their files, through the steps of a rotation.
//!
//! Keeps the invariant C10 of `docs/internals/security.md`.
use super::{
    PkiError,
    signer::{Signer, io_error, read_key},
};
use crate::keys::KeyFiles;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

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
    pub fn open(files: &KeyFiles, cluster: &str) -> Result<Self, PkiError> {
        let path = files.dir().join(ROTATION_FILE);
        let Some(text) = read_key(files, ROTATION_FILE)? else {
            return Signer::open(files, cluster).map(Signers::from);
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
    pub fn take_step(&self, files: &KeyFiles, next: Arc<Signer>, step: Step) -> Result<Self, PkiError> {
        let path = files.dir().join(ROTATION_FILE);
        let texts = |signer: &Signer| (signer.pem.clone(), signer.key_pem());
        let stored = Stored {
            step: step.min(Step::Switching),
            current: texts(&self.current),
            next: texts(&next),
        };
        let write = || files.write(ROTATION_FILE, &serde_json::to_string(&stored)?);
        write().map_err(io_error(&path))?;
        if step < Step::Retiring {
            return Ok(Signers {
                current: self.current.clone(),
                next: Some((next, step)),
            });
        }
        next.store(files)?;
        files.remove(ROTATION_FILE).map_err(io_error(&path))?;
        Ok(Signers {
            current: next,
            next: None,
        })
    }
}
