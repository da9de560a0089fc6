//! Tests of who may read the history of objects.
use crate::{
    admission::{namespace, within},
    roles::{binding, channel},
    test_server::{TestServer, config_map, config_with},
};
use sampan_api::{
    Key,
    rpc::{self, history_client::HistoryClient, history_request::About},
};
use serde_json::json;
use std::time::Duration;
use tonic::transport::Channel;

/// Returns the values that the changes of the ConfigMap `team/app` have set.
async fn values(channel: Channel) -> Vec<String> {
    let request = rpc::HistoryRequest {
        about: Some(About::Key((&Key::new("configmaps", "team", "app")).into())),
        limit: 0,
    };
    let records = HistoryClient::new(channel)
        .read(request)
        .await
        .unwrap()
        .into_inner()
        .records;
    let changes = records.into_iter().flat_map(|record| record.changes);
    changes.map(|change| change.after.replace('"', "")).collect()
}

async fn move_in(server: &TestServer, tenant: &str) {
    let mut client = server.objects();
    client.create(namespace("team", json!({}))).await.unwrap();
    client
        .create(within("team", binding("RoleBinding", "view", tenant)))
        .await
        .unwrap();
    client.create(within("team", config_map("app", "first"))).await.unwrap();
    client.replace(within("team", config_map("app", tenant))).await.unwrap();
}

#[tokio::test]
async fn a_tenant_reads_nothing_from_an_earlier_namespace_of_the_same_name() {
    let server = TestServer::start_as(|dir| config_with("garbage-collector", dir)).await;
    let mut client = server.objects();
    move_in(&server, "former").await;
    client.delete("namespaces", "team").await.unwrap();
    test_support::until_async!(client.get("namespaces", "team").await.is_err(), within Duration::from_secs(60), every 5 ms, "it stays");

    move_in(&server, "newcomer").await;

    assert_eq!(values(channel(&server, "newcomer")).await, ["newcomer"]);
    assert_eq!(values(server.admin()).await, ["former", "newcomer"]);
    server.stop().await;
}
