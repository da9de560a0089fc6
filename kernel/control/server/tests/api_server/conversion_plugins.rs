//! Conversion of custom objects by plugins of the world `conversion`.
use crate::{
    custom_resources::{WIDGETS, two_versions, widget},
    test_server::{TestServer, written},
};
use sampan_api::rpc::{self, plugins_client::PluginsClient};
use serde_json::{Value, json};

const STORED: &str = "widgets.v1.example.com";

fn named(name: &str) -> rpc::PluginRequest {
    rpc::PluginRequest { name: name.to_owned() }
}

/// Loads `rename-fields` with the path of `spec.old` in v2, or without one the hostile plugin.
async fn load(server: &TestServer, name: &str, path: Option<&str>) {
    let (bytes, config) = match path {
        Some(path) => (
            sampan_builtin::component(test_plugins::OTHERS, "rename-fields"),
            json!({"fields": [{"v1": "spec.old", "v2": path}]}),
        ),
        None => (
            sampan_builtin::component(test_plugins::HOSTILE, "hostile-conversion"),
            json!({}),
        ),
    };
    let header = rpc::PluginHeader {
        name: name.to_owned(),
        slot: WIDGETS.to_owned(),
        config: config.to_string(),
        ..Default::default()
    };
    let chunk = rpc::PluginChunk {
        header: Some(header),
        data: bytes.unwrap().into(),
    };
    let mut plugins = PluginsClient::new(server.admin());
    plugins.load(futures::stream::iter([chunk])).await.unwrap();
}

async fn until_active(server: &TestServer, name: &str) {
    let is_active = |plugin: &Value| plugin["status"]["conditions"][0]["status"] == "True";
    server.objects().until("plugins.sampan.dev", name, is_active).await;
}

async fn activate(server: &TestServer, name: &str) {
    PluginsClient::new(server.admin()).activate(named(name)).await.unwrap();
    until_active(server, name).await;
}

fn second(name: &str) -> Value {
    let mut object = widget(name, json!({"new": 1}));
    object["apiVersion"] = json!("example.com/v2");
    object
}

async fn start() -> TestServer {
    let server = TestServer::start().await;
    let mut defined = two_versions();
    defined["spec"]["conversion"] = json!({"strategy": "Plugin"});
    server.objects().create(defined).await.unwrap();
    server
}

#[tokio::test]
async fn a_plugin_converts_is_shadowed_and_outlasts_a_restart() {
    let mut server = start().await;
    let (mut objects, mut plugins) = (server.objects(), PluginsClient::new(server.admin()));
    let error = objects.create(second("a")).await.unwrap_err();
    assert!(error.message.contains("--slot widgets.example.com"), "{error}");
    load(&server, "right", Some("spec.new")).await;
    load(&server, "wrong", Some("spec.other")).await;
    plugins.shadow(named("wrong")).await.unwrap();
    activate(&server, "right").await;
    let created = written(&objects.create(second("a")).await.unwrap());
    assert_eq!(created["spec"], json!({"new": 1}));
    assert_eq!(objects.get(STORED, "a").await.unwrap()["spec"], json!({"old": 1}));
    let request = rpc::PluginDiffRequest {
        name: "wrong".to_owned(),
        ..Default::default()
    };
    let newest = plugins.diff(request).await.unwrap().into_inner().differences.remove(0);
    assert_eq!(
        [newest.name, newest.active, newest.candidate],
        ["a", "convert to example.com/v2", "differ at .spec.new"]
    );
    activate(&server, "wrong").await;
    assert_eq!(objects.get(WIDGETS, "a").await.unwrap()["spec"], json!({}));
    plugins.rollback(named("wrong")).await.unwrap();
    drop((objects, plugins));
    server.restart().await.unwrap();
    let read = server.objects().get(WIDGETS, "a").await.unwrap();
    assert_eq!(read["spec"], json!({"new": 1}));
    server.stop().await;
}

#[tokio::test]
async fn a_failing_plugin_stores_nothing_and_is_rolled_back() {
    let server = start().await;
    let mut objects = server.objects();
    load(&server, "right", Some("spec.new")).await;
    load(&server, "hostile", None).await;
    activate(&server, "right").await;
    activate(&server, "hostile").await;
    for (name, why) in [
        ("refuse", "not this one"),
        ("move", "whose namespace is not"),
        ("loop", "did not end"),
        ("trap", "as it was told"),
    ] {
        let error = objects.create(second(name)).await.unwrap_err();
        let is_named = error
            .message
            .starts_with("conversion plugin \"hostile\" for example.com/v2");
        assert!(is_named && error.message.contains(why), "{error}");
        objects.get(STORED, name).await.unwrap_err();
    }
    until_active(&server, "right").await;
    objects.create(second("trap")).await.unwrap();
    server.stop().await;
}
