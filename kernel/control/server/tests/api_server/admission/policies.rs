//! Validating and mutating admission policies.
use super::{VERSION, assert_refused, rules, with};
use crate::{
    test_server::{TestServer, config_map, deployment, pod_on, written},
    tokens::token,
};
use sampan_api::Reason;
use serde_json::{Value, json};

pub fn policy(sort: &str, resource: &str, spec: Value) -> Value {
    let spec = with(
        json!({"matchConstraints": {"resourceRules": rules(&["CREATE", "UPDATE"], &[resource])}}),
        spec,
    );
    json!({"apiVersion": VERSION, "kind": format!("{sort}AdmissionPolicy"), "metadata": {"name": "p"}, "spec": spec})
}

pub fn binding(sort: &str, spec: Value) -> Value {
    let spec = with(json!({"policyName": "p"}), spec);
    json!({"apiVersion": VERSION, "kind": format!("{sort}AdmissionPolicyBinding"), "metadata": {"name": "b"}, "spec": spec})
}

#[tokio::test]
async fn a_bound_policy_denies_or_warns_by_its_parameters() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    let spec = json!({"paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
        "matchConditions": [{"name": "n", "expression": "request.name != 'skip'"}],
        "variables": [{"name": "text", "expression": "params.data.key"}, {"name": "most", "expression": "int(variables.text)"}],
        "validations": [{"expression": "object.spec.replicas <= variables.most", "reason": "Forbidden",
            "messageExpression": "'%s allows %d'.format([namespaceObject.metadata.name, variables.most])"}]});
    client.create(policy("Validating", "deployments", spec)).await.unwrap();
    client.create(deployment("unbound", 9, "i")).await.unwrap();
    let bound = |action, missing| {
        binding(
            "Validating",
            json!({"validationActions": [action], "paramRef": {"name": "most", "parameterNotFoundAction": missing}}),
        )
    };
    client.create(bound("Deny", "Allow")).await.unwrap();
    client.create(deployment("without", 9, "i")).await.unwrap();
    client.replace(bound("Deny", "Deny")).await.unwrap();
    assert_refused(client.create(deployment("web", 1, "i")).await, "no params found");
    client.create(config_map("most", "3")).await.unwrap();
    let words = "deployments.apps \"web\" is forbidden: ValidatingAdmissionPolicy 'p' with binding 'b' denied request: default allows 3";
    assert_eq!(
        assert_refused(client.create(deployment("web", 4, "i")).await, words).reason,
        Reason::Forbidden
    );
    client.create(deployment("web", 3, "i")).await.unwrap();
    client.create(deployment("skip", 4, "i")).await.unwrap();
    client.replace(bound("Warn", "Deny")).await.unwrap();
    let warnings = client.replace(deployment("web", 4, "i")).await.unwrap().warnings;
    assert_eq!(
        warnings,
        ["Validation failed for ValidatingAdmissionPolicy 'p' with binding 'b': default allows 3"]
    );
    server.stop().await;
}

#[tokio::test]
async fn a_policy_reviews_requests_for_tokens() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    let rule = "request.kind.kind == 'TokenRequest' && object.spec.expirationSeconds <= 900";
    let spec = json!({"validations": [{"expression": rule, "message": "too long"}]});
    client
        .create(policy("Validating", "serviceaccounts/token", spec))
        .await
        .unwrap();
    client
        .create(binding("Validating", json!({"validationActions": ["Deny"]})))
        .await
        .unwrap();
    assert_refused(token(&mut client, "default", json!({})).await, "too long");
    token(&mut client, "default", json!({"expirationSeconds": 900}))
        .await
        .unwrap();
    server.stop().await;
}

#[tokio::test]
async fn an_expression_that_fails_follows_the_failure_policy() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    let with_rule = |rule: &str, on_failure: &str| {
        policy(
            "Validating",
            "configmaps",
            json!({"validations": [{"expression": rule}], "failurePolicy": on_failure}),
        )
    };
    assert_refused(
        client.create(with_rule("params.a", "Fail")).await,
        "undeclared reference to 'params'",
    );
    client
        .create(binding("Validating", json!({"validationActions": ["Deny", "Audit"]})))
        .await
        .unwrap();
    for (name, rule, words) in [
        ("missing", "object.data.other == ''", "no such key: other"),
        (
            "costly",
            "lists.range(9999).all(a, lists.range(9999).all(b, true))",
            "cost limit exceeded",
        ),
    ] {
        client.apply(with_rule(rule, "Fail")).await.unwrap();
        assert_eq!(
            assert_refused(client.create(config_map(name, "v")).await, words).reason,
            Reason::Invalid
        );
        client.apply(with_rule(rule, "Ignore")).await.unwrap();
        client.create(config_map(name, "v")).await.unwrap();
    }
    client
        .apply(with_rule(
            "!authorizer.requestResource.check('delete').allowed()",
            "Fail",
        ))
        .await
        .unwrap();
    assert_refused(
        client.create(config_map("a", "v")).await,
        "failed expression: !authorizer",
    );
    server.stop().await;
}

#[tokio::test]
async fn a_mutating_policy_applies_parts_and_patches() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    let part = "Object{spec: Object.spec{containers: [Object.spec.containers{name: 'sidecar', image: 'proxy:1'}]}}";
    let patch = |source: &str| json!({"patchType": "JSONPatch", "jsonPatch": {"expression": source}});
    let mutations = [
        json!({"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": part}}),
        patch(
            "[JSONPatch{op: 'add', path: '/metadata/labels', value: {'count': string(size(object.spec.containers))}}]",
        ),
        patch(
            "[JSONPatch{op: 'test', path: '/kind', value: 'Other'}, JSONPatch{op: 'remove', path: '/metadata/labels'}]",
        ),
    ];
    client
        .create(policy(
            "Mutating",
            "pods",
            json!({"mutations": mutations, "reinvocationPolicy": "Never"}),
        ))
        .await
        .unwrap();
    client.create(binding("Mutating", json!({}))).await.unwrap();
    let created = written(&client.create(pod_on("p", "")).await.unwrap());
    assert_eq!(created["metadata"]["labels"], json!({"count": "2"}), "{created}");
    assert!(
        !created["metadata"].to_string().contains("sampan-admission-policy"),
        "{created}"
    );
    server.stop().await;
}

#[tokio::test]
async fn a_review_sees_what_the_default_plugins_of_kubernetes_add() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    let item = json!({"type": "Container", "defaultRequest": {"cpu": "100m"}});
    let source = "[JSONPatch{op: 'test', path: '/spec/priority', value: 0}, \
        JSONPatch{op: 'test', path: '/spec/containers/0/resources/requests/cpu', value: '100m'}, \
        JSONPatch{op: 'add', path: '/spec/priorityClassName', value: 'system-node-critical'}, \
        JSONPatch{op: 'add', path: '/spec/tolerations/-', value: {'key': object.spec.serviceAccountName}}, \
        JSONPatch{op: 'copy', from: '/spec/containers/0/volumeMounts/0/name', path: '/spec/hostname'}, \
        JSONPatch{op: 'add', path: '/spec/containers/-', value: {'name': 'sidecar', 'image': 'i'}}]";
    let mutation = json!({"patchType": "JSONPatch", "jsonPatch": {"expression": source}});
    let mut mutating = policy(
        "Mutating",
        "pods",
        json!({"mutations": [mutation], "reinvocationPolicy": "Never"}),
    );
    mutating["spec"]["matchConstraints"]["resourceRules"] = rules(&["CREATE"], &["pods"]);
    for object in [
        json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "a"}, "spec": {"limits": [item]}}),
        mutating,
        binding("Mutating", json!({})),
    ] {
        client.create(object).await.unwrap();
    }
    let mut created = written(&client.create(pod_on("p", "n1")).await.unwrap());
    let spec = created["spec"].clone();
    assert_eq!(spec["priority"], 2_000_001_000, "{spec}");
    assert_eq!(spec["tolerations"][1]["tolerationSeconds"], 300);
    assert_eq!(spec["tolerations"][2]["key"], "default");
    assert_eq!(spec["hostname"], spec["volumes"][0]["name"]);
    for field in ["volumeMounts", "resources"] {
        assert_eq!(spec["containers"][1][field], spec["containers"][0][field]);
    }
    created["spec"]["tolerations"] = json!([spec["tolerations"][2]]);
    let replaced = written(&client.replace(created).await.unwrap());
    assert_eq!(replaced["spec"]["tolerations"][2], spec["tolerations"][1]);
    server.stop().await;
}

#[tokio::test]
async fn the_status_of_a_policy_names_wrong_fields_and_operands() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    let spec = json!({"type": "object", "properties": {"replicas": {"type": "integer"}}});
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}});
    let definition = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "tabs.example.com"},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": {"plural": "tabs", "kind": "Tab"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}]}});
    client.create(definition).await.unwrap();
    let matched = json!({"resourceRules": [{"apiGroups": ["apps", "example.com"], "apiVersions": ["v1"],
        "operations": ["CREATE"], "resources": ["deployments", "tabs"]}]});
    let right = json!({"expression": "object.spec.replicas > 1 && object.metadata.labels.a == 'b'"});
    let wrong = json!({"expression": "object.spec.paused", "messageExpression": "'has ' + object.spec.replicas"});
    let mut results = Vec::new();
    for (generation, validations) in [(1, json!([right, wrong])), (2, json!([right]))] {
        let spec = json!({"matchConstraints": matched, "validations": validations});
        client.apply(policy("Validating", "", spec)).await.unwrap();
        let is_checked = |policy: &Value| policy["status"]["observedGeneration"] == generation;
        let mut checked = client.until("validatingadmissionpolicies", "p", is_checked).await;
        results.push(checked["status"]["typeChecking"].take());
    }
    let operands = "compilation failed: found no matching overload for '_+_' applied to '(string, int)'";
    let warnings = json!([
        {"fieldRef": "spec.validations[1].expression",
            "warning": "example.com/v1, Kind=Tab: compilation failed: undefined field 'paused'"},
        {"fieldRef": "spec.validations[1].messageExpression",
            "warning": format!("apps/v1, Kind=Deployment: {operands}\nexample.com/v1, Kind=Tab: {operands}")},
    ]);
    assert_eq!(results, [json!({"expressionWarnings": warnings}), json!({})]);
    server.stop().await;
}
