//! Scheduling gates, tolerations and the priority of pods.
use crate::{Causes, Document, FieldValue};
use serde_json::Value;

/// Checks that a pod with scheduling gates has no node.
pub fn gates(spec: &Value, causes: &mut Causes) {
    let gates = spec["schedulingGates"].items();
    let has_node = !spec["nodeName"].text().is_empty();
    if !gates.is_empty() && has_node {
        causes.add(
            "spec.nodeName",
            "cannot be set until all schedulingGates have been cleared",
        );
    }
    for (at, gate) in gates.iter().enumerate() {
        let message = match gate["name"].text() {
            "" => "required".to_owned(),
            name if gates[..at].contains(gate) => format!("\"{name}\" is a duplicate"),
            _ => continue,
        };
        causes.add(format!("spec.schedulingGates[{at}].name"), message);
    }
}

/// Checks the tolerations of a pod; `path` is the position of its spec in the object. An empty effect stands for all.
pub fn tolerations(path: &str, spec: &Value, causes: &mut Causes) {
    for (at, toleration) in spec["tolerations"].indexed() {
        let at = format_args!("{path}.tolerations[{at}]");
        let text = |name: &str| toleration[name].text();
        let mut add = |name: &str, message: &str| causes.add(format_args!("{at}.{name}"), message);
        let exists = text("operator") == "Exists";
        if !exists && text("key").is_empty() {
            add(
                "operator",
                "must be Exists when `key` is empty, which matches all keys and values",
            );
        }
        if exists && !text("value").is_empty() {
            add("operator", "value must be empty when `operator` is 'Exists'");
        }
        if !toleration["tolerationSeconds"].is_null() && text("effect") != "NoExecute" {
            add("effect", "must be 'NoExecute' when `tolerationSeconds` is set");
        }
    }
}

/// Keeps the priority of a pod when a manifest without priority replaces it.
pub fn keep_priority(stored: &Document, next: &mut Document) {
    if stored.has_same(next, "spec") {
        return;
    }
    for field in ["priority", "priorityClassName", "preemptionPolicy"] {
        if next["spec"].is_object() && next["spec"][field].is_null() {
            next.set_in_spec(field, stored["spec"][field].clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::wrong_fields;
    use serde_json::json;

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
