//! An index of the nodes for a set of rules, which finds the best node without evaluating all of them.
//!
//! Nodes that differ only in their free resources share a *cell*: they have the same preferences, are in the same
//! domain of each shared topology key, and have the same counts of their own. Within a cell, a heap orders the nodes by
//! the score of their free resources. To place a pod, only the best node of each cell is compared, and there are as
//! many cells as kinds of nodes. A node that changes moves to another cell or rank. A count of a shared domain changes
//! the evaluation of cells, but moves no node.
//!
//! Few nodes have counts of their own: the pods of one Deployment are on few of all nodes. So there are two indexes.
//! The *base* index has all nodes and ignores such counts; all rules that differ only in them share it. The *marks*
//! index has the nodes with such counts, for one set of rules, and replaces their entries in the base index.
mod cell;
mod choose;
mod layout;
mod positions;
mod refuse;
mod rows;
mod scratch;
mod settle;
mod spread;

use crate::{Cluster, hashing::Map, mirror::Touched, preempt::Ranking, rules::Rules, score::Scores};
use cell::{Cell, rank};
use positions::NodePositions;
use sampan_sdk::scheduler::types::Rule;
use std::rc::Rc;

pub use layout::Layout;
pub use rows::{Pair, Question};
pub use scratch::Scratch;

/// Stands for nodes without a cell.
const NONE: u32 = u32::MAX;

/// The properties of a node that do not depend on its pods.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Base {
    against: Option<Rule>,
    preferred_weight: i64,
    soft_taints: i64,
    images: i64,
    /// The domain for each shared key of the layout.
    parts: Vec<u32>,
    /// A bit mask of the node's local keys.
    present: u64,
}

/// An index of nodes for a set of rules.
///
/// A cell's `live` is the number of nodes that `positions` assigns to it. The heap of an open cell has an entry with the current rank
/// of each of these nodes, and may have outdated ones.
pub struct Index {
    rules: Rc<Rules>,
    layout: Rc<Layout>,
    bases: Vec<Base>,
    base_ids: Map<Base, u32>,
    last_base: u32,
    /// By base: the positions of its domains among all domains of their keys.
    dense: Vec<Vec<u32>>,
    dense_ids: Vec<Map<u32, u32>>,
    /// By base: its only cell, if nothing else distinguishes its nodes.
    plain: Vec<u32>,
    cells: Vec<Cell>,
    cell_ids: Map<Vec<i32>, u32>,
    closed: Map<Vec<Rule>, u32>,
    positions: NodePositions,
    /// A buffer for lookups.
    key: Vec<i32>,
    /// The position in the mirror's journal up to which changes are included.
    seen: usize,
    /// The value of `seen` when the index was built.
    built: usize,
    /// For marks: the corresponding bases of the base index, and the `built` value of that index.
    in_base: (usize, Vec<u32>),
    image_version: u64,
    /// The number of entries in all heaps.
    entries: usize,
    pub ranking: Option<Ranking>,
    /// The time of the last use.
    pub used: u64,
}

/// Computes the scores of free resources.
pub struct ScoreContext<'a> {
    pub cluster: &'a Cluster,
    pub scores: &'a Scores,
    pub weights: &'a [i64; 7],
}

impl Index {
    /// Builds an index of all nodes, or of those with counts of their own if the layout has such values.
    pub fn build(context: &ScoreContext<'_>, rules: Rc<Rules>, layout: Rc<Layout>) -> Self {
        let mirror = &context.cluster.mirror;
        let mut index = Index {
            positions: if layout.is_base() {
                NodePositions::All(Vec::with_capacity(mirror.node_numbers()))
            } else {
                NodePositions::Few(Map::default())
            },
            layout,
            rules,
            bases: Vec::new(),
            base_ids: Map::default(),
            last_base: 0,
            dense: Vec::new(),
            dense_ids: Vec::new(),
            plain: Vec::new(),
            cells: Vec::new(),
            cell_ids: Map::default(),
            closed: Map::default(),
            key: Vec::new(),
            seen: mirror.journal.end(),
            built: mirror.journal.end(),
            in_base: (0, Vec::new()),
            image_version: mirror.image_version,
            entries: 0,
            ranking: None,
            used: 0,
        };

        if index.layout.is_base() {
            mirror.nodes().for_each(|node| index.update_node(context, node, true));
        } else {
            let marked = index.layout.marked(&context.cluster.counts);
            let nodes = marked.into_iter().filter_map(|node| mirror.node(node));
            nodes.for_each(|node| index.update_node(context, node, true));
        }
        index
    }

    /// Applies the changes since the last call. Returns the number of evaluated nodes.
    pub fn catch_up(&mut self, context: &ScoreContext<'_>) -> usize {
        let mirror = &context.cluster.mirror;
        let counts = &context.cluster.counts;
        if self.seen == mirror.journal.end() {
            return 0;
        }

        let base = self.layout.is_base();
        let most = if base {
            mirror.node_count()
        } else {
            4 * self.positions.size() + 64
        };
        let images_moved = !self.rules.images.is_empty() && self.image_version != mirror.image_version;
        let sparse = self.cells.len() > 64 + 2 * self.cells.iter().filter(|cell| cell.live > 0).count();
        let touched = mirror.journal.since(self.seen).filter(|touched| touched.len() <= most);
        let Some(touched) = touched.filter(|_| !images_moved && !sparse) else {
            let used = self.used;
            let ranking = self.ranking.take();
            *self = Index::build(context, self.rules.clone(), self.layout.clone());
            (self.used, self.ranking) = (used, ranking);
            return self.positions.size();
        };

        let looked_at = touched.len();
        let layout = Rc::clone(&self.layout);
        for Touched { node: id, shape } in touched {
            match mirror.node(id) {
                Some(node) if base || layout.is_marked(counts, id) => self.update_node(context, node, shape),
                _ => self.leave(id),
            }
        }
        self.seen = mirror.journal.end();

        if self.entries > 4 * self.positions.size() + 64 {
            self.compact();
        }
        looked_at
    }

    /// Returns the approximate size in entries.
    pub fn size(&self) -> usize {
        self.positions.size().max(self.entries / 2)
    }

    /// Removes a node from its cell.
    fn leave(&mut self, id: u32) {
        if let Some(position) = self.positions.remove(id) {
            self.cells[position.cell as usize].live -= 1;
        }
    }

    /// Drops outdated entries from all heaps.
    fn compact(&mut self) {
        self.entries = 0;
        for cell in &mut self.cells {
            cell.clear();
        }
        let cells = &mut self.cells;
        let entries = &mut self.entries;
        self.positions.each(|node, position| {
            let cell = &mut cells[position.cell as usize];
            if cell.against.is_empty() {
                cell.push(rank(position.rank, node));
                *entries += 1;
            }
        });
    }
}
