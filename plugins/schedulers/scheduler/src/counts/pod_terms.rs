//! The terms of existing pods that affect new ones: a required anti-affinity excludes nodes, the others affect scores.
use crate::{
    hashing::Map,
    mirror::{Class, Mirror, Term},
};
use sampan_sdk::scheduler::types::{PodTerm, PreferredPod};

/// A term of existing pods.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ExistingTerm {
    pub term: Term,
    /// Set for a required anti-affinity. Other terms only affect scores.
    pub forbids: bool,
}

/// How existing pods' terms are weighted.
#[derive(Clone, Copy, Debug, Default)]
pub struct TermWeights {
    /// The weight of a required affinity.
    pub hard_weight: i32,
    /// Set if preferred terms are considered.
    pub preferred: bool,
}

impl TermWeights {
    /// Returns the terms of a class that affect other pods, with their amounts.
    pub fn of<'a>(&self, class: &'a Class) -> impl Iterator<Item = (ExistingTerm, i32)> + 'a {
        let said = &class.said;
        let forbid = said.anti_affinity.iter().map(|term| (what(class, term, true), 1));
        let hard_weight = self.hard_weight;
        let required = said
            .affinity
            .iter()
            .map(move |term| (what(class, term, false), hard_weight));
        let weighted = |sign: i32| move |one: &'a PreferredPod| (what(class, &one.term, false), sign * one.weight);
        let preferred = said.preferred_affinity.iter().map(weighted(1));
        let preferred = preferred.chain(said.preferred_anti_affinity.iter().map(weighted(-1)));
        let preferred = preferred.filter({
            let counted = self.preferred;
            move |_| counted
        });
        forbid
            .chain(required)
            .chain(preferred)
            .filter(|(_, amount)| *amount != 0)
    }
}

fn what(class: &Class, term: &PodTerm, forbids: bool) -> ExistingTerm {
    ExistingTerm {
        term: class.term(term),
        forbids,
    }
}

/// All terms of existing pods, without duplicates, by number.
///
/// `ids` maps each term to its position in `all`. Each term is listed in either `by_namespace` or `general`.
#[derive(Debug, Default)]
pub struct PodTerms {
    all: Vec<ExistingTerm>,
    ids: Map<ExistingTerm, u32>,
    by_namespace: Map<u32, Vec<u32>>,
    general: Vec<u32>,
}

/// How many terms a class's rules already include.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    of_namespace: usize,
    general: usize,
}

impl PodTerms {
    pub fn number(&mut self, what: ExistingTerm) -> u32 {
        if let Some(id) = self.ids.get(&what) {
            return *id;
        }
        let id = self.all.len() as u32;
        match what.term.who.one_namespace() {
            Some(namespace) => self.by_namespace.entry(namespace).or_default().push(id),
            None => self.general.push(id),
        }
        self.ids.insert(what.clone(), id);
        self.all.push(what);
        id
    }

    pub fn len(&self) -> usize {
        self.all.len()
    }

    pub fn get(&self, id: u32) -> &ExistingTerm {
        &self.all[id as usize]
    }

    /// Returns the position after the newest term that may select pods of a namespace.
    pub fn end(&self, namespace: u32) -> Seen {
        Seen {
            of_namespace: self.by_namespace.get(&namespace).map_or(0, Vec::len),
            general: self.general.len(),
        }
    }

    /// Returns the terms added since `seen` that select pods of a class.
    pub fn about<'a>(&'a self, class: &'a Class, mirror: &'a Mirror, seen: Seen) -> impl Iterator<Item = u32> + 'a {
        let near = self.by_namespace.get(&class.said.namespace);
        let near = near.into_iter().flatten().skip(seen.of_namespace);
        let all = near.chain(self.general.iter().skip(seen.general)).copied();
        all.filter(|id| self.get(*id).term.who.matches(class, mirror))
    }
}
