//! Validating and mutating admission policies.
use super::{VERSION, assert_refused, rules, with};
use crate::test_server::{TestServer, config_map, deployment, pod, written};
use crate::tokens::token;
use sampan_api::Reason;
use serde_json::{Value, json};

fn policy(sort: &str, resource: &str, spec: Value) -> Value {
    let spec = with(
        json!({"matchConstraints": {"resourceRules": rules(&["CREATE", "UPDATE"], &[resource])}}),
        spec,
    );
    json!({"apiVersion": VERSION, "kind": format!("{sort}AdmissionPolicy"), "metadata": {"name": "p"}, "spec": spec})
}

fn binding(sort: &str, spec: Value) -> Value {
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
    let created = written(&client.create(pod("p", "")).await.unwrap());
    assert_eq!(created["metadata"]["labels"], json!({"count": "2"}), "{created}");
    assert!(
        !created["metadata"].to_string().contains("sampan-admission-policy"),
        "{created}"
    );
    server.stop().await;
}
