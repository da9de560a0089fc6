//! Plugins of the world `admission`.
use super::assert_refused;
use crate::test_server::{Client, TestServer, config_map, pod_on, written};
use sampan_api::rpc::{self, objects_client::ObjectsClient, plugins_client::PluginsClient};
use serde_json::{Value, json};

pub fn named(name: &str) -> rpc::PluginRequest {
    rpc::PluginRequest { name: name.to_owned() }
}

/// Loads `guardrails` with a config, or without one the hostile plugin, into the slot `rules`.
async fn load(server: &TestServer, name: &str, config: Option<Value>) {
    load_into("rules", server, name, config).await;
}

pub async fn load_into(slot: &str, server: &TestServer, name: &str, config: Option<Value>) {
    let bytes = match config {
        Some(_) => sampan_builtin::component(test_plugins::OTHERS, "guardrails"),
        None => sampan_builtin::component(test_plugins::HOSTILE, "hostile-admission"),
    };
    let config = config.unwrap_or(json!({})).to_string();
    let header = rpc::PluginHeader {
        name: name.to_owned(),
        slot: slot.to_owned(),
        config,
        ..Default::default()
    };
    let chunk = rpc::PluginChunk {
        header: Some(header),
        data: bytes.unwrap().into(),
    };
    PluginsClient::new(server.admin())
        .load(futures::stream::iter([chunk]))
        .await
        .unwrap();
}

fn timed_reviews() -> u64 {
    let text = sampan_metrics::text();
    let count = text
        .lines()
        .find_map(|line| line.strip_prefix("sampan_admission_seconds_count "));
    count.unwrap().parse().unwrap()
}

pub async fn until_active(server: &TestServer, name: &str) {
    let is_active = |plugin: &Value| plugin["status"]["conditions"][0]["status"] == "True";
    server.objects().until("plugins.sampan.dev", name, is_active).await;
}

pub async fn activate(server: &TestServer, name: &str) {
    PluginsClient::new(server.admin()).activate(named(name)).await.unwrap();
    until_active(server, name).await;
}

#[tokio::test]
async fn a_plugin_decides_is_shadowed_and_outlasts_a_restart() {
    let mut server = TestServer::start().await;
    let (mut client, mut plugins) = (server.objects(), PluginsClient::new(server.admin()));
    load(&server, "lax", Some(json!({"labels": {"team": "none"}}))).await;
    load(&server, "strict", Some(json!({"registries": ["example.com"]}))).await;
    plugins.shadow(named("strict")).await.unwrap();
    activate(&server, "lax").await;
    assert_eq!(
        written(&client.create(pod_on("a", "")).await.unwrap())["metadata"]["labels"]["team"],
        "none"
    );
    let diff = plugins
        .diff(rpc::PluginDiffRequest {
            name: "strict".to_owned(),
            ..Default::default()
        })
        .await
        .unwrap()
        .into_inner();
    let differences: Vec<_> = diff
        .differences
        .iter()
        .map(|one| (&*one.active, &*one.candidate))
        .collect();
    assert_eq!(
        differences,
        [
            ("allow", "deny: the image i must be from example.com"),
            ("change", "allow")
        ]
    );
    activate(&server, "strict").await;
    let words =
        "pods \"b\" is forbidden: admission plugin \"strict\" denied the request: the image i must be from example.com";
    let before = timed_reviews();
    assert_refused(client.create(pod_on("b", "")).await, words);
    assert!(timed_reviews() > before);
    drop((client, plugins));
    server.restart().await.unwrap();
    assert_refused(server.objects().create(pod_on("b", "")).await, words);
    PluginsClient::new(server.admin())
        .rollback(named("strict"))
        .await
        .unwrap();
    until_active(&server, "lax").await;
    server.objects().create(pod_on("b", "")).await.unwrap();
    server.stop().await;
}

/// Returns the client of a user who may only create ConfigMaps.
async fn writer(server: &TestServer) -> Client {
    let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": "ann"},
        "rules": [{"apiGroups": [""], "resources": ["configmaps"], "verbs": ["create"]}]});
    let binding = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding",
        "metadata": {"name": "ann"}, "subjects": [{"kind": "User", "name": "ann"}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "ann"}});
    for object in [role, binding] {
        server.objects().create(object).await.unwrap();
    }
    let pair = server.server().authority().issue_client("ann", "devs").unwrap();
    Client(ObjectsClient::new(server.channel(Some(&pair))))
}

#[tokio::test]
async fn a_failure_refuses_the_write_and_only_an_administrator_rolls_back_to_another_plugin() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    load(&server, "hostile", None).await;
    activate(&server, "hostile").await;
    for (name, words) in [
        ("trap", "as it was told"),
        ("loop", "did not end"),
        ("trap", "trapped"),
        ("move", "cannot be changed"),
        ("trap", "trapped"),
    ] {
        assert_refused(client.create(config_map(name, "v")).await, words);
    }
    client.create(config_map("fine", "v")).await.unwrap();
    load(&server, "good", Some(json!({}))).await;
    activate(&server, "good").await;
    activate(&server, "hostile").await;
    let mut writer = writer(&server).await;
    let dry_run = rpc::CreateRequest {
        json: config_map("trap", "v").to_string().into(),
        dry_run: true,
        ..Default::default()
    };
    // These failures do not count, so the plugin still decides below.
    for _ in 0..20 {
        assert_refused(writer.create(config_map("trap", "v")).await, "trapped");
        assert_refused(client.0.create(dry_run.clone()).await.map_err(Into::into), "trapped");
    }
    for _ in 0..3 {
        assert_refused(
            client.create(config_map("trap", "v")).await,
            "admission plugin \"hostile\" failed",
        );
    }
    until_active(&server, "good").await;
    client.create(config_map("trap", "v")).await.unwrap();
    server.stop().await;
}
