//! The fields of a pod that an update may not change.
use super::{
    lists::{DECLARED, items_mut},
    scheduling::PRIORITY_FIELDS,
};
use crate::{Causes, Document, FieldValue};
use sampan_api::views::{Container, NodeAffinity, NodeSelectorTerm, Pod, PodSpec, Toleration};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// The fields that may change in some way, and have rules of their own.
const CHANGING_FIELDS: [&str; 4] = [
    PodSpec::ACTIVE_DEADLINE_SECONDS.name,
    PodSpec::EPHEMERAL_CONTAINERS.name,
    PodSpec::SCHEDULING_GATES.name,
    PodSpec::TOLERATIONS.name,
];

/// Checks an update of a pod. Its spec is fixed from its creation on, since policies and webhooks that see only that creation
/// rely on it. Only images, the deadline, further tolerations and, behind a scheduling gate, the choice of nodes may change.
pub fn check(stored: &Document, next: &Document, causes: &mut Causes) {
    let stored = stored.get(Pod::SPEC);
    let next = next.get(Pod::SPEC);
    let is_changed = |field: &str| stored.json()[field] != next.json()[field];

    if is_changed(PodSpec::NODE_NAME.name) {
        return causes.immutable("spec.nodeName", ": it is only set by a binding");
    }

    for field in PRIORITY_FIELDS.into_iter().filter(|field| is_changed(field)) {
        let why = ": it is set from the PriorityClass when the pod is created";
        causes.immutable(format_args!("spec.{field}"), why);
    }

    if is_changed(PodSpec::RUNTIME_CLASS_NAME.name) {
        return causes.immutable("spec.runtimeClassName", ": delete the pod and create it again");
    }
    if stored.runtime_class_name().is_some() && is_changed(PodSpec::OVERHEAD.name) {
        let why = ": it is set from the RuntimeClass when the pod is created";
        return causes.immutable("spec.overhead", why);
    }

    let gates = stored.scheduling_gates().as_slice();
    if next.scheduling_gates().iter().any(|gate| !gates.contains(gate.json())) {
        causes.immutable("spec.schedulingGates", ": only deletion is allowed");
    }

    let deadline = |spec: PodSpec<'_>| spec.active_deadline_seconds().unwrap_or(i64::MAX);
    let is_later = deadline(next) > deadline(stored);
    causes.add_if(is_later, "spec.activeDeadlineSeconds", "can only become less");

    check_tolerations(stored, next, causes);
    check_other_fields(stored, next, causes);
}

fn check_other_fields(stored: PodSpec<'_>, next: PodSpec<'_>, causes: &mut Causes) {
    let may_narrow = if stored.scheduling_gates().is_empty() {
        Vec::new()
    } else {
        narrowed_fields(stored, next)
    };

    let stored = comparable(stored);
    let next = comparable(next);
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
fn narrowed_fields(stored: PodSpec<'_>, next: PodSpec<'_>) -> Vec<&'static str> {
    let mut selected = stored.node_selector().json().entries();
    let keeps_selector = selected.all(|(key, value)| next.node_selector().json()[key] == *value);

    let had = stored.affinity();
    let has = next.affinity();
    let keeps_affinity = is_narrower(had.node_affinity(), has.node_affinity())
        && had.pod_affinity() == has.pod_affinity()
        && had.pod_anti_affinity() == has.pod_anti_affinity();

    let fields = [
        keeps_selector.then_some(PodSpec::NODE_SELECTOR.name),
        keeps_affinity.then_some(PodSpec::AFFINITY.name),
    ];
    fields.into_iter().flatten().collect()
}

/// Returns true if the terms of a required node affinity only get further requirements.
fn is_narrower(stored: NodeAffinity<'_>, next: NodeAffinity<'_>) -> bool {
    let had = stored
        .required_during_scheduling_ignored_during_execution()
        .node_selector_terms();
    let has = next
        .required_during_scheduling_ignored_during_execution()
        .node_selector_terms();
    had.is_empty() || (had.len() == has.len() && had.iter().zip(has).all(|(old, new)| extends(new, old)))
}

fn extends(new: NodeSelectorTerm<'_>, old: NodeSelectorTerm<'_>) -> bool {
    let keeps_expressions = new
        .match_expressions()
        .as_slice()
        .starts_with(old.match_expressions().as_slice());
    let keeps_fields = new.match_fields().as_slice().starts_with(old.match_fields().as_slice());
    let has_any = |term: NodeSelectorTerm<'_>| term.json().entries().next().is_some();

    keeps_expressions && keeps_fields && has_any(old) == has_any(new)
}

fn check_tolerations(stored: PodSpec<'_>, next: PodSpec<'_>, causes: &mut Causes) {
    let tolerations = |spec: PodSpec<'_>| {
        let mut list = spec.tolerations().as_slice().to_vec();
        for toleration in list.iter_mut().filter_map(Value::as_object_mut) {
            toleration.retain(|name, value| name != Toleration::TOLERATION_SECONDS.name && *value != "");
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
fn comparable(spec: PodSpec<'_>) -> Map<String, Value> {
    let mut spec = spec.json().clone();
    for list in DECLARED {
        for container in items_mut(&mut spec, list).iter_mut().filter_map(Value::as_object_mut) {
            container.remove(Container::IMAGE.name);
        }
    }

    let Value::Object(mut fields) = spec else {
        return Map::new();
    };
    for name in CHANGING_FIELDS.into_iter().chain(PRIORITY_FIELDS) {
        fields.remove(name);
    }
    fields
}
