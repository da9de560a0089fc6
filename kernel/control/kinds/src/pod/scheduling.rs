//! Scheduling gates, tolerations and the priority of pods.
use crate::{Causes, Document};
use sampan_api::views::{List, Pod, PodSpec, Toleration};

/// The fields that a pod gets from its PriorityClass, and the name of that.
pub(super) const PRIORITY_FIELDS: [&str; 3] = [
    PodSpec::PRIORITY.name,
    PodSpec::PRIORITY_CLASS_NAME.name,
    PodSpec::PREEMPTION_POLICY.name,
];

/// Checks that a pod with scheduling gates has no node.
pub fn gates(spec: PodSpec<'_>, causes: &mut Causes) {
    let gates = spec.scheduling_gates();
    if !gates.is_empty() && !spec.node_name().is_empty() {
        let message = "cannot be set until all schedulingGates have been cleared";
        causes.add("spec.nodeName", message);
    }

    for (at, gate) in gates.iter().enumerate() {
        let message = match gate.name() {
            "" => "required".to_owned(),
            name if gates.as_slice()[..at].contains(gate.json()) => format!("\"{name}\" is a duplicate"),
            _ => continue,
        };
        causes.add(format!("spec.schedulingGates[{at}].name"), message);
    }
}

/// Checks a list of tolerations; `path` is the position of its parent in the object. An empty effect stands for all.
pub fn tolerations<'a>(path: &str, tolerations: List<'a, Toleration<'a>>, causes: &mut Causes) {
    for (at, toleration) in tolerations.iter().enumerate() {
        let at = format_args!("{path}.tolerations[{at}]");

        let exists = toleration.operator() == "Exists";
        if !exists && toleration.key().is_empty() {
            let message = "must be Exists when `key` is empty, which matches all keys and values";
            causes.add(format_args!("{at}.operator"), message);
        }
        if exists && !toleration.value().is_empty() {
            let message = "value must be empty when `operator` is 'Exists'";
            causes.add(format_args!("{at}.operator"), message);
        }

        if toleration.has(Toleration::TOLERATION_SECONDS) && toleration.effect() != Toleration::EFFECT_NO_EXECUTE {
            let message = "must be 'NoExecute' when `tolerationSeconds` is set";
            causes.add(format_args!("{at}.effect"), message);
        }
    }
}

/// Keeps the priority of a pod when a manifest without priority replaces it.
pub fn keep_priority(stored: &Document, next: &mut Document) {
    if stored.has_same(next, Pod::SPEC.name) {
        return;
    }

    for field in PRIORITY_FIELDS {
        let given = next.get(Pod::SPEC).json();
        if given.is_object() && given[field].is_null() {
            next.set_in_spec(field, stored.get(Pod::SPEC).json()[field].clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::wrong_fields;
    use serde_json::{Value, json};

    #[test]
    fn a_manifest_without_priority_changes_none() {
        let pod = |spec: Value| {
            let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": spec});
            Document::from_value(pod).unwrap()
        };
        let stored = pod(json!({"priority": 7, "priorityClassName": "a", "containers": [1]}));
        for (next, expected) in [
            (
                json!({"containers": [2]}),
                json!({"containers": [2], "priority": 7, "priorityClassName": "a"}),
            ),
            (json!({"priority": 8}), json!({"priority": 8, "priorityClassName": "a"})),
        ] {
            let mut next = pod(next);
            keep_priority(&stored, &mut next);
            assert_eq!(next["spec"], expected);
        }
    }

    #[test]
    fn a_gated_pod_has_no_node_yet() {
        let pod = |spec: Value| {
            let mut spec = spec;
            spec["containers"] = json!([{"name": "c", "image": "i"}]);
            wrong_fields(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": spec}))
        };
        let gate = |name: &str| json!({ "name": name });
        assert!(pod(json!({"schedulingGates": [gate("a"), gate("b")]})).is_empty());
        assert!(pod(json!({"schedulingGates": [], "nodeName": "n"})).is_empty());
        assert_eq!(
            pod(json!({"schedulingGates": [gate("a")], "nodeName": "n"})),
            ["spec.nodeName"]
        );
        assert_eq!(
            pod(json!({"schedulingGates": [gate("a"), gate("a")]})),
            ["spec.schedulingGates[1].name"]
        );
    }

    #[test]
    fn taints_and_tolerations_have_known_effects() {
        let node = |taint: Value| {
            let spec = json!({"taints": [{"key": "a", "effect": "NoExecute"}, taint]});
            wrong_fields(&json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}, "spec": spec}))
        };
        assert!(node(json!({"key": "b", "effect": "PreferNoSchedule"})).is_empty());
        for taint in [
            json!({"key": "b"}),
            json!({"key": "b", "effect": ""}),
            json!({"key": "b", "effect": "noschedule"}),
        ] {
            assert_eq!(node(taint.clone()), ["spec.taints[1].effect"], "{taint}");
        }
        let pod = |effect: Value| {
            let spec =
                json!({"containers": [{"name": "c", "image": "i"}], "tolerations": [{"key": "a", "effect": effect}]});
            wrong_fields(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": spec}))
        };
        assert!(
            [json!(null), json!(""), json!("NoSchedule")]
                .into_iter()
                .all(|effect| pod(effect).is_empty())
        );
        assert_eq!(pod(json!("NoExecution")), ["spec.tolerations[0].effect"]);
    }

    #[test]
    fn a_toleration_without_a_key_is_refused_unless_it_is_stored() {
        let pod = |toleration: Value, image: &str| {
            let spec = json!({"containers": [{"name": "c", "image": image}], "tolerations": [toleration]});
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": spec})
        };
        assert!(wrong_fields(&pod(json!({"operator": "Exists"}), "i")).is_empty());
        for (toleration, field) in [
            (json!({"operator": "Equal", "value": "v"}), "operator"),
            (json!({"key": "", "effect": "NoSchedule"}), "operator"),
            (json!({"key": "a", "operator": "Exists", "value": "v"}), "operator"),
            (json!({"key": "a", "tolerationSeconds": 1}), "effect"),
        ] {
            let [stored, next] = ["i", "j"].map(|image| pod(toleration.clone(), image));
            assert_eq!(wrong_fields(&stored), [format!("spec.tolerations[0].{field}")]);
            let [stored, next] = [stored, next].map(|pod| Document::from_value(pod).unwrap());
            crate::validate::update(&stored, &next).unwrap();
            crate::validate::planned(&next).unwrap();
        }
    }
}
