//! The position of each node in an index.
use super::NONE;
use crate::hashing::Map;

/// The position of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodePosition {
    pub base: u32,
    pub cell: u32,
    /// The upper half of its rank.
    pub rank: u32,
}

const NOWHERE: NodePosition = NodePosition {
    base: NONE,
    cell: NONE,
    rank: 0,
};

/// Positions by node number: a list for all nodes, or a map for few.
#[derive(Debug)]
pub enum NodePositions {
    All(Vec<NodePosition>),
    Few(Map<u32, NodePosition>),
}

impl NodePositions {
    pub fn get(&self, node: u32) -> Option<NodePosition> {
        match self {
            NodePositions::All(all) => all.get(node as usize).copied().filter(|position| position.cell != NONE),
            NodePositions::Few(few) => few.get(&node).copied(),
        }
    }

    pub fn set(&mut self, node: u32, position: NodePosition) {
        match self {
            NodePositions::All(all) => {
                let place = node as usize;
                if all.len() <= place {
                    all.resize(place + 1, NOWHERE);
                }
                all[place] = position;
            }
            NodePositions::Few(few) => {
                few.insert(node, position);
            }
        }
    }

    pub fn remove(&mut self, node: u32) -> Option<NodePosition> {
        match self {
            NodePositions::All(all) => {
                let position = all.get_mut(node as usize)?;
                Some(std::mem::replace(position, NOWHERE)).filter(|position| position.cell != NONE)
            }
            NodePositions::Few(few) => few.remove(&node),
        }
    }

    /// Calls `with` for all nodes in the index, in no particular order.
    pub fn each(&self, mut with: impl FnMut(u32, NodePosition)) {
        match self {
            NodePositions::All(all) => {
                let there = all.iter().enumerate().filter(|(_, position)| position.cell != NONE);
                there.for_each(|(node, position)| with(node as u32, *position));
            }
            NodePositions::Few(few) => few.iter().for_each(|(node, position)| with(*node, *position)),
        }
    }

    /// Returns the approximate number of nodes.
    pub fn size(&self) -> usize {
        match self {
            NodePositions::All(all) => all.len(),
            NodePositions::Few(few) => few.len(),
        }
    }
}
