//! The arguments of `filter` and `score`: a pod's class and a node, with texts in place of symbols.
use super::{
    mirror::{self, Class, Mirror, NodeResources},
    names::Names,
    select::value,
    types::{PodClass, Resources},
};

/// A pod, with the properties that it shares with its class.
///
/// ```
/// use sampan_sdk::{scheduler::*, testing::{self, node, pod}};
/// # #[derive(Default)]
/// # struct Mine;
/// # impl Scheduler for Mine {
/// #     fn describe() -> Description { description("mine", "1.0.0", "") }
///
/// fn score(&self, pod: &Pod<'_>, node: &Node<'_>) -> i64 {
///     i64::from(pod.label("disk") == node.label("disk"))
/// }
/// # }
///
/// let mut cluster = testing::cluster::<Mine>([node("a"), node("b").label("disk", "ssd")]);
/// assert_eq!(cluster.place(&pod().label("disk", "ssd")).unwrap(), "b");
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Pod<'a> {
    pub(super) class: &'a Class,
    pub(super) names: &'a Names,
}

impl<'a> Pod<'a> {
    /// Returns the class as the kernel sends it, with symbols.
    pub fn class(&self) -> &'a PodClass {
        &self.class.said
    }

    pub fn requests(&self) -> Resources {
        self.class.said.requests
    }

    pub fn priority(&self) -> i32 {
        self.class.said.priority
    }

    pub fn namespace(&self) -> &'a str {
        self.names.text(self.class.said.namespace)
    }

    pub fn label(&self, key: &str) -> Option<&'a str> {
        let value = value(&self.class.labels, self.names.symbol(key))?;
        Some(self.names.text(value))
    }

    /// Returns the uid of the ReplicaSet, ReplicationController or StatefulSet that owns the pod.
    pub fn owner(&self) -> Option<&'a str> {
        let owner = self.class.said.owner;
        (owner != 0).then(|| self.names.text(owner))
    }

    /// Returns whether both pods have the same owner. Pods without an owner have none in common.
    pub fn shares_owner_with(&self, other: &Pod<'_>) -> bool {
        let one = self.class();
        let other = other.class();
        one.owner != 0 && one.owner == other.owner && one.namespace == other.namespace
    }
}

/// A node in its current state, or as if the nominated pods were running there.
///
/// ```
/// use sampan_sdk::{scheduler::*, testing::{self, node, pod}};
/// # #[derive(Default)]
/// # struct Mine;
/// # impl Scheduler for Mine {
/// #     fn describe() -> Description { description("mine", "1.0.0", "") }
///
/// fn score(&self, _pod: &Pod<'_>, node: &Node<'_>) -> i64 {
///     node.free().milli_cpu as i64
/// }
/// # }
///
/// let mut cluster = testing::cluster::<Mine>([node("a").milli_cpu(2000), node("b").milli_cpu(3000)]);
/// assert_eq!(cluster.place(&pod().milli_cpu(1500)).unwrap(), "b");
/// assert_eq!(cluster.place(&pod()).unwrap(), "a");
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Node<'a> {
    pub(super) node: &'a mirror::Node,
    pub(super) mirror: &'a Mirror,
    /// Its resources, and what is requested of them.
    pub(super) room: &'a NodeResources,
    /// The classes of the nominated pods that count as running.
    pub(super) awaited: &'a [u32],
}

impl<'a> Node<'a> {
    pub fn id(&self) -> u32 {
        self.node.id
    }

    pub fn name(&self) -> &'a str {
        self.mirror.names.text(self.node.name)
    }

    pub fn label(&self, key: &str) -> Option<&'a str> {
        let names = &self.mirror.names;
        let value = value(&self.node.labels, names.symbol(key))?;
        Some(names.text(value))
    }

    pub fn allocatable(&self) -> Resources {
        self.room.allocatable
    }

    /// Returns the sum of the requests of its pods.
    pub fn requested(&self) -> Resources {
        self.room.requested
    }

    /// Returns the resources that are not requested yet.
    pub fn free(&self) -> Resources {
        let all = &self.room.allocatable;
        let used = &self.room.requested;
        Resources {
            milli_cpu: all.milli_cpu.saturating_sub(used.milli_cpu),
            memory: all.memory.saturating_sub(used.memory),
            ephemeral_storage: all.ephemeral_storage.saturating_sub(used.ephemeral_storage),
        }
    }

    /// Returns how much of an extended resource (`example.com/gpu`) the node has, and how much is requested.
    pub fn extended(&self, name: &str) -> (u64, u64) {
        self.room.of_extended(self.mirror.names.symbol(name))
    }

    /// Returns the maximum and the current number of pods.
    pub fn pod_places(&self) -> (u32, u32) {
        (self.room.most_pods, self.room.pods)
    }

    /// Returns its pods, including those that are ending.
    pub fn pods(&self) -> impl Iterator<Item = Pod<'a>> {
        let mirror = self.mirror;
        let there = self.node.pods.iter().filter_map(|pod| mirror.class_of(*pod));
        let awaited = self.awaited.iter().filter_map(|class| mirror.class(*class));
        let names = &mirror.names;
        there.chain(awaited).map(|class| Pod { class, names })
    }

    /// Returns the node as the mirror stores it, with symbols.
    pub fn inner(&self) -> &'a mirror::Node {
        self.node
    }
}
