//! A server's backups: the snapshots that clients ask for, the scheduled ones, and the restore of a cluster from one.
mod restore;
pub mod schedule;
mod stream;
#[cfg(test)]
mod tests;

pub use restore::{Names, REVOCATIONS_FILE, Restore, names, new_cluster};
pub use sampan_snapshot_file::*;
pub(crate) use stream::stream;
