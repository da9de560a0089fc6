//! Tests of stored plugins that cannot be loaded.
use crate::{
    admission::{
        assert_refused,
        plugins::{activate, load_into, named},
    },
    node_rights::store,
    test_server::{TestServer, config_map, config_with, pod_on},
};
use sampan_api::{
    ApiError, Key, Operation, Write,
    plugin::{BUILTIN, RESOURCE},
    rpc::{self, plugins_client::PluginsClient},
};
use serde_json::{Value, json};

/// An empty component, which implements no contract.
const EMPTY: &[u8] = b"\0asm\x0d\0\x01\0";

async fn store_empty_component(server: &TestServer) -> String {
    server.server().replica().put_blob(EMPTY.into()).await.unwrap()
}

/// Changes a plugin without the tests of the API, which is what an upgrade does to one that it no longer runs.
async fn change(server: &TestServer, name: &str, patch: Value) {
    let write = Write::new(Key::new(RESOURCE, "", name), Operation::Merge(patch));
    server.server().replica().commit_one(write.into()).await.unwrap();
}

async fn store_plugin(server: &TestServer, name: &str, spec: Value) {
    store(
        server,
        json!({"apiVersion": "sampan.dev/v1", "kind": "Plugin", "metadata": {"name": name}, "spec": spec}),
    )
    .await;
}

/// Waits until the status names the failure and the step, and returns the plugin's mode.
async fn mode_after_failure(server: &TestServer, name: &str) -> Value {
    let has_failed = |plugin: &Value| plugin["status"]["conditions"].to_string().contains("LoadFailed");
    let plugin = server.objects().until(RESOURCE, name, has_failed).await;
    let message = plugin["status"]["message"].as_str().unwrap();
    assert_eq!(plugin["status"]["phase"], "Failed");
    assert!(
        message.contains("cannot be loaded") && message.contains("--replace"),
        "{message}"
    );
    plugin["spec"]["mode"].clone()
}

async fn remove(server: &TestServer, name: &str) {
    let request = rpc::RemovePluginRequest {
        name: name.to_owned(),
        force: true,
    };
    PluginsClient::new(server.admin()).remove(request).await.unwrap();
}

#[tokio::test]
async fn an_admission_plugin_refuses_its_writes_until_it_loads() {
    let mut server = TestServer::start().await;
    load_into("rules", &server, "lax", Some(json!({}))).await;
    load_into("rules", &server, "strict", Some(json!({"registries": ["example.com"]}))).await;
    for name in ["lax", "strict"] {
        activate(&server, name).await;
    }
    let guardrails = sampan_builtin::component(test_plugins::OTHERS, "guardrails").unwrap();
    let later = [guardrails, &[0, 2, 1, b'2'][..]].concat();
    change(
        &server,
        "strict",
        json!({"spec": {"digest": sampan_state::digest_of(&later)}}),
    )
    .await;
    assert_eq!(mode_after_failure(&server, "strict").await, "Active");

    server.restart().await.unwrap();
    let mut client = server.objects();
    assert_refused(
        client.create(pod_on("a", "")).await,
        "needs the plugin \"strict\", but it cannot be loaded",
    );
    client.create(config_map("beyond-its-rules", "v")).await.unwrap();

    // The cause passes, and no Plugin object changes.
    server.server().replica().put_blob(later.into()).await.unwrap();
    let plugin = client
        .until(RESOURCE, "strict", |plugin| plugin["status"]["phase"] == "Ready")
        .await;
    assert!(!plugin["status"].to_string().contains("LoadFailed"), "{plugin}");
    assert_refused(client.create(pod_on("a", "")).await, "must be from example.com");
    server.stop().await;
}

#[tokio::test]
async fn one_whose_rules_are_unknown_refuses_all_writes_until_it_is_removed() {
    let server = TestServer::start().await;
    let (mut client, digest) = (server.objects(), store_empty_component(&server).await);
    let spec = json!({"world": "admission", "slot": "old", "mode": "Active", "digest": digest});
    store_plugin(&server, "old", spec).await;
    assert_eq!(mode_after_failure(&server, "old").await, "Active");
    assert_refused(
        client.create(config_map("a", "v")).await,
        "sampan plugin remove old --force",
    );

    remove(&server, "old").await;
    client.create(config_map("a", "v")).await.unwrap();
    server.stop().await;
}

#[tokio::test]
async fn a_scheduler_gives_way_and_cannot_be_activated_and_plugins_of_nodes_stay_active() {
    let server = TestServer::start_as(|dir| config_with("scheduler", dir)).await;
    let (mut client, digest) = (server.objects(), store_empty_component(&server).await);
    change(&server, "scheduler", json!({"spec": {"mode": "LastGood"}})).await;
    for (world, slot, mode) in [
        ("scheduler", "default-scheduler", "Standby"),
        ("ingress", "ingress", "Active"),
        ("network", "network-policy", "Active"),
    ] {
        let (name, spec) = (
            format!("own-{world}"),
            json!({"world": world, "slot": slot, "mode": "Active", "digest": digest}),
        );
        store_plugin(&server, &name, spec).await;
        assert_eq!(mode_after_failure(&server, &name).await, mode, "{world}");
    }
    assert_eq!(
        client.get(RESOURCE, "scheduler").await.unwrap()["spec"]["mode"],
        "Active"
    );

    let activated = PluginsClient::new(server.admin())
        .activate(named("own-scheduler"))
        .await;
    assert_refused(activated.map_err(ApiError::from), "cannot be loaded");
    for mode in ["Active", "Shadow"] {
        let patch = json!({"spec": {"mode": mode}});
        let request = rpc::PatchRequest {
            key: Some(crate::test_server::key(RESOURCE, "own-scheduler")),
            r#type: rpc::PatchType::Merge.into(),
            patch: patch.to_string().into(),
            field_manager: "kubectl-patch".to_owned(),
            ..Default::default()
        };
        assert_refused(
            client.0.patch(request).await.map_err(ApiError::from),
            "cannot be loaded",
        );
    }
    server.stop().await;
}

#[tokio::test]
async fn this_builds_component_runs_for_a_built_in_plugin_of_another_build() {
    let server = TestServer::start_as(|dir| config_with("spread", dir)).await;
    let (mut client, digest) = (server.objects(), store_empty_component(&server).await);
    let stored = json!({"apiVersion": "sampan.dev/v1", "kind": "Plugin",
        "metadata": {"name": "spread.previous", "annotations": {BUILTIN: digest}},
        "spec": {"world": "scheduler", "slot": "default-scheduler", "mode": "Active", "digest": digest}});
    store(&server, stored).await;

    let decides = |plugin: &Value| plugin["status"]["conditions"][0]["reason"] == "PluginDecides";
    client.until(RESOURCE, "spread.previous", decides).await;
    server.stop().await;
}
