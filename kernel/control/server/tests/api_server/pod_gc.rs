//! Tests of the collection of pods.
use crate::test_server::{TestServer, config_with, pod_on};
use sampan_api::{Object, Operation, Plan, Selection, Write};
use sampan_server::{PodGcConfig, Server, ServerConfig};
use serde_json::{Value, json};
use std::time::Duration;

fn create(mut value: Value, status: Value) -> Write {
    if value["kind"] == "Pod" {
        value["metadata"]["namespace"] = "default".into();
    }
    let object = Object::from_value(&value).unwrap().with_field("status", &status);
    Write::new(object.key().unwrap(), Operation::Create(object))
}

async fn collecting_server() -> TestServer {
    let dir = tempfile::tempdir().unwrap();
    let pod_gc = PodGcConfig {
        threshold: 2,
        period: Duration::from_millis(20),
    };
    let config = ServerConfig {
        pod_gc,
        ..config_with("pod-gc", dir.path())
    };
    let server = Some(Server::start(config).await.unwrap());
    TestServer { server, dir }
}

#[tokio::test]
async fn a_pod_of_a_lost_node_holds_its_quota_only_for_its_grace_period() {
    let test = collecting_server().await;
    let mut objects = test.objects();
    let mut lost = pod_on("lost", "n1");
    lost["spec"]["terminationGracePeriodSeconds"] = 1.into();
    for object in [
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"}}),
        json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "q"}, "spec": {"hard": {"pods": "1"}}}),
        lost,
    ] {
        objects.create(object).await.unwrap();
    }
    objects.create(pod_on("next", "n1")).await.unwrap_err();
    objects.delete("pods", "lost").await.unwrap();
    let is_free = |quota: &Value| quota["status"]["used"]["pods"] == "0";
    objects.until("resourcequotas", "q", is_free).await;
    objects.create(pod_on("next", "n1")).await.unwrap();
    objects.get("pods", "lost").await.unwrap();
    test.stop().await;
}

#[tokio::test]
async fn surplus_terminated_pods_and_those_of_missing_nodes_are_deleted() {
    let test = collecting_server().await;
    let mut counted = pod_on("counted", "gone");
    counted["metadata"]["finalizers"] = json!(["example.com/count"]);
    let writes = vec![
        create(
            json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"}}),
            json!({}),
        ),
        create(pod_on("a", "n1"), json!({"phase": "Succeeded"})),
        create(pod_on("b", "n1"), json!({"phase": "Failed"})),
        create(pod_on("c", "n1"), json!({"phase": "Succeeded"})),
        create(pod_on("evicted", "n1"), json!({"phase": "Failed", "reason": "Evicted"})),
        create(pod_on("running", "n1"), json!({"phase": "Running"})),
        create(pod_on("lost", "gone"), json!({"phase": "Running"})),
        create(pod_on("lost-ended", "gone"), json!({"phase": "Succeeded"})),
        create(counted, json!({"phase": "Running"})),
    ];
    test.server().replica().commit_one(Plan { writes }).await.unwrap();

    let is_ended = |pod: &Value| pod["metadata"]["deletionGracePeriodSeconds"] == 0;
    let counted = test.objects().until("pods", "counted", is_ended).await;
    let status = &counted["status"];
    assert_eq!(
        (&status["phase"], &status["conditions"][0]["reason"]),
        (&json!("Failed"), &json!("DeletionByPodGC"))
    );
    let (state, pods) = (test.server().replica().snapshot(), Selection::of("pods"));
    let left: Vec<String> = state.list(&pods).map(|(key, _)| key.name.to_string()).collect();
    assert_eq!(left, ["b", "c", "counted", "running"]);
    test.stop().await;
}
