//! How late a change of a Node or an EndpointSlice may reach a node. A server passes these on to a few nodes at a time, and an
//! agent allows for that before it stops a pod.
use std::time::Duration;

/// Fewer nodes get each change at once.
pub const MIN_NODES: usize = 64;

/// The delay for each node, up to [`LONGEST`].
pub const PER_NODE: Duration = Duration::from_millis(1);
pub const LONGEST: Duration = Duration::from_secs(1);

/// Returns the time in which a server that is not overloaded passes a change on to this many nodes.
pub fn of(nodes: usize) -> Duration {
    if nodes < MIN_NODES {
        return Duration::ZERO;
    }
    (PER_NODE * u32::try_from(nodes).unwrap_or(u32::MAX)).min(LONGEST)
}
