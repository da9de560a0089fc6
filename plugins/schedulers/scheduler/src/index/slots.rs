//! The position of each node in an index.
use super::NONE;
use crate::hashing::Map;

/// The position of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slot {
    pub base: u32,
    pub cell: u32,
    /// The upper half of its rank.
    pub rank: u32,
}

const NOWHERE: Slot = Slot {
    base: NONE,
    cell: NONE,
    rank: 0,
};

/// Positions by node number: a list for all nodes, or a map for few.
#[derive(Debug)]
pub enum Slots {
    All(Vec<Slot>),
    Few(Map<u32, Slot>),
}

impl Slots {
    pub fn get(&self, node: u32) -> Option<Slot> {
        match self {
            Slots::All(all) => all.get(node as usize).copied().filter(|slot| slot.cell != NONE),
            Slots::Few(few) => few.get(&node).copied(),
        }
    }

    pub fn set(&mut self, node: u32, slot: Slot) {
        match self {
            Slots::All(all) => {
                let place = node as usize;
                if all.len() <= place {
                    all.resize(place + 1, NOWHERE);
                }
                all[place] = slot;
            }
            Slots::Few(few) => {
                few.insert(node, slot);
            }
        }
    }

    pub fn remove(&mut self, node: u32) -> Option<Slot> {
        match self {
            Slots::All(all) => {
                let slot = all.get_mut(node as usize)?;
                Some(std::mem::replace(slot, NOWHERE)).filter(|slot| slot.cell != NONE)
            }
            Slots::Few(few) => few.remove(&node),
        }
    }

    /// Calls `with` for all nodes in the index, in no particular order.
    pub fn each(&self, mut with: impl FnMut(u32, Slot)) {
        match self {
            Slots::All(all) => {
                let there = all.iter().enumerate().filter(|(_, slot)| slot.cell != NONE);
                there.for_each(|(node, slot)| with(node as u32, *slot));
            }
            Slots::Few(few) => few.iter().for_each(|(node, slot)| with(*node, *slot)),
        }
    }

    /// Returns the approximate number of nodes.
    pub fn size(&self) -> usize {
        match self {
            Slots::All(all) => all.len(),
            Slots::Few(few) => few.len(),
        }
    }
}
