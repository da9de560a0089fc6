//! The control plane's wall clock. Objects are stamped with the time of the command that writes them, not with this.
use std::time::{SystemTime, UNIX_EPOCH};

/// Returns the time in milliseconds since the Unix epoch.
pub fn now_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Returns a revision beyond those of all earlier histories, also of those that no file here knows: none has grown by a
/// million revisions a second.
pub fn now_as_revision() -> u64 {
    now_millis().saturating_mul(1000)
}
