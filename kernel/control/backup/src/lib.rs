//! Backups: snapshot files, their encryption, their schedule, and the restore of a cluster from one.
mod cluster_keys;
mod encryption;
mod error;
mod file;
mod restore;
pub mod s3;
pub mod schedule;
mod target;
#[cfg(test)]
mod tests;

pub use cluster_keys::ClusterKeys;
pub use encryption::{Encryption, Identities, Recipient};
pub use error::BackupError;
pub use file::{Encoder, SnapshotFile};
pub use restore::{Contents, Names, Restore, names, new_cluster};
pub use sampan_state::ChecksumVerifier;
pub use target::{Listed, Target};
