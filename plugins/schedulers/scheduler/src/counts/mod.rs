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
use sampan_sdk::scheduler::cluster::EventHandler;

/// The maximum number of counters. If it is exceeded, all derived state is discarded and rebuilt on demand.
const MAX_COUNTERS: usize = 1 << 15;

/// The counters that a class contributes to, and the terms of its pods.
#[derive(Debug, Default)]
struct Share {
    /// Counters, and the amount that each pod of the class adds.
    adds: Vec<(u32, i32)>,
    /// The terms of the class's pods that affect other pods, and their amounts.
    carries: Vec<(u32, i32)>,
}

/// All counters.
///
/// `ids` maps the spec of each counter to its position in `counters`. Each counter is listed in exactly one of `by_namespace`,
/// `general` and `of_carried`.
#[derive(Debug, Default)]
pub struct Counts {
    term_weights: TermWeights,
    pub topology: Topology,
    pub carried: PodTerms,
    counters: Vec<Counter>,
    ids: Map<Spec, u32>,
    /// Counters by the one namespace whose pods they count; the others are in `general`.
    by_namespace: Map<u32, Vec<u32>>,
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
        match (&spec.subject, spec.subject.one_namespace()) {
            (Subject::PodTerms(what), _) => self.of_carried.entry(*what).or_default().push(id),
            (_, Some(namespace)) => self.by_namespace.entry(namespace).or_default().push(id),
            _ => self.general.push(id),
        }
        self.ids.insert(spec.clone(), id);
        self.counters.push(Counter::new(spec));
        for class in mirror.classes() {
            self.count_class(mirror, class, id);
        }
        id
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
        counters.extend(self.by_namespace.get(&class.said.namespace).into_iter().flatten());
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
        };
        for counter in counters {
            self.count_class(mirror, class, counter);
        }
    }

    fn class_removed(&mut self, id: u32) {
        if let Some(share) = self.shares.get_mut(id as usize) {
            *share = Share::default();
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
