//! Evaluates a single node without an index, optionally with pods added or removed. Used for pinned pods, nominations,
//! victims and explanations.
use crate::{
    Cluster,
    hashing::Map,
    mirror::{Node, NodeResources},
    rules::{Near, Rules},
};
use counts::NOWHERE;
use sampan_sdk::scheduler::types::Rule;

use crate::counts;

/// A node with hypothetical changes.
#[derive(Clone)]
pub struct Altered<'a> {
    cluster: &'a Cluster,
    node: &'a Node,
    room: NodeResources,
    /// The changes of counters in the node's topology domains.
    shifts: Map<u32, i32>,
}

impl<'a> Altered<'a> {
    /// Creates the node without changes.
    pub fn new(cluster: &'a Cluster, node: &'a Node) -> Self {
        Altered {
            cluster,
            node,
            room: node.room.clone(),
            shifts: Map::default(),
        }
    }

    /// Adds a pod of a class.
    pub fn with(&mut self, class: u32, ending: bool) {
        if let Some(known) = self.cluster.mirror.class(class) {
            self.room.add_pod(&known.demand);
            self.shift(class, ending, 1);
        }
    }

    /// Removes a pod of the node.
    pub fn without(&mut self, pod: u32) {
        let mirror = &self.cluster.mirror;
        if let (Some(placed), Some(class)) = (mirror.pod(pod), mirror.class_of(pod)) {
            self.room.remove_pod(&class.demand);
            self.shift(placed.class, placed.ending, -1);
        }
    }

    /// Adds a removed pod again.
    pub fn with_again(&mut self, pod: u32) {
        if let Some(placed) = self.cluster.mirror.pod(pod) {
            self.with(placed.class, placed.ending);
        }
    }

    fn shift(&mut self, class: u32, ending: bool, times: i32) {
        for (counter, amount) in self.cluster.counts.adds_at(class, self.node.id, ending) {
            *self.shifts.entry(counter).or_default() += amount * times;
        }
    }

    fn shift_of(&self, counter: u32) -> i32 {
        if self.shifts.is_empty() {
            0
        } else {
            self.shifts.get(&counter).copied().unwrap_or(0)
        }
    }

    /// Returns whether the resources and host ports for a pod are free.
    pub fn has_room(&self, rules: &Rules) -> bool {
        self.room.fits(&rules.demand)
    }

    /// Returns the rules that exclude the node: none, the first one, or all resources that are short.
    pub fn against(&self, rules: &Rules) -> Vec<Rule> {
        if let Some(rule) = rules.against(self.node, &self.cluster.mirror.names) {
            return vec![rule];
        }
        if !self.has_room(rules) {
            return self.room.against(&rules.demand);
        }
        self.pods_against(rules).into_iter().collect()
    }

    /// Returns the rule by which other pods exclude the node.
    pub fn pods_against(&self, rules: &Rules) -> Option<Rule> {
        self.spread_against(rules).or_else(|| self.affinity_against(rules))
    }

    fn spread_against(&self, rules: &Rules) -> Option<Rule> {
        let counts = &self.cluster.counts;
        for hard in &rules.hard {
            let part = counts.topology.part(hard.key, self.node.id);
            if part == NOWHERE {
                return Some(Rule::SpreadLabel);
            }
            let counter = counts.get(hard.counter);
            let domains = counts.topology.domains(hard.key, counter.spec.filter);
            let there = counter.at(part) + self.shift_of(hard.counter);
            let least = match self.shift_of(hard.counter) {
                _ if domains < hard.min_domains => 0,
                0 => counter.least(domains),
                _ => counter.least_with(domains, part, there),
            };
            if there + hard.own - least > hard.max_skew {
                return Some(Rule::Spread);
            }
        }
        None
    }

    fn affinity_against(&self, rules: &Rules) -> Option<Rule> {
        if !rules.affinity.is_empty() && !self.is_near_all(rules) {
            return Some(Rule::Affinity);
        }
        let near_any = |all: &[Near]| all.iter().any(|near| self.count(near) > 0);
        if near_any(&rules.anti_affinity) {
            return Some(Rule::AntiAffinity);
        }
        near_any(&rules.existing).then_some(Rule::ExistingAntiAffinity)
    }

    fn is_near_all(&self, rules: &Rules) -> bool {
        let counts = &self.cluster.counts;
        let somewhere = |near: &Near| counts.topology.part(near.key, self.node.id) != NOWHERE;
        if !rules.affinity.iter().all(somewhere) {
            return false;
        }
        if rules.affinity.iter().all(|near| self.count(near) > 0) {
            return true;
        }
        let nobody = |near: &Near| counts.get(near.counter).total + i64::from(self.shift_of(near.counter)) == 0;
        rules.affinity_own && rules.affinity.iter().all(nobody)
    }

    fn count(&self, near: &Near) -> i32 {
        match self.cluster.counts.topology.part(near.key, self.node.id) {
            NOWHERE => 0,
            part => self.cluster.counts.get(near.counter).at(part) + self.shift_of(near.counter),
        }
    }
}

/// Returns the rules that exclude a node, evaluated with its nominated pods and without them.
///
/// Nominated pods may still be placed elsewhere, so the node must be feasible in both cases.
pub fn against(cluster: &Cluster, rules: &Rules, node: &Node) -> Vec<Rule> {
    let mut altered = Altered::new(cluster, node);
    if expect_awaited(&mut altered, rules.priority) {
        let against = altered.against(rules);
        if !against.is_empty() {
            return against;
        }
        altered = Altered::new(cluster, node);
    }
    altered.against(rules)
}

/// Adds the pods that are nominated to the node and have at least this priority. Returns whether there are any.
pub fn expect_awaited(altered: &mut Altered<'_>, priority: i32) -> bool {
    let awaited: Vec<u32> = {
        let awaited = altered.cluster.mirror.nominated_classes(altered.node, priority);
        awaited.map(|class| class.said.id).collect()
    };
    awaited.iter().for_each(|class| altered.with(*class, false));
    !awaited.is_empty()
}
