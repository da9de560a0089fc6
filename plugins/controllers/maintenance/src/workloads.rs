//! Counts the pods of the workloads on a machine, so that a turn takes few of them away, and ends only when they are back.
use crate::status::Workload;
use sampan_sdk::{
    controller::{Key, Object, Query, Snapshot},
    views::{DaemonSetStatus, ReplicaSetSpec},
};
use std::collections::BTreeMap;
use workload::pods::is_ready;

/// The fields to read of each pod.
const POD: &[&str] = &["metadata", "status.phase", "status.conditions"];

/// Returns the controllers of some pods, with their numbers of ready pods. The pods of a Job may end at any time.
pub fn of_pods(pods: &[Object], snapshot: &dyn Snapshot) -> Vec<Workload> {
    let owned = pods.iter().filter_map(|pod| Some((pod.controller_ref()?, pod)));
    let by_uid = BTreeMap::from_iter(owned.map(|(owner, pod)| (owner.uid(), (owner, pod))));
    let lasting = by_uid.into_values().filter(|(owner, _)| owner.kind() != "Job");
    Vec::from_iter(lasting.map(|(owner, pod)| {
        let mut workload = Workload {
            kind: owner.kind().to_owned(),
            name: owner.name().to_owned(),
            namespace: pod.key.namespace.clone(),
            ready: 0,
            uid: owner.uid().to_owned(),
        };
        workload.ready = Count::of(&workload, snapshot).ready;
        workload
    }))
}

/// The pods of a workload now.
pub struct Count {
    ready: usize,
    /// Those for which no node is found.
    unschedulable: usize,
    /// Those that start or stop.
    changing: usize,
    /// How many it asks for, if its kind is known.
    desired: Option<usize>,
    /// How many were ready before the drain, unless it asks for fewer by now.
    target: usize,
}

impl Count {
    pub fn of(workload: &Workload, snapshot: &dyn Snapshot) -> Self {
        let mut pods = snapshot.list(&pods_of(workload));
        pods.retain(|pod| !pod.is_finished());

        let is_unschedulable = |pod: &&Object| pod.has_condition("PodScheduled", "False") && !is_ready(pod);
        let ready = pods.iter().filter(|pod| is_ready(pod)).count();
        let unschedulable = pods.iter().filter(is_unschedulable).count();
        let desired = desired(workload, snapshot);
        Count {
            ready,
            unschedulable,
            changing: pods.len() - ready - unschedulable,
            desired,
            target: workload.ready.min(desired.unwrap_or(usize::MAX)),
        }
    }

    /// Returns whether no pod is missing, whatever the cause.
    pub fn is_complete(&self) -> bool {
        self.changing + self.unschedulable == 0 && self.desired.is_none_or(|desired| self.ready >= desired)
    }

    pub fn is_restored(&self) -> bool {
        self.ready >= self.target
    }

    /// Returns whether waiting brings no more pods: they are back, or the missing ones wait for the node.
    pub fn is_settled(&self) -> bool {
        self.is_restored() || (self.unschedulable > 0 && self.changing == 0)
    }

    /// Returns whether one more pod can go, with a quarter away at most, as in a Deployment's rollout.
    pub fn has_spare(&self) -> bool {
        self.ready + self.target / 4 > self.target
    }

    pub fn describe(&self, workload: &Workload) -> String {
        let Workload {
            kind, namespace, name, ..
        } = workload;
        let wanted = self.desired.unwrap_or(self.target);
        format!("{kind} {namespace}/{name} has {} of {wanted} pods ready", self.ready)
    }
}

fn pods_of(workload: &Workload) -> Query {
    Query {
        owner: Some(workload.uid.clone()),
        ..Query::in_namespace("pods", &workload.namespace).only(POD)
    }
}

fn desired(workload: &Workload, snapshot: &dyn Snapshot) -> Option<usize> {
    let resource = match workload.kind.as_str() {
        "ReplicaSet" => "replicasets.apps",
        "ReplicationController" => "replicationcontrollers",
        "StatefulSet" => "statefulsets.apps",
        "DaemonSet" => "daemonsets.apps",
        _ => return None,
    };
    let Some(found) = snapshot.get(&Key::new(resource, &workload.namespace, &workload.name)) else {
        // It is deleted, or a custom kind has the name of a built-in one.
        return (snapshot.count(&pods_of(workload)) == 0).then_some(0);
    };

    let desired = match resource {
        "daemonsets.apps" => DaemonSetStatus::new(found.status()).desired_number_scheduled(),
        // The other kinds have the same field.
        _ => ReplicaSetSpec::new(found.spec()).replicas(),
    };
    Some(usize::try_from(desired).unwrap_or(0))
}
