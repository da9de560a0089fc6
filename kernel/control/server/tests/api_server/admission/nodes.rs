//! Tests that admission reviews what nodes report.
use super::{
    assert_refused,
    mock::{Mock, configuration},
    rules, with,
};
use crate::test_server::{Client, TestServer, pod_on};
use sampan_api::{
    Key, Object, Operation, Plan, Reason, Write,
    rpc::{self, objects_client::ObjectsClient},
};
use serde_json::json;

#[tokio::test]
async fn a_webhook_that_hangs_refuses_only_the_reports_that_it_matches() {
    let (server, mock) = (TestServer::start().await, Mock::start().await);
    let mut admin = server.objects();
    let names = ["watched-1", "watched-2", "other"];
    for name in names {
        let labels = json!({"metadata": {"labels": {"watched": (name != "other").to_string()}}});
        admin.create(with(pod_on(name, "n"), labels)).await.unwrap();
    }
    let more = json!({"rules": rules(&["UPDATE"], &["pods/status"]), "timeoutSeconds": 1,
        "objectSelector": {"matchLabels": {"watched": "true"}}});
    let webhooks = configuration("Validating", &[mock.webhook("hang", more)]);
    admin.create(webhooks).await.unwrap();

    let report = |name| {
        let status = Operation::MergeStatus(json!({"status": {"phase": "Running"}}));
        rpc::Plan::from(&Plan::from(Write::new(Key::new("pods", "default", name), status)))
    };
    let mut agent = Client(ObjectsClient::new(server.agent("n")));
    let mut results = agent.commit(names.map(report).into(), "").await.unwrap();

    results.pop().unwrap().unwrap();
    for result in results {
        assert_refused(result, "failed calling webhook");
    }
    assert_eq!(mock.last()["userInfo"]["username"], "system:node:n");
    for (name, phase) in names.into_iter().zip(["Pending", "Pending", "Running"]) {
        assert_eq!(admin.get("pods", name).await.unwrap()["status"]["phase"], phase);
    }
    server.stop().await;
}

#[tokio::test]
async fn a_node_that_starts_again_finds_its_object_while_a_webhook_is_away() {
    let (server, mock) = (TestServer::start().await, Mock::start().await);
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}});
    server.objects().create(node.clone()).await.unwrap();
    let more = json!({"rules": rules(&["*"], &["nodes"]), "timeoutSeconds": 1});
    let webhooks = configuration("Validating", &[mock.webhook("hang", more)]);
    server.objects().create(webhooks).await.unwrap();

    let creation = Write::new(
        Key::new("nodes", "", "n"),
        Operation::Create(Object::from_value(&node).unwrap()),
    );
    let mut agent = Client(ObjectsClient::new(server.agent("n")));
    let mut results = agent.commit(vec![(&Plan::from(creation)).into()], "").await.unwrap();
    assert_eq!(results.remove(0).unwrap_err().reason, Reason::AlreadyExists);
    server.stop().await;
}
