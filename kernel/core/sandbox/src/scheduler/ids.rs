//! The ids of pods, nodes and classes, as three types. The contract's records have a `u32` for each: they are read through the
//! methods here, and filled from an id's field.
use super::{Node, Placement, Pod, Unplaced};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PodId(pub u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct NodeId(pub u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ClassId(pub u32);

impl NodeId {
    /// The contract's id for no node.
    pub const NONE: NodeId = NodeId(0);
}

impl ClassId {
    /// Stands for the class of a pod that plugins do not receive.
    pub const NONE: ClassId = ClassId(0);
}

impl Pod {
    /// Returns a pod that may go only to the node `pinned`, or to any with [`NodeId::NONE`].
    pub fn new(PodId(id): PodId, ClassId(class): ClassId, NodeId(pinned): NodeId) -> Self {
        Pod { id, class, pinned }
    }

    pub fn id(&self) -> PodId {
        PodId(self.id)
    }

    pub fn class(&self) -> ClassId {
        ClassId(self.class)
    }

    pub fn pinned(&self) -> NodeId {
        NodeId(self.pinned)
    }
}

impl Node {
    pub fn id(&self) -> NodeId {
        NodeId(self.id)
    }
}

impl Placement {
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().copied().map(NodeId)
    }
}

impl Unplaced {
    pub fn nominated(&self) -> NodeId {
        NodeId(self.nominated)
    }

    pub fn victims(&self) -> impl Iterator<Item = PodId> {
        self.victims.iter().copied().map(PodId)
    }
}
