//! Draws the conclusions from a simulation, and shows a caller those that it may read.
mod blind_spots;
mod deletions;
mod finding;
mod jobs;
mod pods;
mod servers;
mod services;
mod settings;
mod volumes;

use super::{simulation::Simulation, workloads};
use finding::Finding;
use sampan_api::{Key, rpc};
use sampan_auth::{authorization, pki::Identity};
use sampan_state::Snapshot;
use std::collections::{BTreeMap, BTreeSet};

pub struct Findings {
    effects: Vec<Finding>,
    workloads: BTreeMap<Key, rpc::WorkloadCounts>,
    deleted: BTreeSet<Key>,
    written: BTreeSet<Key>,
    /// Each with the object that it tells of.
    blind_spots: Vec<(Option<Key>, String)>,
}

impl Findings {
    pub fn of(run: &Simulation<'_>) -> Self {
        let state = run.state();
        let deleted = deletions::all(run, &state);
        let (mut effects, mut workloads) = pods::effects(run, &deleted, &state);
        effects.extend(jobs::effects(run, &state));
        effects.extend(services::effects(&run.trace, &state));
        let on_data = volumes::effects(run, &deleted, &state);
        effects.extend(deletions::effects(run, &deleted, &on_data, &state));
        effects.extend(on_data);
        effects.extend(settings::effects(&run.trace, &state));
        effects.extend(servers::effects(run, &mut workloads));
        effects.extend(failures(run, &state));
        if run.incomplete.is_some() {
            effects = effects.into_iter().filter_map(Finding::unfinished).collect();
        }
        Findings {
            effects,
            blind_spots: blind_spots::all(run, &workloads, &state),
            workloads,
            deleted,
            written: run.trace.written.clone(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.effects.is_empty() && self.workloads.is_empty() && self.deleted.is_empty()
    }

    /// Removes what a run without the change has found, too. The user still learns that an object which the change writes stays stuck.
    pub fn subtract(&mut self, control: &Findings) {
        let known: BTreeSet<_> = control.effects.iter().map(Finding::identity).collect();
        self.effects
            .retain(|effect| self.written.contains(&effect.key) || !known.contains(&effect.identity()));
        self.deleted.retain(|key| !control.deleted.contains(key));
        let has_effect: BTreeSet<&Key> = self.effects.iter().map(|effect| &effect.key).collect();
        self.workloads
            .retain(|key, counts| has_effect.contains(key) || control.workloads.get(key) != Some(counts));
    }

    /// Adds the findings to a report. Those about objects that the caller may not get in the real state are only counted.
    pub fn show(mut self, who: &Identity, real: &Snapshot, report: &mut rpc::PlanReport) {
        let may_get = |key: &Key| authorization::may_get(who, key, real);
        let may_get_pods = |key: &Key| may_get(&Key::new("pods", &key.namespace, ""));
        self.effects.sort_by(|one, other| one.key.cmp(&other.key));
        for effect in self.effects {
            report.harmful |= effect.harmful;
            match effect.shown(&may_get) {
                Some(effect) => report.effects.push(effect),
                None => report.hidden += 1,
            }
        }
        let workloads = self
            .workloads
            .into_iter()
            .filter(|(key, _)| may_get(key) && may_get_pods(key));
        report.workloads = workloads.map(|(_, counts)| counts).collect();
        report.deleted = self.deleted.iter().filter(|key| may_get(key)).map(Into::into).collect();
        let blind_spots = self
            .blind_spots
            .into_iter()
            .filter(|(key, _)| key.as_ref().is_none_or(may_get));
        report.not_simulated = blind_spots::summarize(&Vec::from_iter(blind_spots));
    }
}

/// Returns the plugins that are rolled back, and the objects that a controller keeps failing on.
fn failures(run: &Simulation<'_>, state: &Snapshot) -> Vec<Finding> {
    let failure = |((key, reason), message): (&(Key, String), &String)| {
        let kind = match reason.as_str() {
            "PluginRolledBack" => "PluginFails",
            "ReconcileFailed" if run.server.policies.fails_on(key) && state.get(key).is_some() => "ReconcileFails",
            _ => return None,
        };
        let workload = state
            .get(key)
            .map(|object| workloads::of(key, &object, [&run.trace.base, state]));
        let mut finding = Finding::harm(workload.as_ref().unwrap_or(key), kind, "fails").because(message);
        finding.mentions.push(key.clone());
        Some(finding)
    };
    run.trace.messages.iter().filter_map(failure).collect()
}
