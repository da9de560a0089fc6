//! A class of pods in the mirror.
use super::Demand;
use crate::scheduler::{
    matching::{selects, value},
    mirror::Mirror,
    types::{Label, Operator, PodClass, PodTerm, Requirement, SpreadConstraint},
};

/// A class and its pods.
#[derive(Debug)]
pub struct Class {
    pub said: PodClass,
    /// Sorted by key.
    pub labels: Vec<Label>,
    pub demand: Demand,
    /// The bound pods of the class.
    pub pods: Vec<u32>,
}

/// Selects pods by namespace and labels.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PodSelector {
    /// Sorted.
    pub namespaces: Vec<u32>,
    /// Selects further namespaces by their labels.
    pub chosen: Option<Vec<Requirement>>,
    /// If absent, no pod is selected.
    pub selector: Option<Vec<Requirement>>,
}

/// A selection of pods within a topology domain.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Term {
    pub key: u32,
    pub who: PodSelector,
}

impl PodSelector {
    pub fn matches(&self, class: &Class, mirror: &Mirror) -> bool {
        let Some(selector) = &self.selector else { return false };
        let namespace = class.said.namespace;
        let chosen = |selector: &Vec<Requirement>| selects(selector, mirror.namespace(namespace), &mirror.names);
        (self.namespaces.binary_search(&namespace).is_ok() || self.chosen.as_ref().is_some_and(chosen))
            && selects(selector, &class.labels, &mirror.names)
    }

    /// Returns the only namespace that can match, if there is just one.
    pub fn one_namespace(&self) -> Option<u32> {
        match (&*self.namespaces, &self.chosen) {
            (&[one], None) => Some(one),
            _ => None,
        }
    }
}

impl Class {
    pub fn new(said: PodClass) -> Self {
        let mut labels = said.labels.clone();
        labels.sort_unstable();
        labels.dedup_by_key(|label| label.key);
        Class {
            labels,
            demand: Demand::of(&said),
            said,
            pods: Vec::new(),
        }
    }

    /// Clones the class without its pods.
    pub fn clone_without_pods(&self) -> Self {
        Class {
            said: self.said.clone(),
            labels: self.labels.clone(),
            demand: self.demand.clone(),
            pods: Vec::new(),
        }
    }

    /// Resolves a pod affinity term of the class.
    pub fn term(&self, term: &PodTerm) -> Term {
        let mut namespaces = term.namespaces.clone();
        let mut chosen = term.namespace_selector.clone();
        if let Some(chosen) = &mut chosen {
            chosen.sort_unstable();
        } else if namespaces.is_empty() {
            namespaces.push(self.said.namespace);
        }
        namespaces.sort_unstable();
        namespaces.dedup();
        let same = &term.match_label_keys;
        let other = &term.mismatch_label_keys;
        Term {
            key: term.topology_key,
            who: PodSelector {
                namespaces,
                chosen,
                selector: self.merged(term.selector.as_ref(), same, other),
            },
        }
    }

    /// Selects the pods that a spread constraint of the class counts.
    pub fn spread_selector(&self, constraint: &SpreadConstraint) -> PodSelector {
        self.in_own_namespace(self.merged(constraint.selector.as_ref(), &constraint.match_label_keys, &[]))
    }

    /// Selects pods of the class's own namespace.
    pub fn in_own_namespace(&self, selector: Option<Vec<Requirement>>) -> PodSelector {
        PodSelector {
            namespaces: vec![self.said.namespace],
            chosen: None,
            selector,
        }
    }

    /// Extends a selector by `matchLabelKeys` and `mismatchLabelKeys`, with the values of the pod's own labels.
    fn merged(&self, selector: Option<&Vec<Requirement>>, same: &[u32], other: &[u32]) -> Option<Vec<Requirement>> {
        let mut merged = selector?.clone();
        for (keys, operator) in [(same, Operator::IsIn), (other, Operator::NotIn)] {
            let own = keys.iter().filter_map(|key| Some((*key, value(&self.labels, *key)?)));
            merged.extend(own.map(|(key, value)| Requirement {
                key,
                operator,
                values: vec![value],
            }));
        }
        merged.sort_unstable();
        merged.dedup();
        Some(merged)
    }
}
