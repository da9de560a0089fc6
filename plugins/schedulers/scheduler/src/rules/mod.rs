//! The requirements of a class of pods on nodes, with selectors resolved to counters.
//!
//! Classes with equal rules share them, and so share an index, such as the pods of one Deployment, or those of an
//! indexed Job whose labels no selector refers to.
mod compile;

use crate::{
    counts::Seen,
    hashing::Map,
    mirror::{Class, Demand, Node},
    names::Names,
    select,
};
use sampan_sdk::scheduler::types::{Label, NodeTerm, PreferredNode, Rule, Toleration};
use std::{collections::BTreeSet, rc::Rc};

pub use compile::Compiler;

/// The maximum number of topology keys, since a bit mask of the index records which of them a node has.
pub const MAX_KEYS: usize = 64;

/// A required spread constraint.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Hard {
    pub counter: u32,
    pub key: u32,
    pub max_skew: i32,
    pub min_domains: usize,
    /// 1 if the constraint counts the pod itself.
    pub own: i32,
}

/// A preferred spread constraint.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Soft {
    pub counter: u32,
    pub key: u32,
    pub max_skew: i32,
    /// Set for `kubernetes.io/hostname`. Kubernetes then counts on each node alone, and ignores the inclusion policies.
    pub by_host: bool,
}

/// A counter, and the topology key to look it up by.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Near {
    pub counter: u32,
    pub key: u32,
}

/// A preferred affinity or anti-affinity.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Pull {
    pub near: Near,
    pub weight: i32,
}

/// The rules of a class.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Rules {
    pub priority: i32,
    pub demand: Demand,
    pub node_selector: Vec<Label>,
    pub required: Option<Vec<NodeTerm>>,
    pub preferred: Vec<PreferredNode>,
    pub tolerations: Vec<Toleration>,
    pub images: Vec<u32>,
    pub hard: Vec<Hard>,
    pub soft: Vec<Soft>,
    /// Set if nodes that lack the label of a preferred constraint get no spreading score.
    pub all_labels: bool,
    pub affinity: Vec<Near>,
    /// Set if the pod matches its own affinity. The first such pod may then go to any node.
    pub affinity_own: bool,
    pub anti_affinity: Vec<Near>,
    pub existing: Vec<Near>,
    pub pulls: Vec<Pull>,
    /// Set if there are more topology keys than an index supports.
    pub many_keys: bool,
}

impl Rules {
    /// Returns the first rule that excludes a node regardless of its pods.
    pub fn against(&self, node: &Node, names: &Names) -> Option<Rule> {
        let required = self.required.as_deref();
        select::against(&self.tolerations, &self.node_selector, required, node, names)
    }

    /// Returns the sum of the weights of the preferred terms that match a node.
    pub fn preferred_weight(&self, node: &Node, names: &Names) -> i64 {
        select::preferred_weight(&self.preferred, node, names)
    }

    pub fn soft_taints(&self, node: &Node) -> i64 {
        select::untolerated_preferences(&self.tolerations, node)
    }

    /// Returns whether other pods do not affect where a pod may go.
    pub fn are_alone(&self) -> bool {
        self.hard.is_empty() && self.affinity.is_empty() && self.anti_affinity.is_empty() && self.existing.is_empty()
    }

    /// Returns the rules without those that depend on other pods. Several sets of rules may have them in common.
    pub fn base(&self) -> Rules {
        Rules {
            hard: Vec::new(),
            soft: Vec::new(),
            all_labels: false,
            affinity: Vec::new(),
            affinity_own: false,
            anti_affinity: Vec::new(),
            existing: Vec::new(),
            pulls: Vec::new(),
            many_keys: false,
            ..self.clone()
        }
    }

    /// Returns the topology keys, without duplicates.
    pub fn keys(&self) -> BTreeSet<u32> {
        let near = self.affinity.iter().chain(&self.anti_affinity).chain(&self.existing);
        let near = near
            .chain(self.pulls.iter().map(|pull| &pull.near))
            .map(|near| near.key);
        let spread = self.hard.iter().map(|hard| hard.key);
        near.chain(spread)
            .chain(self.soft.iter().map(|soft| soft.key))
            .collect()
    }

    /// Returns the counters that decide which nodes are feasible.
    pub fn filters(&self) -> Vec<u32> {
        let hard = self.hard.iter().map(|hard| hard.counter);
        let near = self.affinity.iter().chain(&self.anti_affinity).chain(&self.existing);
        hard.chain(near.map(|near| near.counter)).collect()
    }
}

/// All rules in use, by number.
#[derive(Default)]
pub struct RuleCache {
    rules: Vec<Rc<Rules>>,
    ids: Map<Rc<Rules>, u32>,
    /// By class: its rules, and which terms of existing pods they include.
    of_class: Vec<Option<Compiled>>,
    generation: u64,
}

#[derive(Clone, Copy)]
struct Compiled {
    rules: u32,
    seen: Seen,
    carried: usize,
}

impl RuleCache {
    pub fn get(&self, rules: u32) -> Rc<Rules> {
        self.rules[rules as usize].clone()
    }

    /// Discards the compiled rules of a class.
    pub fn forget(&mut self, class: u32) {
        if let Some(compiled) = self.of_class.get_mut(class as usize) {
            *compiled = None;
        }
    }

    /// Discards all rules if the numbers of counters have changed. Returns whether it did.
    pub fn follow(&mut self, generation: u64) -> bool {
        let stale = self.generation != generation;
        if stale {
            *self = RuleCache {
                generation,
                ..RuleCache::default()
            };
        }
        stale
    }

    /// Returns the number of a class's rules if they are compiled and no terms of existing pods were added since.
    pub fn known(&self, class: u32, carried: usize) -> Option<u32> {
        let compiled = self.of_class.get(class as usize)?.as_ref()?;
        (compiled.carried == carried).then_some(compiled.rules)
    }

    /// Returns the number of a class's current rules.
    pub fn rules_of(&mut self, compiler: &mut Compiler<'_>, class: &Class) -> u32 {
        let place = class.said.id as usize;
        let (seen, carried) = compiler.carried_until(class);
        if let Some(Some(compiled)) = self.of_class.get_mut(place)
            && !compiler.has_new_terms(class, compiled.seen)
        {
            (compiled.seen, compiled.carried) = (seen, carried);
            return compiled.rules;
        }

        let rules = compiler.compile(class);
        let id = match self.ids.get(&rules) {
            Some(id) => *id,
            None => {
                let id = self.rules.len() as u32;
                let rules = Rc::new(rules);
                self.rules.push(rules.clone());
                self.ids.insert(rules, id);
                id
            }
        };

        if self.of_class.len() <= place {
            self.of_class.resize(place + 1, None);
        }
        self.of_class[place] = Some(Compiled {
            rules: id,
            seen,
            carried,
        });
        id
    }

    pub fn len(&self) -> usize {
        self.rules.len()
    }
}
