//! Decides which counts of a set of rules belong to topology domains, and which to single nodes.
//!
//! If each domain of a key has one node (such as host names), its counts belong to single nodes. For all other keys,
//! the counts are looked up by domain when a pod is placed.
use crate::{
    counts::{Counts, NODE_KEY, NOWHERE},
    rules::{MAX_KEYS, Near, Pull, Rules},
};

/// The location of a count that a rule needs.
#[derive(Clone, Copy, Debug)]
pub enum At {
    /// By domain; the position of the topology key.
    Part(usize),
    /// By node; the position among the node's counts. The count is [`MISSING`] if the node lacks the label.
    Own(usize),
}

/// Stands for a count if the node lacks the label.
pub const MISSING: i32 = -1;

/// A value that is computed for a single node.
#[derive(Clone, Debug)]
enum Own {
    Count {
        counter: u32,
        key: u32,
    },
    /// 1 if the count is not 0.
    Any {
        counter: u32,
        key: u32,
    },
    /// 1 if one of the counts is not 0.
    AnyOf(Vec<Near>),
    Sum(Vec<Pull>),
}

/// Rules with shared keys, by the position of the key, and the position of the value that covers the rules with local
/// keys.
type Split<T> = (Vec<T>, Option<usize>);

/// The values that distinguish nodes for a set of rules, and where the rules find their counts.
#[derive(Debug, Default)]
pub struct Layout {
    /// Keys that have domains with several nodes, sorted.
    keys: Vec<u32>,
    /// Keys whose domains have one node each, sorted.
    local_keys: Vec<u32>,
    own: Vec<Own>,
    pub hard: Vec<At>,
    pub soft: Vec<At>,
    pub affinity: Vec<At>,
    pub anti_affinity: Split<(usize, u32)>,
    pub existing: Split<(usize, u32)>,
    pub pulls: Split<(usize, u32, i32)>,
}

impl Layout {
    pub fn of(rules: &Rules, counts: &Counts) -> Self {
        let near = rules.affinity.iter().chain(&rules.anti_affinity).chain(&rules.existing);
        let near = near.chain(rules.pulls.iter().map(|pull| &pull.near));
        let hard = rules.hard.iter().map(|hard| hard.key);
        let soft = rules.soft.iter().filter(|soft| !soft.by_host).map(|soft| soft.key);
        let hosts = rules.soft.iter().filter(|soft| soft.by_host).map(|soft| soft.key);
        let all = hard.chain(soft).chain(near.map(|near| near.key));
        let (local, shared): (Vec<u32>, Vec<u32>) = all.partition(|key| counts.topology.is_local(*key));
        let mut layout = Layout {
            keys: sorted(shared.into_iter()),
            local_keys: sorted(local.into_iter().chain(hosts)),
            ..Layout::default()
        };

        layout.place_spread(rules);
        for near in &rules.affinity {
            let counter = near.counter;
            let key = near.key;
            let at = layout.at(key, Own::Any { counter, key });
            layout.affinity.push(at);
        }
        layout.anti_affinity = layout.any_of(&rules.anti_affinity);
        layout.existing = layout.any_of(&rules.existing);

        let (shared, own): (Vec<Pull>, Vec<Pull>) = rules
            .pulls
            .iter()
            .cloned()
            .partition(|pull| layout.position(pull.near.key).is_some());
        let placed = |pull: &Pull| Some((layout.position(pull.near.key)?, pull.near.counter, pull.weight));
        let shared = shared.iter().filter_map(placed).collect();
        layout.pulls = (shared, (!own.is_empty()).then(|| layout.keep(Own::Sum(own))));
        layout
    }

    fn place_spread(&mut self, rules: &Rules) {
        for hard in &rules.hard {
            let counter = hard.counter;
            let key = hard.key;
            let at = self.at(key, Own::Count { counter, key });
            self.hard.push(at);
        }
        for soft in &rules.soft {
            let counter = soft.counter;
            let key = soft.key;
            let own = Own::Count { counter, key };
            let at = if soft.by_host {
                At::Own(self.keep(own))
            } else {
                self.at(key, own)
            };
            self.soft.push(at);
        }
    }

    fn any_of(&mut self, all: &[Near]) -> Split<(usize, u32)> {
        let (shared, own): (Vec<Near>, Vec<Near>) =
            all.iter().cloned().partition(|near| self.position(near.key).is_some());
        let placed = |near: &Near| Some((self.position(near.key)?, near.counter));
        let shared = shared.iter().filter_map(placed).collect();
        (shared, (!own.is_empty()).then(|| self.keep(Own::AnyOf(own))))
    }

    fn at(&mut self, key: u32, own: Own) -> At {
        match self.position(key) {
            Some(position) => At::Part(position),
            None => At::Own(self.keep(own)),
        }
    }

    fn keep(&mut self, own: Own) -> usize {
        self.own.push(own);
        self.own.len() - 1
    }

    /// Returns the position of a shared key.
    fn position(&self, key: u32) -> Option<usize> {
        self.keys.binary_search(&key).ok()
    }

    /// Returns the layout without the values of single nodes. Many sets of rules have it in common.
    pub fn base(&self) -> Self {
        Layout {
            keys: self.keys.clone(),
            local_keys: self.local_keys.clone(),
            ..Layout::default()
        }
    }

    /// Returns the keys, which identify such a layout.
    pub fn both_keys(&self) -> (Vec<u32>, Vec<u32>) {
        (self.keys.clone(), self.local_keys.clone())
    }

    /// Returns whether there are no values of single nodes.
    pub fn is_base(&self) -> bool {
        self.own.is_empty()
    }

    /// Returns the domain of a node for each shared key.
    pub fn parts(&self, counts: &Counts, node: u32) -> Vec<u32> {
        self.keys.iter().map(|key| counts.topology.part(*key, node)).collect()
    }

    /// Returns which of the local keys a node has, as a bit mask of the first [`MAX_KEYS`].
    pub fn present(&self, counts: &Counts, node: u32) -> u64 {
        let keys = self.local_keys.iter().take(MAX_KEYS).enumerate();
        let present = keys.filter(|(_, key)| counts.topology.part(**key, node) != NOWHERE);
        present.fold(0, |bits, (place, _)| bits | 1 << place)
    }

    /// Appends the values of a node.
    pub fn add_locals(&self, counts: &Counts, node: u32, locals: &mut Vec<i32>) {
        let count = |counter: u32, key: u32| match counts.topology.part(key, node) {
            NOWHERE => MISSING,
            part => {
                let counter = counts.get(counter);
                counter.at(if counter.spec.key == NODE_KEY { node } else { part })
            }
        };
        locals.extend(self.own.iter().map(|own| match own {
            Own::Count { counter, key } => count(*counter, *key),
            Own::Any { counter, key } => count(*counter, *key).min(1),
            Own::AnyOf(all) => i32::from(all.iter().any(|near| count(near.counter, near.key) > 0)),
            Own::Sum(all) => all.iter().map(|pull| pod_affinity(counts, pull, node)).sum(),
        }));
    }

    /// Appends the values of a node without any counted pods. They depend only on which local keys it has.
    pub fn add_none(&self, present: u64, locals: &mut Vec<i32>) {
        let has = |key: u32| {
            self.local_keys
                .binary_search(&key)
                .is_ok_and(|place| present >> place & 1 == 1)
        };
        locals.extend(self.own.iter().map(|own| match own {
            Own::Count { key, .. } | Own::Any { key, .. } if !has(*key) => MISSING,
            _ => 0,
        }));
    }

    /// Returns the counters that the values of single nodes depend on.
    fn counters(&self) -> impl Iterator<Item = u32> {
        self.own.iter().flat_map(|own| {
            let (one, near, pulls): (Option<u32>, &[Near], &[Pull]) = match own {
                Own::Count { counter, .. } | Own::Any { counter, .. } => (Some(*counter), &[], &[]),
                Own::AnyOf(all) => (None, all, &[]),
                Own::Sum(all) => (None, &[], all),
            };
            let near = near.iter().chain(pulls.iter().map(|pull| &pull.near));
            one.into_iter().chain(near.map(|near| near.counter))
        })
    }

    /// Returns the nodes with a count that is not 0, sorted.
    pub fn marked(&self, counts: &Counts) -> Vec<u32> {
        let mut marked = Vec::new();
        for counter in self.counters() {
            let counter = counts.get(counter);
            let node = |part| counts.topology.node_in(counter.spec.key, part);
            marked.extend(counter.parts().map(node));
        }
        marked.sort_unstable();
        marked.dedup();
        marked
    }

    /// Returns whether a node has a count that is not 0.
    pub fn is_marked(&self, counts: &Counts, node: u32) -> bool {
        self.counters().any(|counter| {
            let counter = counts.get(counter);
            counter.at(counts.topology.part(counter.spec.key, node)) != 0
        })
    }
}

/// Returns the affinity score of a node for one term; negative for an anti-affinity.
fn pod_affinity(counts: &Counts, pull: &Pull, node: u32) -> i32 {
    match counts.topology.part(pull.near.key, node) {
        NOWHERE => 0,
        part => pull.weight.saturating_mul(counts.get(pull.near.counter).at(part)),
    }
}

fn sorted(keys: impl Iterator<Item = u32>) -> Vec<u32> {
    let mut keys: Vec<u32> = keys.collect();
    keys.sort_unstable();
    keys.dedup();
    keys
}
