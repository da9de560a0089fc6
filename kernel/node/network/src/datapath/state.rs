//! The wanted state, as it is in the kernel. Copies are cheap, so a change is made to a copy, which replaces the
//! original once the kernel has accepted it.
use super::{
    DatapathError, PodLink,
    changes::{Changes, TableCounts},
    further::FurtherClusterIps,
    intervals::{self, Intervals},
    layout,
    pods::{self, Pods},
    policies::{InvalidRules, Policies},
    registers::{FAMILIES, named},
    rules::ASSIGNED,
    services::Frontends,
    settings::Settings,
};
use imbl::OrdSet;
use sampan_node_plugins::network::{Entry, EntryKey, Family, PodKey, Range};
use std::collections::BTreeMap;

/// New values of entries; None: removed.
pub(super) type Changed<'a> = BTreeMap<EntryKey, Option<&'a Entry>>;

#[derive(Clone, Default)]
pub(super) struct State {
    /// The ranges of other nodes' pods.
    routes: OrdSet<Range>,
    further: FurtherClusterIps,
    /// The ranges that lead into the overlay: those of `routes` and of `further`.
    pub(super) routed: OrdSet<Range>,
    pub(super) frontends: Frontends,
    policies: Policies,
    pods: Pods,
    pub(super) counts: TableCounts,
}

fn unfit((key, why): InvalidRules) -> DatapathError {
    DatapathError::InvalidRules {
        what: key.to_string(),
        why,
    }
}

impl State {
    /// Returns the sets that depend on the routes, each with its family and its ranges.
    fn pod_ranges(&self, settings: &Settings) -> Vec<(String, Family, Intervals)> {
        let mut sets = Vec::new();
        for (name, further) in [(ASSIGNED, &[][..]), ("cluster", &settings.cluster_ranges[..])] {
            for family in FAMILIES {
                let ranges = settings.pod_ranges.iter().chain(further).chain(&self.routes);
                sets.push((named(name, family), family, intervals::joined(ranges, family)));
            }
        }
        sets
    }

    /// Returns a state with only these routes, and the changes that create its table. The routes cannot follow later: a range may
    /// join an interval of a set, and a transaction cannot remove an element that it adds.
    pub(super) fn begin(settings: &Settings, routes: OrdSet<Range>) -> Result<(State, Changes), DatapathError> {
        let state = State {
            routed: routes.clone(),
            routes,
            ..State::default()
        };
        let mut changes = Changes::default();
        changes.left.any = true;
        layout::begin(settings, &mut changes)?;
        for (set, family, ranges) in state.pod_ranges(settings) {
            changes.add_all(&set, intervals::changes(&Vec::new(), &ranges, family).1);
        }
        Ok((state, changes))
    }

    /// Returns the same state, and the changes that create its table from scratch.
    pub(super) fn rebuild(&self, settings: &Settings) -> Result<(State, Changes), DatapathError> {
        let (mut state, mut changes) = State::begin(settings, self.routes.clone())?;
        state.change_further(self.further.clone(), &mut changes);
        state.frontends.take_over(&self.frontends, &mut changes);
        state.policies.take_over(&self.policies, &mut changes).map_err(unfit)?;
        let keys: Vec<PodKey> = self.pods.keys().cloned().collect();
        state.set_pods(&keys, self.pods.clone(), &Policies::default(), &mut changes)?;
        Ok((state, changes))
    }

    fn change_routes(&mut self, routes: OrdSet<Range>, settings: &Settings, changes: &mut Changes) {
        let before = self.pod_ranges(settings);
        self.routes = routes;
        self.routed = self.routes.clone().union(self.further.ranges());
        changes.clear_origin();
        for ((set, family, ranges), (_, _, before)) in self.pod_ranges(settings).into_iter().zip(before) {
            let (gone, fresh) = intervals::changes(&before, &ranges, family);
            changes.remove_all(&set, gone);
            changes.add_all(&set, fresh);
        }
    }

    fn change_further(&mut self, further: FurtherClusterIps, changes: &mut Changes) {
        further.record(&self.further, changes);
        self.routed = self.routes.clone().union(further.ranges());
        self.further = further;
    }

    /// Applies changed entries, and records the differences of the table.
    pub(super) fn change(
        &mut self,
        changed: &Changed<'_>,
        settings: &Settings,
        changes: &mut Changes,
    ) -> Result<(), DatapathError> {
        let mut routes = self.routes.clone();
        let mut frontends = Vec::new();
        let mut peers = Vec::new();
        let mut rules = Vec::new();
        for (key, entry) in changed {
            match (key, entry) {
                (EntryKey::Route(range), Some(_)) => drop(routes.insert(*range)),
                (EntryKey::Route(range), None) => drop(routes.remove(range)),
                (EntryKey::Frontend(key), Some(Entry::Frontend(frontend))) => frontends.push((key, Some(frontend))),
                (EntryKey::Frontend(key), _) => frontends.push((key, None)),
                (EntryKey::Peers(name), Some(Entry::Peers(set))) => peers.push((name, Some(set))),
                (EntryKey::Peers(name), _) => peers.push((name, None)),
                (EntryKey::Rules(pod), Some(Entry::Rules(of_pod))) => rules.push((pod, Some(of_pod))),
                (EntryKey::Rules(pod), _) => rules.push((pod, None)),
            }
        }

        if routes != self.routes {
            self.change_routes(routes, settings, changes);
        }

        let mut further = self.further.clone();
        let mut has_other_addresses = false;
        for (key, frontend) in &frontends {
            has_other_addresses |= further.set(key, *frontend, settings);
        }
        if has_other_addresses {
            self.change_further(further, changes);
        } else {
            self.further = further;
        }

        self.frontends.change(frontends, settings, changes);
        self.policies.change_peers(peers, changes);

        if !rules.is_empty() {
            let before = self.policies.clone();
            let keys: Vec<PodKey> = rules.iter().map(|&(pod, _)| pod.clone()).collect();
            self.policies.change_rules(rules, changes).map_err(unfit)?;
            self.set_pods(&keys, self.pods.clone(), &before, changes)?;
        }

        Ok(())
    }

    /// Replaces the pods, or applies changed rules to the same pods. Only the pods of `keys` differ.
    fn set_pods(
        &mut self,
        keys: &[PodKey],
        pods: Pods,
        rules_before: &Policies,
        changes: &mut Changes,
    ) -> Result<(), DatapathError> {
        let before = std::mem::replace(&mut self.pods, pods);
        let old = (&before, rules_before);
        let new = (&self.pods, &self.policies);
        pods::change(keys, old, new, changes).map_err(|(pod, why)| unfit((EntryKey::Rules(pod), why)))
    }

    /// Sets or removes the links of some pods.
    pub(super) fn change_pods<'a>(
        &mut self,
        changed: impl Iterator<Item = (&'a PodKey, Option<&'a PodLink>)>,
        changes: &mut Changes,
    ) -> Result<(), DatapathError> {
        let mut next = self.pods.clone();
        let mut keys = Vec::new();
        for (key, link) in changed {
            next.set(key, link);
            keys.push(key.clone());
        }
        self.set_pods(&keys, next, &self.policies.clone(), changes)
    }
}
