//! A cell of the index: nodes that differ only in their free resources, ordered by rank.
use super::{NONE, positions::NodePositions};
use sampan_sdk::scheduler::types::Rule;
use std::collections::BinaryHeap;

/// A group of equivalent nodes.
pub struct Cell {
    /// For an open cell: the properties of its nodes that do not depend on pods.
    pub base: u32,
    /// For an open cell: the counts of each of its nodes, in the order of the layout.
    pub locals: Vec<i32>,
    /// For a closed cell: why its nodes are infeasible.
    pub against: Vec<Rule>,
    /// The number of nodes in the cell.
    pub live: u32,
    /// The ranks of nodes. An entry is valid only if its node is in this cell with that rank; outdated ones are dropped
    /// when they reach the top.
    heap: BinaryHeap<u64>,
}

/// Returns the upper half of a rank: the score of the free resources, then the fewest pods.
pub fn upper(score: i64, pods: u32) -> u32 {
    let score = score.clamp(0, i64::from(u16::MAX)) as u32;
    score << 16 | (u32::from(u16::MAX) - pods.min(u16::MAX.into()))
}

/// Returns a rank. The highest is the best; among equals, the lowest node number comes first.
pub fn rank(upper: u32, node: u32) -> u64 {
    u64::from(upper) << 32 | u64::from(!node)
}

/// Returns the score that a rank contains.
pub fn score(rank: u64) -> i64 {
    (rank >> 48) as i64
}

/// Returns the part of a rank that decides between nodes with equal totals: the fewest pods, then the lowest number.
pub fn tie(rank: u64) -> u64 {
    rank & 0x0000_ffff_ffff_ffff
}

pub fn node(rank: u64) -> u32 {
    !(rank as u32)
}

impl Cell {
    pub fn open(base: u32, locals: Vec<i32>) -> Self {
        Cell {
            base,
            locals,
            against: Vec::new(),
            live: 0,
            heap: BinaryHeap::new(),
        }
    }

    pub fn closed(against: Vec<Rule>) -> Self {
        Cell {
            against,
            ..Cell::open(NONE, Vec::new())
        }
    }

    pub fn push(&mut self, rank: u64) {
        self.heap.push(rank);
    }

    pub fn pop(&mut self) -> Option<u64> {
        self.heap.pop()
    }

    pub fn clear(&mut self) {
        self.heap.clear();
    }

    /// Returns the best rank in the cell, and the number of outdated entries that were dropped.
    pub fn top(&mut self, own: u32, positions: &NodePositions) -> (Option<u64>, usize) {
        let mut dropped = 0;
        while let Some(rank) = self.heap.peek().copied() {
            let counts = positions
                .get(node(rank))
                .is_some_and(|position| position.cell == own && u64::from(position.rank) == rank >> 32);
            if counts {
                return (Some(rank), dropped);
            }
            self.heap.pop();
            dropped += 1;
        }
        (None, dropped)
    }
}
