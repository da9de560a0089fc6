//! Tests each rule with valid and invalid values.
use crate::validate::manifest;
use serde_json::{Value, json};

/// Returns the invalid fields of a Job with more in its spec.
fn wrong(name: &str, more: &Value) -> Vec<String> {
    let template = json!({"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}});
    let mut spec = json!({"template": template});
    spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name}, "spec": spec});
    let causes = manifest(job.to_string().as_bytes()).map_or_else(|error| error.causes, |_| Vec::new());
    causes.into_iter().map(|cause| cause.field).collect()
}

fn indexed(more: Value) -> Value {
    let mut spec = json!({"completionMode": "Indexed", "completions": 5});
    spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    spec
}

#[test]
fn valid_jobs_are_accepted() {
    let rules = json!([
        {"action": "FailJob", "onExitCodes": {"containerName": "c", "operator": "In", "values": [1, 42]}},
        {"action": "FailIndex", "onExitCodes": {"operator": "NotIn", "values": [0]}},
        {"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget"}]},
        {"action": "Count", "onPodConditions": [{"type": "example.com/Broken", "status": "False"}]},
    ]);
    for more in [
        json!({}),
        json!({"parallelism": 200_000, "podReplacementPolicy": "TerminatingOrFailed"}),
        json!({"managedBy": "kubernetes.io/job-controller"}),
        indexed(json!({"backoffLimitPerIndex": 0, "maxFailedIndexes": 5, "podFailurePolicy": {"rules": rules}})),
        indexed(json!({"successPolicy": {"rules": [
            {"succeededIndexes": "0,2-4", "succeededCount": 4}, {"succeededCount": 5}]}})),
        indexed(json!({"completions": 200_000, "backoffLimitPerIndex": 1, "maxFailedIndexes": 10_000})),
    ] {
        assert_eq!(wrong("x", &more), [""; 0], "{more}");
    }
}

#[test]
fn limits_of_indexes_need_indexes() {
    let fields = [
        "spec.backoffLimitPerIndex",
        "spec.maxFailedIndexes",
        "spec.successPolicy",
    ];
    let more = json!({"backoffLimitPerIndex": 1, "maxFailedIndexes": 1, "successPolicy": {"rules": []}});
    assert_eq!(wrong("x", &more), fields);
    assert_eq!(wrong("x", &json!({"completionMode": "Indexed"})), ["spec.completions"]);
    assert_eq!(wrong(&"x".repeat(62), &indexed(json!({}))), ["metadata.name"]);
    for (more, field) in [
        (json!({"maxFailedIndexes": 1}), "spec.backoffLimitPerIndex"),
        (
            json!({"backoffLimitPerIndex": 1, "maxFailedIndexes": 6}),
            "spec.maxFailedIndexes",
        ),
        (json!({"parallelism": 100_001}), "spec.parallelism"),
        (
            json!({"completions": 200_000, "backoffLimitPerIndex": 1}),
            "spec.maxFailedIndexes",
        ),
    ] {
        assert_eq!(wrong("x", &indexed(more)), [field]);
    }
}

#[test]
fn invalid_policies_are_refused() {
    let failure = |rule: Value| json!({"podFailurePolicy": {"rules": [rule]}});
    let codes = |codes: Value| failure(json!({"action": "Ignore", "onExitCodes": codes}));
    let success = |rule: Value| indexed(json!({"successPolicy": {"rules": [rule]}}));
    let rule = |field: &str| format!("spec.podFailurePolicy.rules[0]{field}");
    for (more, field) in [
        (failure(json!({"action": "Ignore"})), rule("")),
        (failure(json!({"onPodConditions": [{"type": "A"}]})), rule(".action")),
        (
            failure(json!({"action": "FailIndex", "onPodConditions": [{"type": "A"}]})),
            rule(".action"),
        ),
        (
            failure(json!({"action": "Ignore", "onPodConditions": [{"type": "a b"}]})),
            rule(".onPodConditions[0].type"),
        ),
        (
            codes(json!({"operator": "In", "values": []})),
            rule(".onExitCodes.values"),
        ),
        (
            codes(json!({"operator": "In", "values": [0]})),
            rule(".onExitCodes.values"),
        ),
        (
            codes(json!({"operator": "NotIn", "values": [2, 2]})),
            rule(".onExitCodes.values"),
        ),
        (
            codes(json!({"operator": "Is", "values": [2]})),
            rule(".onExitCodes.operator"),
        ),
        (
            codes(json!({"operator": "In", "values": [2], "containerName": "d"})),
            rule(".onExitCodes.containerName"),
        ),
        (
            json!({"podFailurePolicy": {"rules": []}, "podReplacementPolicy": "TerminatingOrFailed"}),
            "spec.podReplacementPolicy".to_owned(),
        ),
        (
            indexed(json!({"successPolicy": {"rules": []}})),
            "spec.successPolicy.rules".to_owned(),
        ),
        (success(json!({})), "spec.successPolicy.rules[0]".to_owned()),
        (
            success(json!({"succeededIndexes": "0-1", "succeededCount": 3})),
            "spec.successPolicy.rules[0].succeededCount".to_owned(),
        ),
        (json!({"managedBy": "me"}), "spec.managedBy".to_owned()),
    ] {
        assert_eq!(wrong("x", &more), [field], "{more}");
    }
    for indexes in ["5", "1-1", "2,1", "a", "1--2", "3-", "0,"] {
        let more = success(json!({"succeededIndexes": indexes}));
        let field = "spec.successPolicy.rules[0].succeededIndexes";
        assert_eq!(wrong("x", &more), [field], "{indexes}");
    }
}
