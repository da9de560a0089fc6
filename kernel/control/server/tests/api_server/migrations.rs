//! Tests of a server whose cluster is still at the level of 0.5, and of the rise from there.
use crate::test_server::{TestServer, config, config_with, pod_on};
use sampan_api::{
    Key, Operation, Plan, Write,
    plugin::{self, BUILTIN},
    rpc::{self, trust_client::TrustClient},
    version::OLDEST_PEER_LEVEL,
};
use sampan_server::ServerConfig;
use sampan_state::features;
use serde_json::json;
use tonic::Streaming;

fn of_0_5(mut config: ServerConfig) -> ServerConfig {
    config.build.level = OLDEST_PEER_LEVEL;
    config
}

async fn commit(server: &TestServer, key: Key, operation: Operation) {
    let plan = Plan::from(Write::new(key, operation));
    server.server().replica().commit_one(plan).await.unwrap();
}

async fn follow(server: &TestServer) -> Streaming<rpc::TrustUpdate> {
    let mut client = TrustClient::new(server.agent("n1"));
    client
        .follow(rpc::FollowTrustRequest::default())
        .await
        .unwrap()
        .into_inner()
}

/// An agent of 0.5 takes an update without the list for that of an older server.
async fn next_limits(updates: &mut Streaming<rpc::TrustUpdate>) -> Vec<String> {
    updates.message().await.unwrap().unwrap().kept_defaults.unwrap().names
}

#[tokio::test]
async fn agents_get_the_kept_limits_before_and_after_they_become_a_configuration() {
    let mut server = TestServer::start_as(|dir| of_0_5(config(dir))).await;
    let choices = json!({"outside-backends": false, "audit-exec-commands": false});
    let status = json!({"status": {"defaultsVersion": "0.3", "keptDefaults": choices}});
    commit(&server, features::key(), Operation::MergeStatus(status)).await;
    assert_eq!(next_limits(&mut follow(&server).await).await, ["ingress-addresses"]);

    server.restart().await.unwrap();
    let (state, mut updates) = (server.server().replica().snapshot(), follow(&server).await);
    assert_eq!(features::in_force(&state), features::LEVEL);
    assert_eq!(next_limits(&mut updates).await, ["ingress-addresses"]);
    let warned = |name: &str| {
        state
            .get(&Key::new("events", "default", &format!("cluster.{name}")))
            .is_some()
    };
    assert_eq!(["node-proxy-logs", "audit-exec-commands"].map(warned), [true, false]);

    let configuration = |addresses: &str| {
        json!({"apiVersion": "sampan.dev/v1", "kind": "NetworkConfiguration", "metadata": {"name": "default"},
            "ingressAddresses": addresses, "ingressBackends": "Cluster"})
    };
    let misspelt = server.objects().apply(configuration("node")).await.unwrap_err();
    assert!(misspelt.to_string().contains("ingressAddresses"), "{misspelt}");
    server.objects().apply(configuration("All")).await.unwrap();
    while next_limits(&mut updates).await != ["outside-backends"] {}
    server.stop().await;
}

#[tokio::test]
async fn settings_move_from_the_active_plugins_to_the_cluster() {
    let mut server = TestServer::start_as(|dir| of_0_5(config(dir))).await;

    // A controller that cannot be loaded would be rolled back. This one takes any configuration, and only nodes load the others.
    let bytes = sampan_builtin::component(test_plugins::HOSTILE, "hostile-controller-02").unwrap();
    let digest = server.server().replica().put_blob(bytes.to_vec().into()).await.unwrap();
    let networks = json!({"trustedNetworks": ["192.0.2.0/24"]});
    for (name, world, slot, mode, config) in [
        (
            "a-standby",
            "network",
            "routes",
            "Standby",
            json!({"trustedNetworks": ["10.0.0.0/8"]}),
        ),
        ("routes", "network", "routes", "Active", networks),
        (
            "nodes",
            "controller",
            "node-lifecycle",
            "Active",
            json!({"evictionSeconds": 3600}),
        ),
    ] {
        let object = json!({"apiVersion": "sampan.dev/v1", "kind": "Plugin", "metadata": {"name": name},
            "spec": {"world": world, "slot": slot, "mode": mode, "digest": digest, "config": config}});
        let object = sampan_api::Object::from_value(&object).unwrap();
        commit(&server, object.key().unwrap(), Operation::Create(object)).await;
    }
    let trusted =
        async |updates: &mut Streaming<rpc::TrustUpdate>| updates.message().await.unwrap().unwrap().trusted_networks;
    assert_eq!(trusted(&mut follow(&server).await).await, ["192.0.2.0/24"]);

    server.restart().await.unwrap();
    let state = server.server().replica().snapshot();
    let mut updates = follow(&server).await;
    assert_eq!(features::in_force(&state), features::LEVEL);
    assert_eq!(sampan_kinds::eviction_configuration::eviction_seconds(&state), 3600);
    assert_eq!(trusted(&mut updates).await, ["192.0.2.0/24"]);

    // The plugin still has its key, which no longer counts.
    commit(
        &server,
        sampan_kinds::network_configuration::key(),
        Operation::Delete(Default::default()),
    )
    .await;
    while !trusted(&mut updates).await.is_empty() {}
    server.stop().await;
}

#[tokio::test]
async fn a_built_in_plugin_whose_stored_bytes_cannot_be_loaded_decides_with_those_of_this_build() {
    let server = TestServer::start_as(|dir| of_0_5(config_with("spread", dir))).await;
    let (replica, mut client) = (server.server().replica(), server.objects());

    // An older member keeps the stored bytes from being renewed.
    let member = json!({"apiVersion": "sampan.dev/v1", "kind": "Member", "metadata": {"name": "older"},
        "spec": {"id": 7, "address": "127.0.0.1:1", "standby": true}, "status": {"version": "0.5.0+older", "level": 13}});
    let status = json!({"allocatable": {"cpu": "4", "memory": "4Gi", "pods": "10"},
        "conditions": [{"type": "Ready", "status": "True"}]});
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"}, "status": status});
    for object in [member, node] {
        let object = sampan_api::Object::from_value(&object).unwrap();
        commit(&server, object.key().unwrap(), Operation::Create(object)).await;
    }

    // A component without exports fits no contract. Only its own scheduler places a pod with this scheduler's name.
    let digest = replica.put_blob(b"\0asm\x0d\0\x01\0"[..].into()).await.unwrap();
    let patch = json!({"metadata": {"annotations": {BUILTIN: digest}}, "spec": {"digest": digest, "mode": "Active", "slot": "own"}});
    commit(
        &server,
        Key::new(plugin::RESOURCE, "", "spread"),
        Operation::Merge(patch),
    )
    .await;
    let mut pod = pod_on("p", "");
    pod["spec"]["schedulerName"] = "own".into();
    client.create(pod).await.unwrap();

    client.until("pods", "p", |pod| pod["spec"]["nodeName"] == "n1").await;
    let spread = client.get(plugin::RESOURCE, "spread").await.unwrap();
    assert_eq!(
        [&spread["spec"]["mode"], &spread["spec"]["digest"]],
        ["Active", &digest]
    );
    server.stop().await;
}
