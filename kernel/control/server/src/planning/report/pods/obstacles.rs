//! Says why a workload does not get the pods that it wants.
use super::{Pod, Workload, names, withdrawn::Cause};
use crate::planning::{
    nodes::is_node_ready,
    report::finding::{Finding, count_pods},
    workloads,
};
use sampan_api::{
    Key, Object,
    json::FieldValue,
    pod_model::conditions,
    storage,
    views::{PersistentVolumeClaimSpec, PersistentVolumeClaimStatus, PodCondition, PodSpec, StorageClass},
};
use sampan_state::node_of;
use std::collections::BTreeMap;

impl Workload<'_> {
    /// Returns why the workload ends with fewer pods than it wants.
    pub(super) fn obstacles(&self) -> Vec<Finding> {
        let Some(object) = self
            .state
            .get(self.key)
            .filter(|object| object.metadata.deletion_timestamp.is_none())
        else {
            return Vec::new();
        };

        let ready = i64::from(self.counts.ready_after);
        let desired = workloads::desired(&object);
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
                Obstacle::Paused => Finding::harm(self.key, "Paused", format!("{stuck}{count} paused")),
                Obstacle::NoNode => Finding::harm(self.key, "Unschedulable", format!("{stuck}no node for {count}")),
                Obstacle::NoStart => Finding::harm(self.key, "NotStarting", format!("{stuck}{count} cannot start")),
                Obstacle::Outside => Finding::note(self.key, "Waiting", format!("{count} waiting")),
            };
            let exists = |(key, pod): &&Pod| self.run.trace.real(key, pod).is_some();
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

    pub(super) fn is_stuck(&self, pod: &Pod) -> bool {
        self.obstacle(pod)
            .is_some_and(|(obstacle, _)| obstacle != Obstacle::Outside)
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

        let spec = pod.field_value("spec");
        let status = pod.field_value("status");
        if !PodSpec::new(&spec).scheduling_gates().is_empty() {
            return Some((Obstacle::Outside, "it has scheduling gates".to_owned()));
        }
        match conditions::find(&status, "PodScheduled").and_then(|condition| condition[PodCondition::MESSAGE].as_str())
        {
            Some(message) => Some(match self.withdrawn.explain(pod, message, self.state) {
                Cause::Paused(why) => (Obstacle::Paused, why),
                Cause::NoNode(why) => (Obstacle::NoNode, why),
            }),
            // The scheduler had not come to it.
            None if self.run.incomplete.is_some() => None,
            None => {
                let event = self
                    .run
                    .trace
                    .messages
                    .get(&(key.clone(), "FailedScheduling".to_owned()));
                let unknown = || {
                    format!(
                        "no plugin is active for the scheduler {}",
                        spec[PodSpec::SCHEDULER_NAME]
                    )
                };
                Some((Obstacle::NoNode, event.cloned().unwrap_or_else(unknown)))
            }
        }
    }

    /// Returns the CSI driver that has to create a volume of the pod.
    fn awaited_provisioner(&self, pod: &Object) -> Option<String> {
        storage::PodClaim::of(pod).into_iter().find_map(|claim| {
            let claim = self.state.get(&claim.key)?;
            if PersistentVolumeClaimStatus::new(&claim.field_value("status")).phase() == "Bound" {
                return None;
            }

            let spec = claim.field_value("spec");
            let class = PersistentVolumeClaimSpec::new(&spec).storage_class_name()?;
            let class = self.state.get(&Key::new(storage::CLASSES, "", class))?;
            let provisioner = class.field_value(StorageClass::PROVISIONER.name).text().to_owned();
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
    /// The return of the node with its volume.
    Paused,
    NoNode,
    NoStart,
    /// A program that is not simulated.
    Outside,
}
