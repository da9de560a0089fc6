//! The fields of a pod that an update may not change.
use crate::{Causes, Document, FieldValue};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

pub fn check(stored: &Document, next: &Document, causes: &mut Causes) {
    let (before, after) = (&stored["spec"], &next["spec"]);
    pod(before, after, causes);
    // The Kubernetes API records managers. Clients of gRPC could always change a pod without a node.
    if !is_bound(before) && !stored.metadata.managed_fields.is_empty() {
        unbound_pod(before, after, causes);
    }
}

/// Checks an update of a pod. Once it is bound, only images, the deadline and additional tolerations may change.
fn pod(stored: &Value, next: &Value, causes: &mut Causes) {
    if stored["nodeName"] != next["nodeName"] {
        return causes.immutable("spec.nodeName", ": it is only set by a binding");
    }
    for field in ["priority", "priorityClassName", "preemptionPolicy"] {
        if stored[field] != next[field] {
            causes.immutable(
                format_args!("spec.{field}"),
                ": it is set from the PriorityClass when the pod is created",
            );
        }
    }
    if stored["runtimeClassName"] != next["runtimeClassName"] {
        return causes.immutable("spec.runtimeClassName", ": delete the pod and create it again");
    }
    if stored["runtimeClassName"].is_string() && stored["overhead"] != next["overhead"] {
        return causes.immutable(
            "spec.overhead",
            ": it is set from the RuntimeClass when the pod is created",
        );
    }
    let were = stored["schedulingGates"].items();
    if next["schedulingGates"].items().iter().any(|gate| !were.contains(gate)) {
        causes.immutable("spec.schedulingGates", ": only deletion is allowed");
    }
    if is_bound(stored) {
        fixed_fields(stored, next, causes);
    }
}

/// Kubernetes fixes the spec when a pod is created. Only a pod with scheduling gates may narrow its choice of nodes.
pub fn check_strictly(stored: &Document, next: &Document, causes: &mut Causes) {
    let (before, mut after) = (&stored["spec"], next["spec"].clone());
    let deadline = |spec: &Value| spec["activeDeadlineSeconds"].as_i64().unwrap_or(i64::MAX);
    let is_later = deadline(&after) > deadline(before);
    causes.add_if(is_later, "spec.activeDeadlineSeconds", "can only become less");
    if is_bound(before) || !after.is_object() {
        return;
    }
    if !before["schedulingGates"].items().is_empty() {
        let mut selected = before["nodeSelector"].entries();
        if selected.all(|(key, value)| after["nodeSelector"][key] == *value) {
            after["nodeSelector"] = before["nodeSelector"].clone();
        }
        let [had, has] = [before, &after].map(|spec| &spec["affinity"]);
        if is_narrower(had, has)
            && ["podAffinity", "podAntiAffinity"]
                .iter()
                .all(|name| had[name] == has[name])
        {
            after["affinity"] = had.clone();
        }
    }
    fixed_fields(before, &after, causes);
}

/// Returns true if the terms of a required node affinity only get further requirements.
fn is_narrower(stored: &Value, next: &Value) -> bool {
    let [had, has] = [stored, next].map(|affinity| {
        affinity["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"].items()
    });
    let is_kept = |(old, new): (&Value, &Value)| {
        let keeps = |list: &&str| new[list].items().starts_with(old[list].items());
        let has_any = |term: &Value| term.entries().next().is_some();
        ["matchExpressions", "matchFields"].iter().all(keeps) && has_any(old) == has_any(new)
    };
    had.is_empty() || (had.len() == has.len() && had.iter().zip(has).all(is_kept))
}

fn fixed_fields(stored: &Value, next: &Value, causes: &mut Causes) {
    let tolerations = |spec: &Value| {
        let mut list = spec["tolerations"].items().to_vec();
        for toleration in list.iter_mut().filter_map(Value::as_object_mut) {
            toleration.retain(|name, value| name != "tolerationSeconds" && *value != "");
        }
        list
    };
    let now = tolerations(next);
    if tolerations(stored).iter().any(|toleration| !now.contains(toleration)) {
        causes.immutable(
            "spec.tolerations",
            ": tolerations can only be added, and only their tolerationSeconds can change",
        );
    }
    let (stored, next) = (comparable(stored), comparable(next));
    let names = stored.keys().chain(next.keys()).collect::<BTreeSet<_>>();
    for name in names {
        if stored.get(name).unwrap_or(&Value::Null) != next.get(name).unwrap_or(&Value::Null) {
            causes.immutable(
                format_args!("spec.{name}"),
                ": only images, activeDeadlineSeconds and additional tolerations of a pod can change, and \
                 resources through the subresource resize",
            );
        }
    }
}

fn is_bound(spec: &Value) -> bool {
    !spec["nodeName"].text().is_empty()
}

/// Checks an update of a pod without a node, which may change all but its resources and those of its containers.
fn unbound_pod(stored: &Value, next: &Value, causes: &mut Causes) {
    if stored["resources"] != next["resources"] {
        causes.immutable("spec.resources", ": use the subresource resize");
    }
    for list in ["containers", "initContainers"] {
        let [before, after] = [stored, next].map(|spec| spec[list].items().iter());
        for (at, (old, new)) in before.zip(after).enumerate() {
            if old["name"] == new["name"] && old["resources"] != new["resources"] {
                causes.immutable(
                    format_args!("spec.{list}[{at}].resources"),
                    ": use the subresource resize",
                );
            }
        }
    }
}

/// Returns the spec without the fields that may change.
fn comparable(spec: &Value) -> Map<String, Value> {
    let mut spec = spec.as_object().cloned().unwrap_or_default();
    spec.remove("tolerations");
    spec.remove("ephemeralContainers");
    spec.remove("activeDeadlineSeconds");
    for name in ["priority", "priorityClassName", "preemptionPolicy", "schedulingGates"] {
        spec.remove(name);
    }
    for list in ["containers", "initContainers"] {
        for container in spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            if let Some(container) = container.as_object_mut() {
                container.remove("image");
            }
        }
    }
    spec
}
