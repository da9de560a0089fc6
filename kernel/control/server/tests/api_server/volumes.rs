//! Tests of the metadata of volumes, and of the rights to their files.
use crate::test_server::TestServer;
use sampan_api::{
    Key, Operation, Plan, Write,
    rpc::{self, volumes_client::VolumesClient},
    storage,
};
use serde_json::json;

#[tokio::test]
async fn a_plan_cannot_give_a_volume_another_node() {
    let server = TestServer::start().await;
    let mut objects = server.objects();
    let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume",
        "metadata": {"name": "v", "labels": {storage::NODE_LABEL: "n1"}},
        "spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"},
            "csi": {"driver": "local", "volumeHandle": "v"}}});
    objects.create(volume).await.unwrap();
    for (metadata, is_allowed) in [
        (json!({"labels": {"disk": "fast"}}), true),
        (json!({"labels": {storage::NODE_LABEL: "n2"}}), false),
        (json!({"annotations": {storage::MOVE_TO: "n2"}}), false),
    ] {
        let merge = Operation::Merge(json!({"metadata": metadata}));
        let plan = Plan::from(Write::new(Key::new(storage::VOLUMES, "", "v"), merge));
        let result = objects.commit(vec![(&plan).into()], "").await.unwrap().remove(0);
        assert_eq!(result.is_ok(), is_allowed, "{metadata}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_node_cannot_reach_the_files_of_volumes() {
    let server = TestServer::start().await;
    let mut client = VolumesClient::new(server.agent("n1"));
    let codes = [
        client
            .measure(rpc::MeasureVolumesRequest::default())
            .await
            .unwrap_err()
            .code(),
        client
            .browse(rpc::BrowseVolumeRequest::default())
            .await
            .unwrap_err()
            .code(),
        client.export(rpc::VolumeClaim::default()).await.unwrap_err().code(),
        client.import(futures::stream::empty()).await.unwrap_err().code(),
        client
            .erase(rpc::EraseVolumeRequest::default())
            .await
            .unwrap_err()
            .code(),
    ];
    assert_eq!(codes, [tonic::Code::PermissionDenied; 5]);
    server.stop().await;
}

#[tokio::test]
async fn only_a_node_that_has_had_an_agent_may_keep_deleted_volumes() {
    let server = TestServer::start().await;
    crate::nodes::register(&server, "away").await;
    let bare = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "bare"}});
    server.objects().create(bare).await.unwrap();

    let request = rpc::MeasureVolumesRequest { only_deleted: true };
    let measured = VolumesClient::new(server.admin()).measure(request).await.unwrap();
    let silent = Vec::from_iter(measured.get_ref().problems.iter().map(|problem| problem.node.as_str()));
    assert_eq!(silent, ["away"]);
    server.stop().await;
}
