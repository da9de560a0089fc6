//! The EndpointSlices by which Services wake targets without replicas.
//!
//! Each Service of such a target's pods gets a slice without endpoints that names the autoscaler. Nodes hold the Service's
//! connections while it has no endpoints, and ask the servers for a first replica.
//!
//! The kernel matches selectors with the labels of objects, and a target at zero has no pods. So its autoscaler owns a
//! ControllerRevision with the labels of the pod template. A change of that revision triggers the Services that select it,
//! and Services and targets find their autoscalers by its labels, without a list of the namespace.
use crate::{AUTOSCALERS, target::Target, zero};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Plan, Predicate, Query, Snapshot},
    pod_model::well_known::{SERVICE_NAME, SLICE_MANAGED_BY as MANAGED_BY, WAKES},
    serde_json::json,
    views::{ReplicaSetSpec, ServiceSpec},
};
use std::collections::{BTreeMap, BTreeSet};

pub const SERVICES: &str = "services";
pub const SLICES: &str = "endpointslices.discovery.k8s.io";
pub const REVISIONS: &str = "controllerrevisions.apps";

/// The label of a revision with the name of its autoscaler's target.
const TARGET: &str = "sampan.dev/scale-target";

/// The parts of generated names that follow the name of the Service, and that of the autoscaler.
const SLICE_INFIX: &str = "-wake-";
const REVISION_INFIX: &str = "-labels-";

/// The servers cut a `generateName` to this length.
const MAX_PREFIX: usize = 58;

const MAX_LABEL_VALUE: usize = 63;

/// Returns the filters that leave out the slices and revisions of other controllers.
pub fn predicates() -> Vec<Predicate> {
    vec![
        Predicate::labels(SLICES, "endpointslice.kubernetes.io/managed-by=autoscaler.sampan.dev"),
        Predicate::labels(REVISIONS, TARGET),
    ]
}

/// Creates, updates or deletes the revision of an autoscaler.
pub fn publish_labels(autoscaler: &Object, target: Option<&Target<'_>>, snapshot: &dyn Snapshot, plan: &mut Plan) {
    let namespace = &autoscaler.key.namespace;
    let mut revisions = snapshot.list(&Query::owned(REVISIONS, autoscaler));
    let target = target.filter(|_| zero::allows_zero(autoscaler));
    let kept = target.and_then(|_| revisions.pop());
    revisions.iter().for_each(|revision| plan.delete(revision));
    if kept.is_none() {
        // No revision triggers the Services of these slices.
        for slice in snapshot.list(&Query::owned(SLICES, autoscaler)) {
            requeue_service(&slice, plan);
        }
    }

    let Some(target) = target else { return };
    let mut labels = pod_labels(target).clone();
    labels[TARGET] = label_value(target.object.name()).into();
    if let Some(revision) = kept {
        for name in revision.labels().keys() {
            // `null` removes a label that the template no longer has.
            labels[name] = labels[name].take();
        }
        plan.patch(&revision, json!({"metadata": {"labels": labels}}));
    } else {
        let metadata = json!({"generateName": format!("{}{REVISION_INFIX}", autoscaler.name()), "namespace": namespace,
            "labels": labels, "ownerReferences": [autoscaler.controller_owner_ref()]});
        let revision = json!({"apiVersion": "apps/v1", "kind": "ControllerRevision", "metadata": metadata,
            "data": {"autoscaler": autoscaler.name()}, "revision": 0});
        plan.create(REVISIONS, namespace, revision);
    }
}

/// Creates and deletes the slices of a Service.
pub fn reconcile_service(key: &Key, snapshot: &dyn Snapshot, plan: &mut Plan) {
    let namespace = &key.namespace;
    let labels = json!({SERVICE_NAME: key.name, MANAGED_BY: "autoscaler.sampan.dev"});
    let slices = snapshot.list(&Query::in_namespace(SLICES, namespace).matching_labels(&labels));
    let service = snapshot.get(key);
    let mut missing = service.map_or_else(BTreeMap::new, |service| woken_by(&service, &slices, snapshot));
    for slice in &slices {
        if slice.controller().and_then(|uid| missing.remove(uid)).is_none() {
            plan.delete(slice);
        }
    }
    for autoscaler in missing.values() {
        let metadata = json!({"generateName": format!("{}{SLICE_INFIX}", key.name), "namespace": namespace, "labels": labels,
            "annotations": {WAKES: autoscaler.name()}, "ownerReferences": [autoscaler.controller_owner_ref()]});
        let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata,
            "addressType": "IPv4"});
        plan.create(SLICES, namespace, slice);
    }
}

/// Returns the autoscalers that a Service wakes, by their uids.
fn woken_by(service: &Object, slices: &[Object], snapshot: &dyn Snapshot) -> BTreeMap<String, Object> {
    let spec = ServiceSpec::new(service.spec());
    let selector = spec.selector().json();
    let has_address = !matches!(spec.cluster_ip(), "" | "None");
    let Some(required) = selector.as_object().filter(|labels| has_address && !labels.is_empty()) else {
        return BTreeMap::new();
    };

    let is_woken = |autoscaler: &Object| {
        let is_selected = |target: Target<'_>| required.iter().all(|(name, value)| pod_labels(&target)[name] == *value);
        zero::allows_zero(autoscaler)
            && !autoscaler.is_deleting()
            && Target::of(autoscaler, snapshot).is_ok_and(is_selected)
    };

    let revisions = revisions(&service.key.namespace, selector, snapshot);
    // A slice stays while its autoscaler's revision is missing.
    let candidates: BTreeSet<Key> = revisions.iter().chain(slices).filter_map(autoscaler_of).collect();
    let autoscalers = candidates.iter().filter_map(|key| snapshot.get(key)).filter(is_woken);
    autoscalers
        .map(|autoscaler| (autoscaler.uid().to_owned(), autoscaler))
        .collect()
}

/// Requeues the Service of a changed slice.
pub fn slice_changed(key: &Key, snapshot: &dyn Snapshot, plan: &mut Plan) {
    if let Some(slice) = snapshot.get(key) {
        requeue_service(&slice, plan);
    }
    requeue_by_name(key, SLICE_INFIX, SERVICES, snapshot, plan);
}

/// Requeues the autoscaler of a changed revision.
pub fn revision_changed(key: &Key, snapshot: &dyn Snapshot, plan: &mut Plan) {
    // A StatefulSet would adopt an orphan into its history.
    if let Some(orphan) = snapshot.get(key).filter(|revision| revision.owners().is_empty()) {
        plan.delete(&orphan);
    }
    requeue_by_name(key, REVISION_INFIX, AUTOSCALERS, snapshot, plan);
}

/// Requeues the autoscalers of a changed workload that are scaled to zero. The others see the change with their next sample.
pub fn workload_changed(key: &Key, snapshot: &dyn Snapshot, plan: &mut Plan) {
    let revisions = revisions(&key.namespace, &json!({TARGET: label_value(&key.name)}), snapshot);
    for key in revisions.iter().filter_map(autoscaler_of) {
        if snapshot
            .get(&key)
            .is_some_and(|autoscaler| zero::is_scaled_to_zero(&autoscaler))
        {
            plan.requeue_after(&key, 0);
        }
    }
}

/// Requeues the object that a slice or revision is named after, since a deleted one has only its name left.
fn requeue_by_name(key: &Key, infix: &str, resource: &str, snapshot: &dyn Snapshot, plan: &mut Plan) {
    if let Some((name, _)) = key.name.rsplit_once(infix) {
        plan.requeue_after(&Key::new(resource, &key.namespace, name), 0);
    } else if let Some(prefix) = key.name.get(..MAX_PREFIX)
        && snapshot.get(key).is_none()
    {
        for object in snapshot.list(&Query::in_namespace(resource, &key.namespace).only(&["kind"])) {
            if format!("{}{infix}", object.name()).starts_with(prefix) {
                plan.requeue_after(&object.key, 0);
            }
        }
    }
}

fn revisions(namespace: &str, labels: &Value, snapshot: &dyn Snapshot) -> Vec<Object> {
    let query = Query::in_namespace(REVISIONS, namespace).matching_labels(labels);
    snapshot.list(&query.only(&["metadata.ownerReferences"]))
}

fn pod_labels<'a>(target: &'a Target<'_>) -> &'a Value {
    let template = ReplicaSetSpec::new(target.object.spec()).template();
    template.metadata().labels().json()
}

/// Returns as much of a name as a label can hold.
fn label_value(name: &str) -> &str {
    name.get(..MAX_LABEL_VALUE).unwrap_or(name).trim_end_matches(['-', '.'])
}

fn requeue_service(slice: &Object, plan: &mut Plan) {
    if let Some(name) = slice.metadata().labels().get(SERVICE_NAME) {
        plan.requeue_after(&Key::new(SERVICES, &slice.key.namespace, name), 0);
    }
}

fn autoscaler_of(object: &Object) -> Option<Key> {
    let mut owners = object.metadata().owner_references().iter();
    let owner = owners.find(|owner| owner.kind() == "HorizontalPodAutoscaler")?;
    Some(Key::new(AUTOSCALERS, &object.key.namespace, owner.name()))
}

#[cfg(test)]
mod tests;
