//! Tests of the feature levels of volumes, of their metadata, and of the rights to their files.
use crate::test_server::{TestServer, config, pod_on};
use sampan_api::{
    Key, Operation, Plan, Write,
    rpc::{self, volumes_client::VolumesClient},
    storage,
};
use sampan_server::{Server, cluster_object::Build};
use serde_json::json;

#[tokio::test]
async fn pods_get_only_volumes_that_all_servers_understand() {
    let dir = tempfile::tempdir().unwrap();
    let mut older = config(dir.path());
    older.build = Build {
        version: "0.0.9".to_owned(),
        level: 7,
    };
    let server = TestServer {
        server: Some(Server::start(older).await.unwrap()),
        dir,
    };
    for (volume, expected) in [
        (
            json!({"name": "v", "persistentVolumeClaim": {"claimName": "c"}}),
            "features of level 8",
        ),
        (
            json!({"name": "v", "image": {"reference": "i:1"}}),
            "features of level 9",
        ),
        (json!({"name": "v", "emptyDir": {}}), "created"),
    ] {
        let mut pod = pod_on("p", "n1");
        pod["spec"]["volumes"] = json!([volume]);
        let result = server.objects().create(pod).await;
        let result = result.map_or_else(|error| error.message, |_| "created".to_owned());
        assert!(result.contains(expected), "{result}");
    }
    server.stop().await;
}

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
        client.measure(rpc::MeasureVolumesRequest {}).await.unwrap_err().code(),
        client
            .browse(rpc::BrowseVolumeRequest::default())
            .await
            .unwrap_err()
            .code(),
        client.export(rpc::VolumeClaim::default()).await.unwrap_err().code(),
        client.import(futures::stream::empty()).await.unwrap_err().code(),
    ];
    assert_eq!(codes, [tonic::Code::PermissionDenied; 4]);
    server.stop().await;
}
