//! The effects on the pods of each workload: how many come and go, and why a workload does not get those that it wants.
use super::finding::{Finding, count_pods};
use crate::planning::{nodes::is_node_ready, simulation::Simulation, workloads};
use sampan_api::{Key, Object, Selection, json::FieldValue, pod_model::conditions, rpc, storage};
use sampan_state::{Snapshot, node_of};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
};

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

pub fn effects(run: &Simulation<'_>, state: &Snapshot) -> (Vec<Finding>, BTreeMap<Key, rpc::WorkloadCounts>) {
    let (mut effects, mut all_counts) = (Vec::new(), BTreeMap::new());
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
            run,
            state,
        };
        let known = effects.len();
        effects.extend(
            workload
                .turnover()
                .into_iter()
                .chain(workload.disruptions())
                .chain(workload.obstacles()),
        );
        if effects.len() > known || workload.counts.ready_before != workload.counts.ready_after {
            all_counts.insert(key.clone(), workload.counts);
        }
    }
    (effects, all_counts)
}

/// Returns the workloads whose pods change or are refused.
fn gather(run: &Simulation<'_>, state: &Snapshot) -> BTreeMap<Key, Pods> {
    let (trace, states) = (&run.trace, [&run.trace.base, state]);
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
        let (created, removed) = (self.pods.after.iter().filter(is_new).count(), names(self.removed()));
        let replaced = created.min(removed.len());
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
            (created - replaced, "created"),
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
        let (preempted, (blocked, why)) = (names(self.removed().filter(is_preempted)), &self.pods.blocked);
        let mut effects = Vec::new();
        if !preempted.is_empty() {
            let what = format!("{} preempted", count_pods(preempted.len()));
            effects.push(Finding::harm(self.key, "Preempted", what).of_pods(preempted));
        }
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

    /// Returns why the workload ends with fewer pods than it wants.
    fn obstacles(&self) -> Vec<Finding> {
        let Some(object) = self
            .state
            .get(self.key)
            .filter(|object| object.metadata.deletion_timestamp.is_none())
        else {
            return Vec::new();
        };
        let (ready, desired) = (i64::from(self.counts.ready_after), workloads::desired(&object));
        let reached = workloads::updated(&object).map_or(ready, |_| ready.min(self.ready_and_updated(&object)));
        let stuck = desired.map_or("stuck".to_owned(), |desired| format!("stuck at {reached} of {desired}"));
        let mut effects = Vec::new();
        if let Some(refusal) = &self.pods.refusal {
            let what = format!("{stuck}, pods are not admitted");
            effects.push(
                Finding::harm(self.key, "NotAdmitted", what)
                    .because(refusal)
                    .of_pods(Vec::new()),
            );
        }
        let mut waiting: BTreeMap<Obstacle, (Vec<&Pod>, String)> = BTreeMap::new();
        for pod in self.pods.after.iter().filter(|(_, pod)| workloads::is_running(pod)) {
            if let Some((obstacle, why)) = self.obstacle(pod) {
                waiting.entry(obstacle).or_insert((Vec::new(), why)).0.push(pod);
            }
        }
        for (obstacle, (pods, why)) in waiting {
            let count = count_pods(pods.len());
            let stuck = if effects.is_empty() {
                format!("{stuck}, ")
            } else {
                String::new()
            };
            let finding = match obstacle {
                Obstacle::NoNode => Finding::harm(self.key, "Unschedulable", format!("{stuck}no node for {count}")),
                Obstacle::NoStart => Finding::harm(self.key, "NotStarting", format!("{stuck}{count} cannot start")),
                Obstacle::Outside => Finding::note(self.key, "Waiting", format!("{count} waiting")),
            };
            let exists = |(key, pod): &&Pod| {
                self.run
                    .trace
                    .base
                    .get(key)
                    .is_some_and(|real| real.metadata.uid == pod.metadata.uid)
            };
            effects.push(finding.because(&why).of_pods(names(pods.into_iter().filter(exists))));
        }
        if effects.is_empty() && ready < desired.unwrap_or(i64::MAX).min(self.counts.ready_before.into()) {
            effects.extend(self.unexplained(stuck, desired.is_some()));
        }
        effects
    }

    /// Returns the pods with the latest template, less those that the plan has seen waiting.
    fn ready_and_updated(&self, workload: &Object) -> i64 {
        let waits = |pod: &&Pod| workloads::is_running(&pod.1) && self.obstacle(pod).is_some();
        let waiting: i64 = self.pods.after.iter().filter(waits).map(|_| 1).sum();
        (workloads::updated(workload).unwrap_or(0) - waiting).max(0)
    }

    fn obstacle(&self, (key, pod): &Pod) -> Option<(Obstacle, String)> {
        let is_bound = node_of(pod).is_some();
        let start = self.run.nodes.starting.get(key).filter(|why| !why.is_empty());
        if is_bound && start.is_none() {
            return None;
        }
        if let Some(provisioner) = self.awaited_provisioner(pod) {
            return Some((
                Obstacle::Outside,
                format!("the driver {provisioner} creates the volume"),
            ));
        }
        if let Some(why) = start {
            return Some((Obstacle::NoStart, why.clone()));
        }
        let (spec, status) = (pod.field_value("spec"), pod.field_value("status"));
        if !spec["schedulingGates"].items().is_empty() {
            return Some((Obstacle::Outside, "it has scheduling gates".to_owned()));
        }
        match conditions::find(&status, "PodScheduled").and_then(|condition| condition["message"].as_str()) {
            Some(message) => Some((Obstacle::NoNode, message.to_owned())),
            // The scheduler had not come to it.
            None if self.run.incomplete.is_some() => None,
            None => {
                let event = self
                    .run
                    .trace
                    .messages
                    .get(&(key.clone(), "FailedScheduling".to_owned()));
                let unknown = || format!("no plugin is active for the scheduler {}", spec["schedulerName"]);
                Some((Obstacle::NoNode, event.cloned().unwrap_or_else(unknown)))
            }
        }
    }

    /// Returns the CSI driver that has to create a volume of the pod.
    fn awaited_provisioner(&self, pod: &Object) -> Option<String> {
        storage::PodClaim::of(pod).into_iter().find_map(|claim| {
            let claim = self
                .state
                .get(&claim.key)
                .filter(|claim| claim.field_value("status")["phase"] != "Bound")?;
            let class = Key::new(
                storage::CLASSES,
                "",
                claim.field_value("spec")["storageClassName"].text(),
            );
            let provisioner = self.state.get(&class)?.field_value("provisioner").text().to_owned();
            self.state
                .get(&Key::new(storage::CSI_DRIVERS, "", &provisioner))
                .map(|_| provisioner)
        })
    }

    /// The workload has lost ready pods, and none waits in their place. One without a number of replicas may want fewer.
    fn unexplained(&self, stuck: String, has_replicas: bool) -> Option<Finding> {
        let is_away = |(_, pod): &&Pod| node_of(pod).is_some_and(|node| !is_node_ready(&node, self.state));
        let stranded = names(self.pods.after.iter().filter(is_away));
        let why = match stranded.len() {
            0 if !has_replicas => return None,
            0 => "its controller does not replace the pods that it has lost".to_owned(),
            count => format!("nothing replaces {} on a node that is not ready", count_pods(count)),
        };
        let finding = if self.run.incomplete.is_some() {
            Finding::note
        } else {
            Finding::harm
        };
        Some(finding(self.key, "Stuck", stuck).because(&why).of_pods(stranded))
    }
}

/// What a pod waits for.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    NoNode,
    NoStart,
    /// A program that is not simulated.
    Outside,
}
