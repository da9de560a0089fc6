//! Ranks nodes by the cost of preemption. This is for rules that do not depend on other pods: each node's cost then
//! depends only on the node, so that only changed nodes are evaluated again.
use super::{Cost, victims};
use crate::{Cluster, rules::Rules};
use std::{cmp::Reverse, collections::BinaryHeap};

/// Nodes by cost.
#[derive(Default)]
pub struct Ranking {
    costs: Vec<Option<Cost>>,
    /// An entry is valid only if it equals the one in `costs`.
    heap: BinaryHeap<Reverse<(Cost, u32)>>,
    /// The position in the mirror's journal up to which changes are included.
    seen: usize,
}

impl Ranking {
    /// Returns the node with the lowest cost; among equals, the one with the lowest number.
    pub fn best(&mut self) -> Option<u32> {
        while let Some(Reverse((cost, node))) = self.heap.peek().copied() {
            if self.costs[node as usize] == Some(cost) {
                return Some(node);
            }
            self.heap.pop();
        }
        None
    }

    /// Applies the changes since the last call. Returns the number of evaluated nodes.
    pub fn catch_up(&mut self, cluster: &Cluster, rules: &Rules) -> usize {
        let mirror = &cluster.mirror;
        let is_bloated = self.heap.len() > 4 * mirror.node_count() + 64;
        let touched = mirror.journal.since(self.seen);
        let touched =
            touched.filter(|touched| touched.len() <= mirror.node_count() && !is_bloated && !self.costs.is_empty());
        self.seen = mirror.journal.end();
        let Some(touched) = touched else {
            self.heap.clear();
            self.costs.clear();
            self.costs.resize(mirror.node_numbers(), None);
            for node in mirror.nodes() {
                self.ask(cluster, rules, node.id);
            }
            return mirror.node_count();
        };
        let asked = touched.len();
        self.costs.resize(mirror.node_numbers(), None);
        for touched in touched {
            self.ask(cluster, rules, touched.node);
        }
        asked
    }

    fn ask(&mut self, cluster: &Cluster, rules: &Rules, id: u32) {
        let node = cluster.mirror.node(id);
        let cost = node
            .and_then(|node| victims(cluster, rules, node))
            .map(|(cost, _)| cost);
        if self.costs[id as usize] != cost {
            self.costs[id as usize] = cost;
            self.heap.extend(cost.map(|cost| Reverse((cost, id))));
        }
    }
}
