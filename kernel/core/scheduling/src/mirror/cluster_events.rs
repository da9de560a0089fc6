//! Kinds of cluster events that could make a waiting pod schedulable.

/// A set of cluster events that unschedulable pods wait for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ClusterEvents(pub u8);

impl ClusterEvents {
    pub const NONE: ClusterEvents = ClusterEvents(0);
    /// A node was added, which could help any pod.
    pub const NODE_ADDED: ClusterEvents = ClusterEvents(1);
    /// Labels, taints, readiness or cordon of a node have changed.
    pub const NODE_CHANGED: ClusterEvents = ClusterEvents(2);
    /// A node has more free resources.
    pub const CAPACITY_FREED: ClusterEvents = ClusterEvents(4);
    /// A pod was bound, or has other labels.
    pub const POD_BOUND: ClusterEvents = ClusterEvents(8);
    /// A pod was removed, or is terminating.
    pub const POD_REMOVED: ClusterEvents = ClusterEvents(16);
    /// Another plugin is active, or another configuration. This is only waited for: the queue then retries all pods.
    pub const POLICY_CHANGED: ClusterEvents = ClusterEvents(32);

    pub fn and(self, other: ClusterEvents) -> ClusterEvents {
        ClusterEvents(self.0 | other.0)
    }

    pub fn meets(self, other: ClusterEvents) -> bool {
        self.0 & other.0 != 0
    }
}
