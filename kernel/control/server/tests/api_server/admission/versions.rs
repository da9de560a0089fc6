//! Rules that name a version of a built-in kind which is not the stored one.
use super::{
    assert_refused,
    mock::{Mock, configuration},
    policies::{binding, policy},
};
use crate::test_server::{TestServer, written};
use serde_json::{Value, json};

fn rule(group: &str, resource: &str) -> Value {
    json!([{"apiGroups": [group], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": [resource]}])
}

fn for_autoscalers(sort: &str, mut spec: Value, match_policy: &str) -> Value {
    spec["matchConstraints"] =
        json!({"resourceRules": rule("autoscaling", "horizontalpodautoscalers"), "matchPolicy": match_policy});
    policy(sort, "", spec)
}

fn metric(resource: &str, percent: u32) -> Value {
    json!({"type": "Resource", "resource": {"name": resource, "target": {"type": "Utilization", "averageUtilization": percent}}})
}

fn autoscaler(name: &str, cpu: u32) -> Value {
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": name});
    json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": name},
        "spec": {"scaleTargetRef": target, "maxReplicas": 5, "metrics": [metric("cpu", cpu), metric("memory", 70)]}})
}

#[tokio::test]
async fn policies_check_and_change_autoscalers_in_version_1() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    client
        .create(binding("Validating", json!({"validationActions": ["Deny"]})))
        .await
        .unwrap();
    let expression = "request.kind.version == 'v1' && object.spec.targetCPUUtilizationPercentage <= 80";
    for (name, match_policy) in [("one", "Equivalent"), ("other", "Exact")] {
        let spec = json!({"validations": [{"expression": expression}]});
        client
            .apply(for_autoscalers("Validating", spec, match_policy))
            .await
            .unwrap();
        assert_refused(client.create(autoscaler(name, 90)).await, "failed expression");
        client.create(autoscaler(name, 80)).await.unwrap();
    }

    client.create(binding("Mutating", json!({}))).await.unwrap();
    let patch = "[JSONPatch{op: 'replace', path: '/spec/targetCPUUtilizationPercentage', value: 60}]";
    let part = "Object{spec: Object.spec{targetCPUUtilizationPercentage: 60}}";
    for (name, mutation) in [
        (
            "patched",
            json!({"patchType": "JSONPatch", "jsonPatch": {"expression": patch}}),
        ),
        (
            "merged",
            json!({"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": part}}),
        ),
    ] {
        let spec = json!({"mutations": [mutation], "reinvocationPolicy": "Never"});
        client
            .apply(for_autoscalers("Mutating", spec, "Equivalent"))
            .await
            .unwrap();
        let stored = written(&client.create(autoscaler(name, 90)).await.unwrap());
        assert_eq!(
            stored["spec"]["metrics"],
            autoscaler(name, 60)["spec"]["metrics"],
            "{stored}"
        );
        assert!(stored["metadata"]["annotations"].is_null(), "{stored}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_webhook_sees_events_in_the_group_that_it_names() {
    let (server, mock) = (TestServer::start().await, Mock::start().await);
    let mut client = server.objects();
    let webhook = mock.webhook("deny", json!({"rules": rule("events.k8s.io", "events")}));
    client.create(configuration("Validating", &[webhook])).await.unwrap();

    let event = json!({"apiVersion": "v1", "kind": "Event", "metadata": {"name": "e"}, "message": "bad",
        "involvedObject": {"kind": "Pod", "name": "p", "namespace": "default"}});
    assert_refused(client.create(event).await, "it is bad");

    let seen = mock.last();
    assert_eq!(
        seen["resource"],
        json!({"group": "events.k8s.io", "version": "v1", "resource": "events"})
    );
    assert_eq!(
        (&seen["object"]["apiVersion"], &seen["object"]["note"]),
        (&json!("events.k8s.io/v1"), &json!("bad"))
    );
    server.stop().await;
}
