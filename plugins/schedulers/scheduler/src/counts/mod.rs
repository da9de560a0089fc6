//! Counts pods by topology domain, updated as pods come and go.
//!
//! A *counter* counts pods for one topology key: those that selectors match, those of one owner, or those with a
//! certain affinity or anti-affinity term. Counters are created when a class that needs them is placed, and are shared
//! by all rules with the same definition. A new pod updates only the counters that its class contributes to.
mod counter;
mod pod_terms;
mod topology;

pub use counter::{Counter, Spec, Subject};
pub use pod_terms::{PodTerms, Seen, TermWeights};
pub use topology::{NODE_KEY, NOWHERE, Reachable, Topology};

use crate::{
    hashing::Map,
    mirror::{Class, Mirror, Node},
};
use counter::Attribute;
use sampan_sdk::scheduler::cluster::EventHandler;
use std::collections::BTreeSet;

/// The maximum number of counters. If it is exceeded, all derived state is discarded and rebuilt on demand.
const MAX_COUNTERS: usize = 1 << 15;

/// The counters that a class contributes to, and the terms of its pods.
#[derive(Debug, Default)]
struct Share {
    /// Counters, and the amount that each pod of the class adds.
    adds: Vec<(u32, i32)>,
    /// The terms of the class's pods that affect other pods, and their amounts.
    carries: Vec<(u32, i32)>,
    /// The keys of the groups that list the class.
    groups: Vec<(u32, Attribute)>,
}

/// All classes of a namespace that have an attribute, and counters that require it.
#[derive(Debug, Default)]
struct Group {
    classes: BTreeSet<u32>,
    counters: Vec<u32>,
}

/// All counters.
///
/// `ids` maps the spec of each counter to its position in `counters`. Each counter is listed in exactly one of `groups`,
/// `general` and `of_carried`.
#[derive(Debug, Default)]
pub struct Counts {
    term_weights: TermWeights,
    pub topology: Topology,
    pub carried: PodTerms,
    counters: Vec<Counter>,
    ids: Map<Spec, u32>,
    /// By namespace and attribute. Counters of several namespaces are in `general`.
    groups: Map<(u32, Attribute), Group>,
    general: Vec<u32>,
    of_carried: Map<u32, Vec<u32>>,
    shares: Vec<Share>,
    /// The number of classes and pods that were evaluated to create counters.
    pub work: usize,
    /// Rises when the numbers of counters and terms become invalid.
    pub generation: u64,
}

impl Counts {
    /// Creates the counts of an empty cluster.
    pub fn new(term_weights: TermWeights) -> Self {
        Counts {
            term_weights,
            ..Counts::default()
        }
    }

    pub fn get(&self, counter: u32) -> &Counter {
        &self.counters[counter as usize]
    }

    /// Returns the counter with a definition, which is created if necessary.
    pub fn counter(&mut self, mirror: &Mirror, spec: Spec) -> u32 {
        if let Some(id) = self.ids.get(&spec) {
            return *id;
        }
        let id = self.counters.len() as u32;
        let mut candidates = None;
        match (&spec.subject, spec.subject.one_namespace()) {
            (Subject::PodTerms(what), _) => self.of_carried.entry(*what).or_default().push(id),
            (_, Some(namespace)) => {
                let group = self.smallest_group(namespace, &spec.subject);
                group.counters.push(id);
                candidates = Some(Vec::from_iter(
                    group.classes.iter().filter_map(|class| mirror.class(*class)),
                ));
            }
            _ => self.general.push(id),
        }
        self.ids.insert(spec.clone(), id);
        self.counters.push(Counter::new(spec));
        for class in candidates.unwrap_or_else(|| mirror.classes().collect()) {
            self.count_class(mirror, class, id);
        }
        id
    }

    /// Returns a group with all classes that can match a subject.
    fn smallest_group(&mut self, namespace: u32, subject: &Subject) -> &mut Group {
        let size = |attribute: &Attribute| {
            let group = self.groups.get(&(namespace, *attribute));
            group.map_or(0, |group| group.classes.len() + group.counters.len())
        };
        let rarest = subject.required().into_iter().min_by_key(size);
        self.groups
            .entry((namespace, rarest.unwrap_or(Attribute::Any)))
            .or_default()
    }

    /// Adds the pods of a class to a counter, if the class contributes to it.
    fn count_class(&mut self, mirror: &Mirror, class: &Class, id: u32) {
        self.work += 1;
        let share = &mut self.shares[class.said.id as usize];
        let counter = &mut self.counters[id as usize];
        let amount = match &counter.spec.subject {
            Subject::PodTerms(what) => {
                let mine = share.carries.iter().filter(|(carried, _)| carried == what);
                mine.map(|(_, amount)| amount).sum()
            }
            subject => i32::from(subject.matches(class, mirror)),
        };
        if amount == 0 {
            return;
        }
        self.work += class.pods.len() / 4;
        share.adds.push((id, amount));
        for pod in &class.pods {
            if let Some(pod) = mirror.pod(*pod)
                && let Some(domain) = self.topology.counted_at(&counter.spec, pod.node, pod.ending)
            {
                counter.change(domain, amount);
            }
        }
    }

    /// Returns the counters that a pod of a class adds to on a node, with the amounts.
    pub fn adds_at(&self, class: u32, node: u32, ending: bool) -> impl Iterator<Item = (u32, i32)> + '_ {
        let adds = self.shares.get(class as usize).map_or(&[][..], |share| &share.adds);
        let counted = move |(counter, _): &&(u32, i32)| {
            let spec = &self.counters[*counter as usize].spec;
            self.topology.counted_at(spec, node, ending).is_some()
        };
        adds.iter().filter(counted).copied()
    }

    /// Returns whether a class contributes to one of these counters.
    pub fn adds_to_any(&self, class: u32, counters: &[u32]) -> bool {
        let share = self.shares.get(class as usize);
        share.is_some_and(|share| share.adds.iter().any(|(counter, _)| counters.contains(counter)))
    }

    /// Returns the lowest count over all domains that the rule considers. Requires [`Counts::order`].
    pub fn least(&self, counter: u32) -> i32 {
        let counter = self.get(counter);
        counter.least(self.topology.domains(counter.spec.key, counter.spec.filter))
    }

    /// Prepares a counter for [`Counts::least`].
    pub fn order(&mut self, mirror: &Mirror, counter: u32) {
        let counter = &mut self.counters[counter as usize];
        counter.order();
        self.topology.reach(mirror, counter.spec.key, counter.spec.filter);
    }
}

impl EventHandler for Counts {
    fn class_added(&mut self, mirror: &Mirror, class: &Class) {
        let place = class.said.id as usize;
        if self.shares.len() <= place {
            self.shares.resize_with(place + 1, Share::default);
        }

        let carried: Vec<(u32, i32)> = self
            .term_weights
            .of(class)
            .map(|(what, amount)| (self.carried.number(what), amount))
            .collect();

        let mut counters = self.general.clone();
        let groups = Vec::from_iter(Attribute::of(class).map(|attribute| (class.said.namespace, attribute)));
        for key in &groups {
            let group = self.groups.entry(*key).or_default();
            group.classes.insert(class.said.id);
            counters.extend(&group.counters);
        }

        let mut of_carried: Vec<u32> = carried
            .iter()
            .filter_map(|(what, _)| self.of_carried.get(what))
            .flatten()
            .copied()
            .collect();
        of_carried.sort_unstable();
        of_carried.dedup();
        counters.extend(of_carried);

        self.shares[place] = Share {
            adds: Vec::new(),
            carries: carried,
            groups,
        };
        for counter in counters {
            self.count_class(mirror, class, counter);
        }
    }

    fn class_removed(&mut self, id: u32) {
        let share = self.shares.get_mut(id as usize).map(std::mem::take);
        for key in share.unwrap_or_default().groups {
            let group = self.groups.entry(key).or_default();
            group.classes.remove(&id);
            if group.classes.is_empty() && group.counters.is_empty() {
                self.groups.remove(&key);
            }
        }
    }

    fn node_added(&mut self, node: &Node, mirror: &Mirror) {
        self.topology.node_added(node, &mirror.names);
    }

    fn node_removed(&mut self, node: &Node) {
        self.topology.node_removed(node);
    }

    fn pod(&mut self, class: u32, node: u32, ending: bool, times: i32) {
        let Some(share) = self.shares.get(class as usize) else {
            return;
        };
        for (id, amount) in &share.adds {
            let counter = &mut self.counters[*id as usize];
            if let Some(domain) = self.topology.counted_at(&counter.spec, node, ending) {
                counter.change(domain, amount * times);
            }
        }
    }

    fn pod_ending(&mut self, class: u32, node: u32, ending: bool) {
        let Some(share) = self.shares.get(class as usize) else {
            return;
        };
        let times = if ending { -1 } else { 1 };
        for (id, amount) in &share.adds {
            let counter = &mut self.counters[*id as usize];
            if !counter.spec.ending_too
                && let Some(domain) = self.topology.counted_at(&counter.spec, node, false)
            {
                counter.change(domain, amount * times);
            }
        }
    }

    fn crowded(&self) -> bool {
        self.counters.len() > MAX_COUNTERS || self.carried.len() > MAX_COUNTERS
    }

    fn start_anew(&mut self, mirror: &Mirror) {
        let generation = self.generation + 1;
        *self = Counts {
            term_weights: self.term_weights,
            generation,
            ..Counts::default()
        };
        for class in mirror.classes() {
            self.class_added(mirror, class);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::{
        scheduler::types::{Label, Operator, Requirement},
        testing::{placing::Kernel, pod},
    };

    #[test]
    fn a_counter_is_compared_only_with_the_classes_of_its_rarest_label() {
        let (mut kernel, mut mirror, mut counts) = (Kernel::default(), Mirror::default(), Counts::default());
        let template = kernel.class(&pod());
        for id in 1..=100 {
            let labels = [(1, 1), (2, id)];
            let mut said = kernel.classes[&template].clone();
            (said.id, said.labels) = (id, labels.map(|(key, value)| Label { key, value }).into());
            mirror.put_class(Class::new(said));
            let class = mirror.class(id).unwrap();
            counts.class_added(&mirror, class);
            let selector = labels.map(|(key, value)| Requirement {
                key,
                operator: Operator::IsIn,
                values: vec![value],
            });
            let subject = Subject::Pods(vec![class.in_own_namespace(Some(selector.into()))]);
            let counter = counts.counter(
                &mirror,
                Spec {
                    subject,
                    key: 0,
                    filter: 0,
                    ending_too: false,
                },
            );
            assert!(counts.adds_to_any(id, &[counter]));
        }
        assert!(counts.work <= 200, "{}", counts.work);
    }
}
