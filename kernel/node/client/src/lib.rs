//! The nodes' client of the control plane: connections with failover between servers, watches that resume, and
//! batched writes.
mod backoff;
mod batches;
mod control_plane;
mod events;
mod failover;
mod failures;
mod patch_bases;
mod pending_writes;
mod pod_status;
mod switches;
#[cfg(test)]
mod unreachable_plane;
mod watch;
mod watch_counts;
mod writer;

pub use backoff::Backoff;
pub use control_plane::{ControlPlane, is_unanswered};
pub use events::{NodeEvent, ObjectReference};
pub use failures::{FailureSource, Failures};
pub use pod_status::{NODE_CONDITIONS, TERMINATED_BY_NODE};
pub use sampan_tls::servers::Servers;
pub use watch::{WatchEvent, list_and_watch, watch_projected, watch_revisions};
pub use watch_counts::{WatchCount, WatchCounts};
pub use writer::BatchWriter;

/// Milliseconds of Unix time.
pub type Millis = u64;

/// Returns the wall clock's Unix time in milliseconds.
pub fn unix_millis() -> Millis {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}
