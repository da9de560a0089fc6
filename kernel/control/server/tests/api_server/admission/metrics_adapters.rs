//! Autoscalers that read an adapter of custom and external metrics.
use super::{mock::Mock, with};
use crate::test_server::{Client, TestServer, config_with, deployment, pod_on};
use sampan_api::{Key, Operation, Plan, Write, rpc};
use serde_json::{Value, json};

/// Creates a Deployment with one running pod, and an autoscaler with a metric of the same name and a target of 10 for each pod.
async fn autoscale(client: &mut Client, name: &str, kind: &str, more: Value) {
    let workload = deployment(name, 1, "web:1");
    let pod = with(
        pod_on(name, "n1"),
        json!({"metadata": workload["spec"]["template"]["metadata"]}),
    );
    let source = json!({"metric": {"name": name}, "target": {"type": "AverageValue", "averageValue": "10"}});
    let autoscaler = json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": name, "annotations": {"sampan.dev/sample-seconds": "1"}},
        "spec": {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}, "maxReplicas": 9,
            "metrics": [{"type": kind, kind.to_lowercase(): with(source, more)}]}});
    for object in [workload, pod, autoscaler] {
        client.create(object).await.unwrap();
    }
    let running = Operation::MergeStatus(json!({"status": {"phase": "Running"}}));
    let plan = Plan::from(Write::new(Key::new("pods", "default", name), running));
    client
        .commit(vec![rpc::Plan::from(&plan)], "")
        .await
        .unwrap()
        .remove(0)
        .unwrap();
}

async fn until_condition(client: &mut Client, name: &str, words: &str) {
    client
        .until("hpa", name, |autoscaler| {
            autoscaler["status"]["conditions"].to_string().contains(words)
        })
        .await;
}

#[tokio::test]
async fn autoscalers_follow_their_adapter_or_say_why_not() {
    let server = TestServer::start_as(|dir| config_with("autoscaler", dir)).await;
    let (mut client, mock) = (server.objects(), Mock::start().await);
    *mock.seen.metrics.lock() = json!({
        "s0-queue?labelSelector=scaledobject.keda.sh%2Fname%3Dqueue": [{"value": "25500m"}, {"value": 4.5}],
        "pods/*/busy?labelSelector=app%3Dbusy&metricLabelSelector=verb%3DGET":
            [{"describedObject": {"name": "busy"}, "value": "20"}, {"describedObject": {"name": "gone"}, "value": "1k"}],
        "ingresses.networking.k8s.io/shop/hits": [{"value": "40"}],
        "slow": null,
    });
    let keda = json!({"name": "s0-Queue", "selector": {"matchLabels": {"scaledobject.keda.sh/name": "queue"}}});
    autoscale(&mut client, "queue", "External", json!({"metric": keda})).await;
    until_condition(&mut client, "queue", "no APIService serves").await;
    for group in ["custom.metrics.k8s.io", "external.metrics.k8s.io"] {
        let adapter = json!({"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService",
            "metadata": {"name": format!("v1beta1.{group}")},
            "spec": {"group": group, "version": "v1beta1", "groupPriorityMinimum": 100, "versionPriority": 100,
                "caBundle": mock.ca_bundle, "service": {"namespace": "default", "name": "hook", "port": mock.port}}});
        client.create(adapter).await.unwrap();
    }
    until_condition(&mut client, "queue", "v1beta1.external.metrics.k8s.io: service").await;
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "hook"},
        "spec": {"type": "ExternalName", "externalName": "localhost"}});
    client.create(service).await.unwrap();
    autoscale(&mut client, "slow", "External", json!({})).await;
    tokio::time::timeout(std::time::Duration::from_secs(120), mock.seen.hanging.notified())
        .await
        .unwrap();
    let ingress = json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "name": "shop"});
    autoscale(&mut client, "hits", "Object", json!({"describedObject": ingress})).await;
    autoscale(
        &mut client,
        "busy",
        "Pods",
        json!({"metric": {"selector": {"matchLabels": {"verb": "GET"}}}}),
    )
    .await;
    autoscale(&mut client, "unknown", "Pods", json!({})).await;
    for (name, replicas) in [("queue", 3), ("hits", 4), ("busy", 2)] {
        client
            .until("deployments", name, |workload| workload["spec"]["replicas"] == replicas)
            .await;
    }
    until_condition(&mut client, "unknown", "no metric at pods/*/unknown").await;
    server.stop().await;
}
