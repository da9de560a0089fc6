//! Divides the node's resources among its pods. A pod's [`Desired`] has the size that it was granted, so that size is in its
//! record and holds for containers that restart. A larger one waits here for room.
use crate::{
    agent::pod_entry::PodEntry,
    pod::{
        priority::{priority, qos_class},
        resource_config::ResourceConfig,
    },
    reconcile::{Deletion, Desired, Millis},
};
use k8s_openapi::api::core::v1::{PodSpec, PodStatus};
use sampan_api::{json::FieldValue, pod_model::qos::QosClass, quantity};
use serde_json::Value;
use std::{cmp::Reverse, collections::HashMap};

#[derive(Debug, thiserror::Error)]
#[error("Node didn't have enough resource: {resource}, requested: {requested}, used: {used}, capacity: {capacity}")]
pub struct Insufficient {
    pub resource: String,
    requested: u64,
    used: u64,
    capacity: u64,
}

/// Returns whether a pod's requests count, as they do for the scheduler.
pub fn holds_room(entry: &PodEntry) -> bool {
    entry.desired.deletion != Deletion::Gone && entry.actual.terminal.is_none() && !entry.actual.forgotten
}

pub fn request(pod: &Desired, resource: &str) -> u64 {
    match &pod.pod.spec {
        Some(spec) if resource != "pods" => quantity::pod_request(spec, resource),
        _ => 1,
    }
}

/// Returns a resource of which a pod wants more than it has, and than the other pods leave.
pub fn insufficient(wanted: &Desired, allocatable: &Value, pods: &HashMap<String, PodEntry>) -> Option<Insufficient> {
    allocatable.entries().find_map(|(resource, capacity)| {
        let granted = pods.get(&wanted.uid).map_or(0, |own| request(&own.desired, resource));
        let requested = Some(request(wanted, resource)).filter(|requested| *requested > granted)?;
        let others = pods
            .values()
            .filter(|other| holds_room(other) && other.desired.uid != wanted.uid);
        let used = others
            .map(|other| request(&other.desired, resource))
            .fold(0, u64::saturating_add);
        let capacity = quantity::amount(resource, capacity.as_str()?).unsigned_abs();
        (requested > capacity.saturating_sub(used)).then(|| Insufficient {
            resource: resource.clone(),
            requested,
            used,
            capacity,
        })
    })
}

/// Returns a pod with the size in its status. Without a record, nothing else tells what it was granted.
pub fn last_granted(wanted: &Desired, status: &PodStatus) -> Desired {
    let mut pod = (*wanted.pod).clone();
    let spec = pod.spec.get_or_insert_default();
    if let Some((own, shown)) = spec.resources.as_mut().zip(status.resources.as_ref()) {
        let named = std::mem::replace(own, shown.clone()).limits.unwrap_or_default();
        // The status also has the limits that follow from those of the containers.
        if let Some(limits) = &mut own.limits {
            limits.retain(|name, _| named.contains_key(name));
        }
    } else {
        spec.resources = None;
    }
    for container in spec
        .containers
        .iter_mut()
        .chain(spec.init_containers.iter_mut().flatten())
    {
        let mut all = status
            .container_statuses
            .iter()
            .chain(&status.init_container_statuses)
            .flatten();
        if let Some(shown) = all.find(|shown| shown.name == container.name && shown.resources.is_some()) {
            container.resources.clone_from(&shown.resources);
        }
    }
    Desired::compact(pod)
}

/// The resizes that the node has not granted.
#[derive(Default)]
pub struct PendingResizes {
    /// The pods with their new sizes, by uid.
    wanted: HashMap<String, Desired>,
    /// True if a resize may fit that did not at the last attempt.
    pub may_fit: bool,
}

impl PendingResizes {
    /// Gives an entry the new version of its pod, but for a size that needs more room or that a policy forbids. Returns
    /// the cause if it is newly forbidden.
    pub fn update(&mut self, entry: &mut PodEntry, next: Desired, config: &ResourceConfig) -> Option<String> {
        let forbidden = config.infeasible_resize(&entry.desired.pod, &next.pod);
        let was_forbidden = std::mem::replace(&mut entry.actual.is_infeasible, forbidden.is_some());
        let changes = ["cpu", "memory"].map(|name| request(&next, name).cmp(&request(&entry.desired, name)));
        self.may_fit |= changes.iter().any(|change| change.is_ne());
        if forbidden.is_some() || changes.iter().any(|change| change.is_gt()) {
            let mut pod = (*next.pod).clone();
            if let Some((spec, granted)) = pod.spec.as_mut().zip(entry.desired.pod.spec.as_ref()) {
                copy_sizes(granted, spec);
            }
            entry.desired = Desired::compact(pod);
            self.wanted.insert(next.uid.clone(), next);
        } else {
            self.remove(entry);
            entry.desired = next;
        }
        if forbidden.is_some() {
            self.remove(entry);
            entry.actual.deferral.clone_from(&forbidden);
        }
        forbidden.filter(|_| !was_forbidden)
    }

    pub fn remove(&mut self, entry: &mut PodEntry) {
        self.wanted.remove(&entry.desired.uid);
        entry.actual.deferral = None;
    }

    /// Grants the resizes that fit, in the kubelet's order: by priority, then guaranteed pods, then the longest wait. Returns the
    /// uids of all that were pending, with the cause for those that are newly deferred.
    pub fn grant(
        &mut self,
        allocatable: &Value,
        pods: &mut HashMap<String, PodEntry>,
    ) -> Vec<(String, Option<String>)> {
        if !std::mem::take(&mut self.may_fit) {
            return Vec::new();
        }

        let mut uids = Vec::from_iter(self.wanted.keys().cloned());
        uids.sort_by_cached_key(|uid| {
            let PodEntry { desired, actual, .. } = pods.get(uid)?;
            let is_guaranteed = qos_class(&desired.pod) == QosClass::Guaranteed;
            Some((
                Reverse((priority(&desired.pod), is_guaranteed)),
                actual.pending_since().unwrap_or(Millis::MAX),
            ))
        });
        // A resize may free one resource as it takes another, so each begins the search anew.
        while let Some(uid) = uids.iter().find(|uid| {
            self.wanted
                .get(*uid)
                .is_some_and(|pod| insufficient(pod, allocatable, pods).is_none())
        }) {
            if let Some((granted, entry)) = self.wanted.remove(uid).zip(pods.get_mut(uid)) {
                (entry.desired, entry.actual.deferral) = (granted, None);
            }
        }
        let mut defer = |uid: &String| {
            let cause = insufficient(self.wanted.get(uid)?, allocatable, pods)?.to_string();
            pods.get_mut(uid)?
                .actual
                .deferral
                .replace(cause.clone())
                .is_none()
                .then_some(cause)
        };
        uids.iter().map(|uid| (uid.clone(), defer(uid))).collect()
    }
}

fn copy_sizes(from: &PodSpec, to: &mut PodSpec) {
    to.resources.clone_from(&from.resources);
    let containers = to.containers.iter_mut().chain(to.init_containers.iter_mut().flatten());
    for (container, (_, source)) in containers.zip(quantity::containers(from)) {
        container.resources.clone_from(&source.resources);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reconcile::{Actual, status};
    use serde_json::json;

    fn pod(uid: &str, cpu: &str) -> Desired {
        let list = if uid == "guaranteed" { "limits" } else { "requests" };
        let container = json!({"name": "c", "resources": {list: {"cpu": cpu, "memory": "1"}}});
        let spec = json!({"containers": [container], "priority": i32::from(uid == "important")});
        Desired::compact(serde_json::from_value(json!({"metadata": {"uid": uid}, "spec": spec})).unwrap())
    }

    #[test]
    fn the_static_policy_forbids_a_resize_until_it_is_taken_back() {
        let (mut config, first) = (ResourceConfig::default(), pod("guaranteed", "2"));
        config.policies.cpu = sampan_devices::topology::CpuPolicy::Static;
        let mut entry = PodEntry::new(first.clone(), Actual::new(&first, 0), None);
        for (cpu, is_infeasible) in [("1", true), ("2", false)] {
            PendingResizes::default().update(&mut entry, pod("guaranteed", cpu), &config);
            let shown = json!(status(&entry.desired, &mut entry.actual, &[], 0)).to_string();
            assert_eq!(
                (shown.contains("Infeasible"), request(&entry.desired, "cpu")),
                (is_infeasible, 2000)
            );
        }
    }

    #[test]
    fn resizes_are_granted_by_priority_class_and_wait() {
        let uids = ["large", "early", "late", "guaranteed", "important"];
        let entry = |pod: Desired| PodEntry::new(pod.clone(), Actual::new(&pod, 0), None);
        let mut pods = HashMap::from(uids.map(|uid| (uid.to_owned(), entry(pod(uid, "1")))));
        let (mut pending, mut now) = (PendingResizes::default(), 0);
        // Returns the pods that are large afterwards.
        let mut resize = |uid: &str, cpu: &str| {
            pending.update(pods.get_mut(uid).unwrap(), pod(uid, cpu), &ResourceConfig::default());
            pending.grant(&json!({"cpu": "9"}), &mut pods);
            let entry = pods.get_mut(uid).unwrap();
            now += 1;
            status(&entry.desired, &mut entry.actual, &[], now);
            Vec::from_iter(
                uids.into_iter()
                    .filter(|uid| request(&pods[*uid].desired, "cpu") == 5000),
            )
        };
        for uid in uids {
            assert_eq!(resize(uid, "5"), ["large"]);
        }
        for pair in ["large", "important", "guaranteed", "early", "late"].windows(2) {
            assert_eq!(resize(pair[0], "1"), [pair[1]]);
        }
    }
}
