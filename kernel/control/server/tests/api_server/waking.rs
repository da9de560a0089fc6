//! Tests of the call with which nodes wake workloads that are scaled to zero.
use crate::test_server::{TestServer, deployment};
use sampan_api::rpc::{self, nodes_client::NodesClient};
use serde_json::json;

#[tokio::test]
async fn a_node_wakes_only_a_target_that_is_scaled_to_zero() {
    let test = TestServer::start().await;
    let (mut objects, mut node) = (test.objects(), NodesClient::new(test.agent("n1")));
    for (name, min, before, after) in [("asleep", 0, 0, 1), ("paused", 1, 0, 0), ("awake", 0, 3, 3)] {
        objects.create(deployment(name, before, "i")).await.unwrap();
        let spec = json!({"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}, "minReplicas": min, "maxReplicas": 5});
        let autoscaler = json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
            "metadata": {"name": name}, "spec": spec});
        objects.create(autoscaler).await.unwrap();
        let request = rpc::WakeRequest {
            namespace: "default".to_owned(),
            autoscaler: name.to_owned(),
        };
        assert!(
            NodesClient::new(test.channel(None))
                .wake(request.clone())
                .await
                .is_err()
        );
        node.wake(request).await.unwrap();
        let target = objects.get("deployments", name).await.unwrap();
        assert_eq!(target["spec"]["replicas"], after, "{name}");
    }
    test.stop().await;
}
