//! Explicit zeros while servers are upgraded, and in the histories that older servers have left.
use super::{
    cases::{of_kind, with_zeros},
    generate::through_go,
    key_of, violation,
};
use crate::test_server::{TestServer, config, written};
use sampan_api::rpc::PatchType;
use serde_json::{Value, json};

#[tokio::test]
async fn zeros_are_stored_while_an_older_server_may_write_them_again() {
    let mut server = TestServer::start_as(|dir| {
        let mut older = config(dir);
        older.build.level = 11;
        older
    })
    .await;
    let (mut client, mut manifest) = (server.objects(), with_zeros("Deployment", 1));
    let host_network = |object: &Value| object["spec"]["template"]["spec"]["hostNetwork"].as_bool();
    assert_eq!(
        host_network(&written(&client.apply(manifest.clone()).await.unwrap())),
        Some(false)
    );
    manifest["spec"]["template"]["spec"]["containers"][0]["image"] = "other".into();
    let stored = written(&client.apply(manifest.clone()).await.unwrap());
    assert_eq!(host_network(&stored), Some(false));
    assert_eq!(
        violation("Go", &stored, client.put(&through_go(&stored), "", false).await),
        None
    );

    server.restart().await.unwrap();
    let mut client = server.objects();
    client
        .until("clusters.sampan.dev", "cluster", |cluster| {
            cluster["status"]["level"] != 11
        })
        .await;
    assert_eq!(violation("apply", &stored, client.apply(manifest).await), None);
    assert_eq!(
        host_network(&written(&client.apply(with_zeros("Deployment", 2)).await.unwrap())),
        None
    );
}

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
