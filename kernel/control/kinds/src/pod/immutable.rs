//! The fields of a pod that an update may not change.
use crate::{Causes, Document, FieldValue};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// Checks an update of a pod. Its spec is fixed from its creation on, since policies and webhooks that see only that creation
/// rely on it. Only images, the deadline, further tolerations and, behind a scheduling gate, the choice of nodes may change.
pub fn check(stored: &Document, next: &Document, causes: &mut Causes) {
    let (stored, next) = (&stored["spec"], &next["spec"]);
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

    let deadline = |spec: &Value| spec["activeDeadlineSeconds"].as_i64().unwrap_or(i64::MAX);
    let is_later = deadline(next) > deadline(stored);
    causes.add_if(is_later, "spec.activeDeadlineSeconds", "can only become less");

    check_tolerations(stored, next, causes);

    let may_narrow = if were.is_empty() {
        Vec::new()
    } else {
        narrowed_fields(stored, next)
    };
    let (stored, next) = (comparable(stored), comparable(next));
    let names = stored.keys().chain(next.keys()).collect::<BTreeSet<_>>();
    for name in names.into_iter().filter(|name| !may_narrow.contains(&name.as_str())) {
        if stored.get(name).unwrap_or(&Value::Null) != next.get(name).unwrap_or(&Value::Null) {
            causes.immutable(
                format_args!("spec.{name}"),
                ": only images, activeDeadlineSeconds and additional tolerations of a pod can change, and \
                 resources through the subresource resize",
            );
        }
    }
}

/// Returns the fields that choose nodes, and in which `next` allows no node that `stored` excludes.
fn narrowed_fields(stored: &Value, next: &Value) -> Vec<&'static str> {
    let mut selected = stored["nodeSelector"].entries();
    let keeps_selector = selected.all(|(key, value)| next["nodeSelector"][key] == *value);

    let (had, has) = (&stored["affinity"], &next["affinity"]);
    let of_pods = ["podAffinity", "podAntiAffinity"];
    let keeps_affinity = is_narrower(had, has) && of_pods.iter().all(|name| had[name] == has[name]);

    let fields = [
        keeps_selector.then_some("nodeSelector"),
        keeps_affinity.then_some("affinity"),
    ];
    fields.into_iter().flatten().collect()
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

fn check_tolerations(stored: &Value, next: &Value, causes: &mut Causes) {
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
