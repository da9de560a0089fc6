//! A counter: the number of selected pods in each topology domain.
use crate::{
    hashing::Map,
    mirror::{Class, Mirror, PodSelector},
};
use sampan_sdk::scheduler::types::Operator;
use std::collections::BTreeMap;

/// The pods that are counted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Subject {
    /// Pods that match all of these selections.
    Pods(Vec<PodSelector>),
    Owner {
        namespace: u32,
        owner: u32,
    },
    /// Existing pods with this term, weighted by the term's amount.
    PodTerms(u32),
}

/// A property of a class within its namespace, by which classes and counters find each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Attribute {
    /// Every class has this.
    Any,
    Owner(u32),
    /// A key and its value.
    Label(u32, u32),
}

impl Attribute {
    pub fn of(class: &Class) -> impl Iterator<Item = Attribute> {
        let labels = class
            .labels
            .iter()
            .map(|label| Attribute::Label(label.key, label.value));
        labels.chain([Attribute::Any, Attribute::Owner(class.said.owner)])
    }
}

impl Subject {
    /// Returns attributes that each matching class has.
    pub fn required(&self) -> Vec<Attribute> {
        match self {
            Subject::Pods(all) => all
                .iter()
                .flat_map(|who| who.selector.iter().flatten())
                .filter(|one| one.operator == Operator::IsIn && one.values.len() == 1)
                .map(|one| Attribute::Label(one.key, one.values[0]))
                .collect(),
            Subject::Owner { owner, .. } => vec![Attribute::Owner(*owner)],
            Subject::PodTerms(_) => Vec::new(),
        }
    }

    pub fn matches(&self, class: &Class, mirror: &Mirror) -> bool {
        match self {
            Subject::Pods(all) => all.iter().all(|who| who.matches(class, mirror)),
            Subject::Owner { namespace, owner } => class.said.namespace == *namespace && class.said.owner == *owner,
            Subject::PodTerms(_) => false,
        }
    }

    pub fn one_namespace(&self) -> Option<u32> {
        match self {
            Subject::Pods(all) => all.iter().find_map(PodSelector::one_namespace),
            Subject::Owner { namespace, .. } => Some(*namespace),
            Subject::PodTerms(_) => None,
        }
    }
}

/// The definition of a counter.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Spec {
    pub subject: Subject,
    /// The number of the topology key.
    pub key: u32,
    /// The number of the node filter. Only pods on nodes that pass it are counted.
    pub filter: u32,
    /// Set if pods that are ending are counted, too.
    pub ending_too: bool,
}

/// Counts by topology domain.
///
/// `counts` holds no 0. `total` is its sum, and `levels`, if present, is its histogram.
#[derive(Debug)]
pub struct Counter {
    pub spec: Spec,
    /// Domains without an entry have the count 0.
    counts: Map<u32, i32>,
    /// The sum of all counts.
    pub total: i64,
    /// The number of domains for each count; only kept if the lowest count is needed.
    levels: Option<BTreeMap<i32, u32>>,
}

impl Counter {
    pub fn new(spec: Spec) -> Self {
        Counter {
            spec,
            counts: Map::default(),
            total: 0,
            levels: None,
        }
    }

    pub fn at(&self, domain: u32) -> i32 {
        self.counts.get(&domain).copied().unwrap_or(0)
    }

    /// Returns the domains whose count is not 0.
    pub fn parts(&self) -> impl ExactSizeIterator<Item = u32> + '_ {
        self.counts.keys().copied()
    }

    pub fn change(&mut self, domain: u32, by: i32) {
        self.total += i64::from(by);
        let count = self.counts.entry(domain).or_default();
        let before = *count;
        *count += by;
        let after = *count;
        if after == 0 {
            self.counts.remove(&domain);
        }
        if let Some(levels) = &mut self.levels {
            leave(levels, before);
            if after != 0 {
                *levels.entry(after).or_default() += 1;
            }
        }
    }

    /// Starts to keep the number of domains for each count.
    pub fn order(&mut self) {
        if self.levels.is_none() {
            let mut levels = BTreeMap::new();
            for count in self.counts.values() {
                *levels.entry(*count).or_default() += 1;
            }
            self.levels = Some(levels);
        }
    }

    /// Returns the lowest count of `domains` domains, which include all that have a count.
    pub fn least(&self, domains: usize) -> i32 {
        if self.counts.len() < domains {
            return 0;
        }
        let lowest = self.levels.as_ref().and_then(BTreeMap::first_key_value);
        lowest.map_or(0, |(count, _)| *count)
    }

    /// Returns the lowest count as if the count of one domain were `count`. That domain is among the `domains`.
    pub fn least_with(&self, domains: usize, domain: u32, count: i32) -> i32 {
        let now = self.at(domain);
        let others = domains.saturating_sub(1);
        let counted = self.counts.len() - usize::from(now != 0);
        if counted < others {
            return count.min(0);
        }
        let levels = self.levels.iter().flatten();
        let of_others = levels.filter(|(level, domains)| **level != now || **domains > 1);
        of_others
            .map(|(level, _)| *level)
            .next()
            .map_or(count, |least| least.min(count))
    }
}

fn leave(levels: &mut BTreeMap<i32, u32>, level: i32) {
    if let Some(domains) = levels.get_mut(&level) {
        *domains -= 1;
        if *domains == 0 {
            levels.remove(&level);
        }
    }
}
