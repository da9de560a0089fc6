//! Explicit zeros in the histories that older servers have left.
use super::{cases::of_kind, key_of};
use crate::test_server::{TestServer, written};
use sampan_api::rpc::PatchType;
use serde_json::json;

#[tokio::test]
async fn a_rollback_returns_to_the_newest_of_equivalent_revisions_whatever_its_name() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    let deployment = written(&client.create(of_kind("Deployment", 1)).await.unwrap());
    let mut plain = deployment["spec"]["template"].clone();
    plain["spec"]["hostname"] = "earlier".into();
    let mut with_zero = plain.clone();
    with_zero["spec"]["hostNetwork"] = false.into();
    let owner = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "o1", "controller": true,
        "uid": deployment["metadata"]["uid"]});
    // A rollout writes the older ReplicaSet last, when it removes its pods.
    for (name, number, template) in [("adopted", "2", &with_zero), ("o1-older", "1", &plain)] {
        let annotations = json!({"deployment.kubernetes.io/revision": number});
        let set = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet",
            "metadata": {"name": name, "ownerReferences": [owner], "annotations": annotations},
            "spec": {"selector": deployment["spec"]["selector"], "template": template}});
        client.store(&set).await.unwrap();
    }
    let undo = json!([{"op": "replace", "path": "/spec/template", "value": with_zero}]);
    let undone = client
        .patch(&key_of(&deployment).resource, "o1", PatchType::Json, undo)
        .await;
    assert_eq!(written(&undone.unwrap())["spec"]["template"], with_zero);
}
