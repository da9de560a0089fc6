//! Targets that may have no replicas.
//!
//! Each Service of such a target's pods gets an EndpointSlice without endpoints that names the autoscaler. Nodes hold the
//! Service's connections while it has no endpoints, and ask the servers for a first replica.
use crate::{status::Status, target::Target, text};
use sampan_sdk::{
    controller::{Object, Plan, Query, Snapshot},
    serde_json::json,
    time,
};
use std::collections::BTreeSet;

pub const SLICES: &str = "endpointslices.discovery.k8s.io";

const SCALED_TO_ZERO: &str = "ScaledToZero";

const SERVICE_NAME: &str = "kubernetes.io/service-name";

/// The annotation of a slice with the name of its autoscaler.
const WAKES: &str = "sampan.dev/wakes";

/// Time after a change of the replicas in which the last one stays although it is not ready.
const WAKING_MS: u64 = 60_000;

fn allows_zero(autoscaler: &Object) -> bool {
    autoscaler.spec()["minReplicas"] == 0
}

/// Creates and deletes the autoscaler's slices.
pub fn mark_services(autoscaler: &Object, target: Option<&Target<'_>>, snapshot: &dyn Snapshot, plan: &mut Plan) {
    let target = target.filter(|_| allows_zero(autoscaler));
    let mut missing = target
        .map(|target| services(&target.object, snapshot))
        .unwrap_or_default();
    for slice in snapshot.list(&Query::owned(SLICES, autoscaler)) {
        if !missing.remove(text(&slice.json["metadata"]["labels"][SERVICE_NAME])) {
            plan.delete(&slice);
        }
    }
    let namespace = &autoscaler.key.namespace;
    for service in missing {
        let labels = json!({SERVICE_NAME: service, "endpointslice.kubernetes.io/managed-by": "autoscaler.sampan.dev"});
        let metadata = json!({"generateName": format!("{service}-wake-"), "namespace": namespace, "labels": labels,
            "annotations": {WAKES: autoscaler.name()}, "ownerReferences": [autoscaler.controller_owner_ref()]});
        let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata,
            "addressType": "IPv4"});
        plan.create(SLICES, namespace, slice);
    }
}

/// Returns the names of the Services with an address that select a workload's pods.
fn services(workload: &Object, snapshot: &dyn Snapshot) -> BTreeSet<String> {
    let labels = &workload.spec()["template"]["metadata"]["labels"];
    let selects = |service: &&Object| {
        let selector = service.spec()["selector"]
            .as_object()
            .filter(|selector| !selector.is_empty());
        !matches!(text(&service.spec()["clusterIP"]), "" | "None")
            && selector.is_some_and(|selector| selector.iter().all(|(name, value)| labels[name] == *value))
    };
    let query = Query::in_namespace("services", &workload.key.namespace);
    let all = snapshot.list(&query.only(&["spec.selector", "spec.clusterIP"]));
    all.iter()
        .filter(selects)
        .map(|service| service.name().to_owned())
        .collect()
}

/// Returns whether a connection may still wait for the target's first pod.
pub fn is_waking(autoscaler: &Object, target: &Target<'_>, at_ms: u64) -> bool {
    let scaled_ms = time::parse(text(&autoscaler.status()["lastScaleTime"]));
    allows_zero(autoscaler)
        && target.replicas > 0
        && scaled_ms.is_some_and(|scaled_ms| at_ms.abs_diff(scaled_ms) < WAKING_MS)
        && !target.pods().iter().any(|pod| pod.has_condition("Ready", "True"))
}

/// Records whether the target is scaled to zero.
pub fn record(autoscaler: &Object, replicas: i64, status: &mut Status<'_>) {
    if !allows_zero(autoscaler) {
        status.remove(SCALED_TO_ZERO);
    } else if replicas == 0 {
        let message = "a connection to a Service of the pods starts the first one";
        status.set(SCALED_TO_ZERO, true, "ScaledToZero", message);
        // This keeps the first replica after a scale-up from zero for a whole stabilization window.
        status.history.forget_recommendation();
    } else {
        status.set(SCALED_TO_ZERO, false, "NotScaledToZero", "the target has replicas");
    }
}
