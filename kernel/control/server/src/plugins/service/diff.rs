//! Compares a shadow with the active plugin: statistics of live decisions, and a simulated placement of all pods by each.
//! Plugins that run on nodes are compared there.
use super::{Plugins, found};
use crate::plugins::supervisor::Policies;
use sampan_api::{
    ApiError, Object, Reason, Selection,
    plugin::{self, Mode, PluginSpec, World, node_reads},
    rpc::{self, PlacedAnew, PluginDiff, PluginDiffSide},
};
use sampan_plugin_host::{DifferingDecision, MAX_DIFFERENCES, Side};
use sampan_replay::{Scenario, scenario_of, to_message};
use sampan_state::Snapshot;

impl Plugins {
    pub(super) async fn diff_of(&self, request: &rpc::PluginDiffRequest) -> Result<PluginDiff, ApiError> {
        let state = self.replica.snapshot();
        let (_, object) = found(&state, &request.name)?;
        let candidate = object.field::<PluginSpec>("spec").unwrap_or_default().effective();
        compares(&object, &candidate, &state)?;

        if candidate.world.runs_on_nodes() {
            return self.diff_on_nodes(&state, &candidate, request).await;
        }
        if !request.node.is_empty() {
            let world = candidate.world;
            let message = format!("plugins of the world {world} run on the servers, not on nodes: leave out --node");
            return Err(ApiError::new(Reason::Invalid, message));
        }

        let (active, digest) = active_of(&state, &candidate).unwrap_or_else(|| (BUILT_IN.to_owned(), String::new()));
        let most = match request.most as usize {
            0 => MAX_DIFFERENCES,
            most => most.min(MAX_DIFFERENCES),
        };
        let report = self.policies.compared(&request.name, most).unwrap_or_default();
        // Statistics against another active plugin are outdated; they restart with the next decision.
        let report = if report.active == (active.clone(), digest.clone()) {
            report
        } else {
            Default::default()
        };

        let placed_anew = if request.what_if && candidate.world == World::Scheduler {
            Some(self.placed_anew(state, &candidate.slot, &active, &request.name).await?)
        } else {
            None
        };

        let [active_side, candidate_side] = report.sides.map(|one| Some(side(&one)));
        Ok(PluginDiff {
            world: candidate.world.to_string(),
            slot: candidate.slot,
            candidate: request.name.clone(),
            candidate_digest: candidate.digest,
            active,
            active_digest: digest,
            since_ms: report.since_ms,
            same: report.tally.same,
            otherwise: report.tally.otherwise,
            only_candidate: report.tally.only_candidate,
            only_active: report.tally.only_active,
            neither: report.tally.neither,
            active_side,
            candidate_side,
            differences: report.differing.into_iter().map(difference).collect(),
            placed_anew,
            nodes: Vec::new(),
        })
    }

    /// Places all pods in a simulation. One at a time and in a thread of its own, since it uses a whole core.
    async fn placed_anew(
        &self,
        state: Snapshot,
        slot: &str,
        active: &str,
        candidate: &str,
    ) -> Result<PlacedAnew, ApiError> {
        let permit = self.permits.placing.clone().acquire_owned().await;
        let permit = permit.map_err(|error| ApiError::internal(error.to_string()))?;
        let policies = self.policies.clone();
        let slot = slot.to_owned();
        let active = active.to_owned();
        let candidate = candidate.to_owned();
        let placing = sampan_tasks::spawn_blocking(move || {
            let _permit = permit;
            let scenario = scenario_of(&state, &slot);
            simulate_placement(&policies, &scenario, &active, &candidate)
        });
        placing.await.map_err(|error| ApiError::internal(error.to_string()))
    }
}

/// Name shown for the built-in policy, which decides if no plugin is active.
const BUILT_IN: &str = "built-in";

/// Returns whether the plugins that run have opened to the nodes all that another one needs.
fn nodes_may_read_for(candidate: &Object, state: &Snapshot) -> bool {
    let all = Selection::of(plugin::RESOURCE);
    let open = Vec::from_iter(state.list(&all).flat_map(|(_, other)| node_reads::of(&other)));
    node_reads::needed_by(candidate)
        .iter()
        .all(|needed| open.contains(needed))
}

/// Checks that a plugin can be compared with the active one.
fn compares(plugin: &Object, spec: &PluginSpec, state: &Snapshot) -> Result<(), ApiError> {
    let name = &plugin.metadata.name;
    let refused = |why: String| Err(ApiError::new(Reason::Invalid, why));
    if let Some((what, why)) = spec.world.no_shadow() {
        return refused(format!("plugin \"{name}\" {what} and cannot be compared: {why}"));
    }
    match spec.mode {
        Mode::Shadow => Ok(()),
        Mode::Active => refused(format!(
            "plugin \"{name}\" is the active one: name {} to compare it with this one",
            if spec.world.runs_on_nodes() {
                "another of its slot"
            } else {
                "a shadow"
            }
        )),
        Mode::Standby if !nodes_may_read_for(plugin, state) => refused(format!(
            "plugin \"{name}\" watches objects that nodes may not read for a plugin on standby: use `sampan plugin shadow {name}` first"
        )),
        // No shadow is needed here: nodes run it only for the comparison.
        Mode::Standby | Mode::LastGood if spec.world.runs_on_nodes() => Ok(()),
        Mode::Standby | Mode::LastGood => refused(format!(
            "plugin \"{name}\" is not a shadow, so there is nothing to compare: use `sampan plugin shadow {name}` first"
        )),
    }
}

/// Returns the name and the digest of the active plugin in a plugin's slot.
pub(super) fn active_of(state: &Snapshot, of: &PluginSpec) -> Option<(String, String)> {
    let plugins = Selection::of(plugin::RESOURCE);
    let mut specs = state.list(&plugins).filter_map(|(key, object)| {
        let spec = object.field::<PluginSpec>("spec").ok()?.effective();
        Some((key.name.to_string(), spec))
    });
    let decides = |spec: &PluginSpec| spec.slot == of.slot && spec.world == of.world && spec.mode == Mode::Active;
    let (name, spec) = specs.find(|(_, spec)| decides(spec))?;
    Some((name, spec.digest))
}

fn side(side: &Side) -> PluginDiffSide {
    PluginDiffSide {
        decisions: side.decisions,
        preemptions: side.preemptions,
        micros_each: side.took.as_secs_f64() * 1e6 / side.decisions.max(1) as f64,
    }
}

fn difference(one: DifferingDecision) -> rpc::PluginDifference {
    rpc::PluginDifference {
        resource: one.resource,
        namespace: one.namespace,
        name: one.name,
        active: one.active,
        candidate: one.candidate,
        why: one.why,
        at_ms: one.at_ms,
    }
}

fn simulate_placement(policies: &Policies, scenario: &Scenario, active: &str, candidate: &str) -> PlacedAnew {
    let names = [active, candidate].into_iter().filter(|name| *name != BUILT_IN);
    let placed: Vec<_> = names
        .map(|name| (name, policies.simulate_placement(name, scenario)))
        .collect();
    to_message(scenario, &placed)
}
