//! The effects on the pods of each workload: how many come and go, and which of them are disrupted.
mod obstacles;
mod withdrawn;

use super::finding::{Finding, count_pods, named};
use crate::planning::{nodes::is_node_ready, simulation::Simulation, workloads};
use sampan_api::{Key, Object, Selection, pod_model::conditions, rpc, storage::PodClaim, views::PodSpec};
use sampan_state::{Snapshot, node_of};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
};
use withdrawn::Withdrawn;

type Pod = (Key, Arc<Object>);

/// The pods of a workload before and after the change, also terminating and ended ones.
#[derive(Default)]
struct Pods {
    before: Vec<Pod>,
    after: Vec<Pod>,
    /// The refusal of its new pods.
    refusal: Option<String>,
    /// The pods whose eviction is refused, and the last refusal.
    blocked: (Vec<String>, String),
}

pub fn effects(
    run: &Simulation<'_>,
    deleted: &BTreeSet<Key>,
    state: &Snapshot,
) -> (Vec<Finding>, BTreeMap<Key, rpc::WorkloadCounts>) {
    let mut effects = Vec::new();
    let mut all_counts = BTreeMap::new();
    let withdrawn = Withdrawn::of(run, state);
    for (key, pods) in gather(run, state) {
        let count =
            |pods: &[Pod], which: fn(&Object) -> bool| pods.iter().filter(|(_, pod)| which(pod)).map(|_| 1).sum();
        let ready_before: u32 = count(&pods.before, workloads::is_ready);
        let least = run.trace.ready_pods.get(&key).map_or(0, |level| level.least);
        let counts = rpc::WorkloadCounts {
            key: Some((&key).into()),
            pods_before: count(&pods.before, workloads::is_running),
            pods_after: count(&pods.after, workloads::is_running),
            ready_before,
            ready_after: count(&pods.after, workloads::is_ready),
            least_ready: u32::try_from(i64::from(ready_before) + least).unwrap_or(0),
        };

        let workload = Workload {
            key: &key,
            pods,
            counts,
            withdrawn: &withdrawn,
            run,
            state,
        };
        let known = effects.len();
        let obstacles = workload.obstacles();
        effects.extend(workload.turnover());
        effects.extend(workload.disruptions());
        effects.extend(workload.lost_scratch());
        effects.extend(workload.abandoned_claims(deleted, !obstacles.is_empty()));
        effects.extend(obstacles);
        if effects.len() > known || workload.counts.ready_before != workload.counts.ready_after {
            all_counts.insert(key.clone(), workload.counts);
        }
    }
    (effects, all_counts)
}

/// Returns the workloads whose pods change or are refused.
fn gather(run: &Simulation<'_>, state: &Snapshot) -> BTreeMap<Key, Pods> {
    let trace = &run.trace;
    let states = [&run.trace.base, state];
    let mut all: BTreeMap<Key, Pods> = trace
        .ready_pods
        .keys()
        .map(|key| (key.clone(), Pods::default()))
        .collect();

    let workload_of = |key: &Key| Some(workloads::of(key, &*state.get(key)?, states));
    for ((key, reason), message) in &trace.messages {
        let is_refused = reason == "FailedCreate" && run.server.policies.fails_on(key);
        if let Some(workload) = workload_of(key).filter(|_| is_refused) {
            all.entry(workload).or_default().refusal = Some(message.trim_start_matches("Error creating: ").to_owned());
        }
    }
    for blocked in &run.steps.blocked {
        if let Some(workload) = workload_of(&blocked.pod) {
            let (pods, why) = &mut all.entry(workload).or_default().blocked;
            pods.push(blocked.pod.name.to_string());
            why.clone_from(&blocked.why);
        }
    }

    // The pods of a workload without a namespace may be anywhere.
    let mut namespaces: BTreeSet<Arc<str>> = all.keys().map(|key| key.namespace.clone()).collect();
    if namespaces.contains("") {
        namespaces = BTreeSet::from(["".into()]);
    }

    let mut by_owner: HashMap<String, Key> = HashMap::new();
    for (namespace, is_after) in namespaces
        .iter()
        .flat_map(|namespace| [(namespace, false), (namespace, true)])
    {
        for (key, pod) in states[usize::from(is_after)].list(&Selection::within("pods", namespace)) {
            let workload = trace
                .workloads
                .get(&pod.metadata.uid)
                .unwrap_or_else(|| match pod.metadata.controller() {
                    Some(owner) => by_owner
                        .entry(owner.uid.clone())
                        .or_insert_with(|| workloads::of(&key, &pod, states)),
                    None => &key,
                });
            if let Some(pods) = all.get_mut(workload) {
                if is_after { &mut pods.after } else { &mut pods.before }.push((key, pod));
            }
        }
    }
    all
}

struct Workload<'a> {
    key: &'a Key,
    pods: Pods,
    counts: rpc::WorkloadCounts,
    withdrawn: &'a Withdrawn,
    run: &'a Simulation<'a>,
    state: &'a Snapshot,
}

fn names<'a>(pods: impl IntoIterator<Item = &'a Pod>) -> Vec<String> {
    pods.into_iter().map(|(key, _)| key.name.to_string()).collect()
}

impl Workload<'_> {
    /// The pods of the real state whose deletion begins.
    fn removed(&self) -> impl Iterator<Item = &Pod> {
        let is_removed =
            |(key, pod): &&Pod| self.run.trace.deleted.contains_key(key) && pod.metadata.deletion_timestamp.is_none();
        self.pods.before.iter().filter(is_removed)
    }

    fn turnover(&self) -> Option<Finding> {
        let existing: HashSet<&str> = self
            .pods
            .before
            .iter()
            .map(|(_, pod)| pod.metadata.uid.as_str())
            .collect();
        let is_new = |(_, pod): &&Pod| !existing.contains(&*pod.metadata.uid) && workloads::is_running(pod);
        let new_pods = Vec::from_iter(self.pods.after.iter().filter(is_new));
        let created = new_pods.len();
        let removed = names(self.removed());
        // A pod that never runs replaces nothing. The obstacles tell of it.
        let working = new_pods.iter().filter(|pod| !self.is_stuck(pod)).count();
        let replaced = working.min(removed.len());

        let was_unbound: HashSet<&Key> = self
            .pods
            .before
            .iter()
            .filter(|(_, pod)| node_of(pod).is_none())
            .map(|(key, _)| key)
            .collect();
        let placed = self
            .pods
            .after
            .iter()
            .filter(|(key, pod)| was_unbound.contains(key) && node_of(pod).is_some());

        let parts = [
            (replaced, "replaced"),
            (created.saturating_sub(removed.len()), "created"),
            (removed.len() - replaced, "deleted"),
            (placed.filter(|pod| !is_new(pod)).count(), "placed"),
        ];
        let parts = parts.into_iter().filter(|(count, _)| *count > 0);
        let mut parts: Vec<String> = parts
            .map(|(count, verb)| format!("{} {verb}", count_pods(count)))
            .collect();

        let counts = &self.counts;
        if counts.least_ready == 0 && counts.ready_before > 0 && counts.ready_after > 0 {
            parts.push("none ready for a while".to_owned());
        }

        if self.key.resource == "pods" && created == 0 && !removed.is_empty() {
            return self.loss_of_single_pod();
        }
        (!parts.is_empty()).then(|| Finding::note(self.key, "Pods", parts.join(", ")).of_pods(removed))
    }

    /// Nothing replaces a pod without a controller. That is harm unless the user deletes this very pod.
    fn loss_of_single_pod(&self) -> Option<Finding> {
        let (_, last) = self.run.trace.changed.get_key_value(self.key)?;
        let is_disrupted = conditions::is_true(&last.field_value("status"), "DisruptionTarget");
        let was_running = self.counts.pods_before > 0;
        let is_harm = was_running && (is_disrupted || !self.run.trace.written.contains(self.key));
        let finding = if is_harm { Finding::harm } else { Finding::note };
        Some(finding(self.key, "Pods", "deleted, and no controller replaces it"))
    }

    fn disruptions(&self) -> Vec<Finding> {
        let is_preempted = |(key, _): &&Pod| {
            self.run
                .trace
                .messages
                .contains_key(&(key.clone(), "Preempted".to_owned()))
        };
        let mut effects = Vec::new();

        let preempted = names(self.removed().filter(is_preempted));
        if !preempted.is_empty() {
            let what = format!("{} preempted", count_pods(preempted.len()));
            effects.push(Finding::harm(self.key, "Preempted", what).of_pods(preempted));
        }

        let stranded = names(self.removed().filter(|pod| self.is_awaited_in_vain(pod)));
        if !stranded.is_empty() {
            let what = format!("the deletion of {} does not end", count_pods(stranded.len()));
            effects.push(
                Finding::harm(self.key, "Stuck", what)
                    .because("the node is not ready")
                    .of_pods(stranded),
            );
        }

        let (blocked, why) = &self.pods.blocked;
        if !blocked.is_empty() {
            let what = format!("the eviction of {} is blocked", count_pods(blocked.len()));
            effects.push(
                Finding::harm(self.key, "BudgetBlocks", what)
                    .because(why)
                    .of_pods(blocked.clone()),
            );
        }
        effects
    }

    /// Tells of the `emptyDir` volumes of pods that are evicted, preempted or lost. Their data is not meant to last, so that is no harm.
    fn lost_scratch(&self) -> Option<Finding> {
        let trace = &self.run.trace;
        let is_disrupted = |key: &Key| {
            let is_target = |last: &Arc<Object>| conditions::is_true(&last.field_value("status"), "DisruptionTarget");
            trace.written.contains(key) || trace.changed.get(key).is_some_and(is_target)
        };
        let has_scratch = |pod: &Object| {
            let spec = pod.field_value("spec");
            let mut volumes = PodSpec::new(&spec).volumes().iter();
            volumes.any(|volume| volume.empty_dir().json().is_object())
        };

        let loses = |(key, pod): &&Pod| workloads::is_running(pod) && is_disrupted(key) && has_scratch(pod);
        let count = self.removed().filter(loses).count();
        let what = format!("the emptyDir data of {} is deleted", count_pods(count));
        (count > 0).then(|| Finding::note(self.key, "ScratchDeleted", what))
    }

    /// Returns whether the user has deleted a pod whose node cannot confirm its end.
    fn is_awaited_in_vain(&self, (key, pod): &Pod) -> bool {
        let is_left = self
            .state
            .get(key)
            .is_some_and(|left| left.metadata.uid == pod.metadata.uid);
        is_left
            && self.run.trace.written.contains(key)
            && node_of(pod).is_some_and(|node| !is_node_ready(&node, self.state))
    }

    /// Returns the claims that stay while the workload goes on without them. That is harm if its pods get new claims in their place.
    /// Otherwise a workload that lacks pods still needs their claims.
    fn abandoned_claims(&self, deleted: &BTreeSet<Key>, lacks_pods: bool) -> Vec<Finding> {
        let claims = |pods: &[Pod]| -> BTreeSet<Key> {
            let running = pods.iter().filter(|(_, pod)| workloads::is_running(pod));
            running
                .flat_map(|(_, pod)| PodClaim::of(pod))
                .map(|claim| claim.key)
                .collect()
        };
        let before = claims(&self.pods.before);
        let after = claims(&self.pods.after);
        let is_replaced = after.iter().any(|claim| self.run.trace.base.get(claim).is_none());
        if lacks_pods && !is_replaced {
            return Vec::new();
        }

        let stays = |claim: &&Key| {
            // A namespace that waits for a pod deletes its claims later.
            !deleted.contains(*claim)
                && self.state.get(claim).is_some_and(|claim| {
                    claim.metadata.deletion_timestamp.is_none()
                        && claim.metadata.owner_references.iter().all(|owner| owner.kind != "Pod")
                })
        };
        let finding = |claim: &Key| {
            let what = format!("keeps its data, but {} no longer uses it", named(self.key));
            let mut finding = if is_replaced {
                Finding::harm(claim, "DataUnused", what + " and gets a new claim")
            } else {
                Finding::note(claim, "DataUnused", what)
            };
            finding.mentions.push(self.key.clone());
            finding
        };
        before.difference(&after).filter(stays).map(finding).collect()
    }
}
