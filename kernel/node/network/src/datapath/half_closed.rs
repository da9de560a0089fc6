//! Keeps half-closed connections through Services alive for an hour, as kube-proxy does.
//!
//! Linux forgets the translation of such a connection after 60 s of silence, and a later answer then reaches nobody.
use std::fs;

const PATH: &str = "/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_close_wait";
const LINUX_SECONDS: &str = "60";
const SECONDS: &str = "3600";

/// Raises the timeout in the thread's network namespace, unless an administrator has chosen another. The setting exists only
/// once a table has loaded connection tracking.
pub(super) fn raise_timeout() {
    if fs::read_to_string(PATH).is_ok_and(|text| text.trim() == LINUX_SECONDS)
        && let Err(error) = fs::write(PATH, SECONDS)
    {
        tracing::warn!(%error, "half-closed connections to Services end after a minute: set {PATH} to {SECONDS}");
    }
}
