//! A server's backups: the schedule of snapshots, and the restore of a cluster from one.
mod restore;
pub mod schedule;
#[cfg(test)]
mod tests;

pub use restore::{Names, REVOCATIONS_FILE, Restore, names, new_cluster};
pub use sampan_snapshot_file::*;
