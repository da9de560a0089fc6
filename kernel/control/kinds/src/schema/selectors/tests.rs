//! Tests of which defects of selectors are refused, and which get a warning.
use super::REQUIRED;
use crate::{Document, causes::MAX_REPORTED, testing::workload_spec, validate};
use sampan_api::{kinds, rpc::FieldValidation};
use serde_json::{Value, json};

fn accepted(kind: &str, spec: &Value) -> (Document, Vec<String>) {
    let version = kinds::of_name(kind).unwrap().api_version;
    let object = json!({"apiVersion": version, "kind": kind, "metadata": {"name": "a"}, "spec": spec});
    validate::manifest(object.to_string().as_bytes()).unwrap()
}

fn assert_warning(kind: &str, spec: &Value, expected: &str) {
    let (_, warnings) = accepted(kind, spec);
    assert!(warnings.len() == 1 && warnings[0].contains(expected), "{warnings:?}");
}

fn not_in(key: &str, values: &[&str]) -> Value {
    expression(key, "NotIn", values)
}

fn expression(key: &str, operator: &str, values: &[&str]) -> Value {
    json!({"matchExpressions": [{"key": key, "operator": operator, "values": values}]})
}

#[test]
fn each_invalid_key_and_value_gets_a_warning() {
    let policy = |selector: Value| json!({"podSelector": selector});
    for (selector, expected) in [
        (not_in("role", &["a", "b,c"]), "matchExpressions: \"b,c\" (of role)"),
        (not_in("!role", &["a", "b"]), "\"!role\" is not a valid label key"),
        (json!({"matchLabels": {"a/b/c": "p"}}), "matchLabels: \"a/b/c\""),
    ] {
        assert_warning("NetworkPolicy", &policy(selector), expected);
    }
    let count = |selector| accepted("NetworkPolicy", &policy(selector)).1.len();
    assert_eq!(count(not_in("example.com/role", &["", "a"])), 0);
    assert_eq!(count(not_in("role", &["?"; 1000])), MAX_REPORTED);
    let long = "a".repeat(10_000);
    let (_, warnings) = accepted("NetworkPolicy", &policy(not_in(&long, &[&long])));
    assert!(warnings.len() == 2 && warnings.concat().len() < 1000, "{warnings:?}");
}

#[test]
fn services_and_templates_get_the_warning() {
    let labels = json!({"app": "web, db"});
    let service = json!({"ports": [{"port": 80}], "selector": labels});
    assert_warning("Service", &service, "spec.selector: \"web, db\"");
    let terms = json!([{"topologyKey": "zone", "labelSelector": {"matchLabels": labels}}]);
    let affinity = json!({"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}});
    let terms = json!({"nodeSelectorTerms": [expression("zone", "In", &["a,b"])]});
    let of_nodes = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}});
    for (field, value) in [("nodeSelector", labels), ("affinity", affinity), ("affinity", of_nodes)] {
        let mut spec = workload_spec();
        spec["template"]["spec"][field] = value;
        assert_warning("Deployment", &spec, field);
    }
}

#[test]
fn a_controller_may_create_a_claim_from_such_a_template() {
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}},
        "selector": not_in("tier", &["slow,old"])});
    let (claim, _) = accepted("PersistentVolumeClaim", &spec);
    validate::planned(&claim).unwrap();
}

#[test]
fn the_labels_of_metrics_get_no_warning() {
    let pods = json!({"metric": {"name": "requests", "selector": {"matchLabels": {"path": "/a b"}}},
        "target": {"type": "AverageValue", "averageValue": "1"}});
    let spec = json!({"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"},
        "maxReplicas": 2, "metrics": [{"type": "Pods", "pods": pods}]});
    assert_eq!(accepted("HorizontalPodAutoscaler", &spec).1, [""; 0]);
}

/// Asserts that a new object is refused for one field, while a stored one can be changed and a controller can copy it.
#[track_caller]
fn assert_refused(kind: &str, mut object: Value, field: &str) {
    object["apiVersion"] = kinds::of_name(kind).unwrap().api_version.into();
    (object["kind"], object["metadata"]) = (kind.into(), json!({"name": "a"}));
    let stored = Document::from_value(object.clone()).unwrap();
    let causes = validate::call(&stored, &Value::Null, FieldValidation::Ignore, None)
        .unwrap_err()
        .causes;
    assert!(causes.len() == 1 && causes[0].field.contains(field), "{causes:?}");
    object["metadata"]["labels"] = json!({"a": "b"});
    let next = Document::from_value(object).unwrap();
    let warnings = validate::call(&next, &Value::Null, FieldValidation::Strict, Some(&stored.to_object())).unwrap();
    assert!(warnings.concat().contains(field), "{warnings:?}");
    validate::update(&stored, &next).unwrap();
    validate::planned(&next).unwrap();
}

#[test]
fn a_network_policy_is_refused_only_if_it_fails_open() {
    let from = |selector: Value| json!({"podSelector": {}, "ingress": [{"from": [{"namespaceSelector": selector}]}]});
    for spec in [
        from(not_in("kubernetes.io/metadata/name", &["y"])),
        from(not_in("kubernetes.io/metadata.name", &["y,z"])),
        from(expression("!a", "DoesNotExist", &[])),
        json!({"podSelector": {"matchLabels": {"pod": "*"}}}),
        json!({"podSelector": not_in("pod", &["a,b"]), "ingress": [{}]}),
    ] {
        assert_refused("NetworkPolicy", json!({"spec": spec}), "Selector.match");
    }
    assert_warning("NetworkPolicy", &from(expression("team", "In", &["c", "a,b"])), "a,b");
    assert_warning(
        "NetworkPolicy",
        &from(not_in("app.kubernetes.io/part/of", &["a"])),
        "kubectl",
    );
}

#[test]
fn a_stored_defect_excuses_no_other() {
    let [stored, next] = ["*", "?"].map(|value| {
        let policy = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "a"},
            "spec": {"podSelector": {"matchLabels": {"pod": value}}}});
        Document::from_value(policy).unwrap()
    });
    assert!(validate::update(&stored, &next).is_err());
}

#[test]
fn admission_budgets_and_roles_are_refused_if_they_fail_open() {
    let none = json!({"matchLabels": {"kubernetes.io/metadata/name": "default"}});
    let binding = "ValidatingAdmissionPolicyBinding";
    for (kind, object) in [
        (
            binding,
            json!({"spec": {"matchResources": {"namespaceSelector": none}}}),
        ),
        (
            binding,
            json!({"spec": {"paramRef": {"selector": none, "parameterNotFoundAction": "Allow"}}}),
        ),
        (
            "ValidatingWebhookConfiguration",
            json!({"webhooks": [{"objectSelector": none}]}),
        ),
        (
            "MutatingWebhookConfiguration",
            json!({"webhooks": [{"objectSelector": none}]}),
        ),
        ("PodDisruptionBudget", json!({"spec": {"selector": none}})),
        (
            "ClusterRole",
            json!({"aggregationRule": {"clusterRoleSelectors": [not_in("a", &["b,c"])]}}),
        ),
    ] {
        assert_refused(kind, object, "elector");
    }
}

#[test]
fn a_rule_of_placement_is_refused_only_if_it_is_required() {
    let with = |field: &str, value: Value| {
        let mut spec = workload_spec();
        spec["template"]["spec"][field] = value;
        spec
    };
    let refused = |spec: Value, field| assert_refused("ReplicaSet", json!({"spec": spec}), field);
    let misspelt = expression("app", "in", &["a"]);
    for (term, field) in [
        (
            json!({"labelSelector": misspelt, "topologyKey": "zone"}),
            "matchExpressions",
        ),
        (json!({"labelSelector": {}}), "topologyKey"),
    ] {
        refused(with("affinity", json!({"podAntiAffinity": {REQUIRED: [term]}})), field);
        let preferred =
            json!({"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1, "podAffinityTerm": term}]});
        assert_warning(
            "Deployment",
            &with("affinity", json!({"podAntiAffinity": preferred})),
            field,
        );
    }
    let spread = |when: &str| {
        let one = json!({"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": when, "labelSelector": misspelt});
        with("topologySpreadConstraints", json!([one]))
    };
    refused(spread("DoNotSchedule"), "labelSelector");
    assert_warning("Deployment", &spread("ScheduleAnyway"), "labelSelector");
    let nodes = |term: Value| {
        with(
            "affinity",
            json!({"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [term]}}}),
        )
    };
    refused(nodes(not_in("zone", &["a,b"])), "nodeSelectorTerms");
    assert_eq!(
        accepted("Deployment", &nodes(expression("disks", "Gt", &["1"]))).1,
        [""; 0]
    );
}

#[test]
fn a_deployment_that_runs_with_an_invalid_selector_gets_a_warning() {
    let (mut spec, labels) = (workload_spec(), json!({"app.kubernetes.io/part/of": "w"}));
    spec["template"]["metadata"]["labels"] = labels.clone();
    for (labels, expected) in [
        (labels, "not a valid label key"),
        (json!({}), "spec.selector: is empty"),
    ] {
        spec["selector"]["matchLabels"] = labels;
        assert_warning("Deployment", &spec, expected);
    }
}
