//! Tests of what operators decide about a plugin: its configuration and its grants.
use crate::{
    plugins::start,
    test_server::{TestServer, config_map, json_of, selection},
};
use sampan_api::{
    ApiError,
    plugin::{BuiltinPlugin, Mode, World},
    rpc::{self, plugins_client::PluginsClient},
};
use serde_json::{Value, json};
use std::time::Duration;

/// Returns the upload of a component in one chunk.
fn upload(bytes: &'static [u8], header: rpc::PluginHeader) -> impl futures::Stream<Item = rpc::PluginChunk> + Send {
    futures::stream::iter([rpc::PluginChunk {
        header: Some(header),
        data: bytes::Bytes::from_static(bytes),
    }])
}

/// Returns the header of a plugin with these grants.
fn granted(name: &str, grants: &[&str]) -> rpc::PluginHeader {
    rpc::PluginHeader {
        name: name.to_owned(),
        grants: grants.iter().map(|grant| (*grant).to_owned()).collect(),
        ..Default::default()
    }
}

#[tokio::test]
async fn an_unknown_key_in_a_configuration_is_refused_when_it_is_written() {
    let cases = [
        (
            "load-balancer",
            json!({"poool": ["192.0.2.0/28"]}),
            "unknown key \"poool\": did you mean \"pool\"?",
        ),
        (
            "node-lifecycle",
            json!({"nodeEvictionRat": 10}),
            "unknown key \"nodeEvictionRat\": did you mean \"nodeEvictionRate\"?",
        ),
        (
            "job",
            json!({"some": "thing"}),
            "unknown key \"some\": the plugin has no configuration",
        ),
        (
            "service",
            json!({"some": "thing"}),
            "unknown key \"some\": the plugin has no configuration",
        ),
    ];
    let builtins = cases
        .each_ref()
        .map(|&(name, ..)| sampan_builtin::declared(name).unwrap());
    let bench = start(&builtins, tempfile::tempdir().unwrap()).await;
    let mut client = bench.objects();
    for (name, config, words) in cases {
        let patch = json!({"spec": {"config": config}});
        let patched = client.patch("plugins.sampan.dev", name, rpc::PatchType::Merge, patch);
        let error = patched.await.unwrap_err();
        let cause = &error.causes[0];
        assert!(
            cause.field == "spec.config" && cause.message.contains(words),
            "{error:?}"
        );
        let stored = client.get("plugins.sampan.dev", name).await.unwrap();
        assert!(stored["spec"]["config"].is_null(), "{stored}");
    }
    let header = rpc::PluginHeader {
        name: "hub-and-spoke".to_owned(),
        slot: "routes".to_owned(),
        config: r#"{"hubs": "gateway"}"#.to_owned(),
        ..Default::default()
    };
    let hub = sampan_builtin::component(test_plugins::OTHERS, "hub-and-spoke").unwrap();
    let loaded = PluginsClient::new(bench.admin()).load(upload(hub, header)).await;
    let error = ApiError::from(loaded.unwrap_err());
    let words = "unknown key \"hubs\": did you mean \"hub\"?";
    assert!(error.to_string().contains(words), "{error}");
    bench.stop().await;
}

/// Otherwise the newer plugin would not start, and nothing would decide in its slot.
#[tokio::test]
async fn an_upgrade_removes_the_keys_that_only_the_older_plugin_accepted() {
    let builtin = |bytes: &'static [u8]| BuiltinPlugin {
        name: "a",
        world: World::Scheduler,
        slot: "test-slot",
        bytes,
        mode: Mode::Active,
        ..BuiltinPlugin::default()
    };
    // It accepts any configuration, and the newer one none.
    let older = sampan_builtin::component(test_plugins::HOSTILE, "hostile-scheduler").unwrap();
    let newer = sampan_builtin::component(sampan_builtin::PLUGINS, "spread").unwrap();
    let bench = start(&[builtin(older)], tempfile::tempdir().unwrap()).await;
    let patch = json!({"spec": {"config": {"some": "thing"}}});
    let kind = rpc::PatchType::Merge;
    let patched = bench.objects().patch("plugins.sampan.dev", "a", kind, patch).await;
    patched.unwrap();
    let TestServer { server, dir } = bench;
    server.unwrap().shutdown().await;

    let bench = start(&[builtin(newer)], dir).await;
    let mut client = bench.objects();
    let mut list_messages = async || -> Vec<Value> {
        let request = rpc::ListRequest {
            selection: selection("events"),
            ..Default::default()
        };
        let events = client.list(request).await.unwrap().objects;
        let events = events.iter().map(json_of);
        let of_upgrade = events.filter(|event| event["reason"] == "PluginConfigurationChanged");
        of_upgrade.map(|event| event["message"].clone()).collect()
    };
    let messages = test_support::until_async!(let messages = list_messages().await; !messages.is_empty(),
        within Duration::from_secs(180), every 10 ms, "no event reports the changed configuration");
    let plugin = client.get("plugins.sampan.dev", "a").await.unwrap();
    let (spec, message) = (&plugin["spec"], &plugin["status"]["message"]);
    assert_eq!(spec["digest"], sampan_state::digest_of(newer), "{plugin}");
    assert_eq!((&spec["config"], &spec["mode"]), (&json!({}), &json!("Active")));
    assert_eq!(messages, std::slice::from_ref(message));
    let words = "unknown key \"some\": the plugin has no configuration (its value was \"thing\")";
    assert!(message.as_str().unwrap().contains(words), "{message}");
    bench.stop().await;
}

#[tokio::test]
async fn a_controller_has_the_grants_that_it_was_given() {
    let bench = start(&[], tempfile::tempdir().unwrap()).await;
    let bytes = sampan_builtin::component(test_plugins::HOSTILE, "hostile-controller").unwrap();
    let mut plugins = PluginsClient::new(bench.admin());
    let chunks = |grants: &[&str]| upload(bytes, granted("loaded", grants));
    let found = plugins.inspect(chunks(&[])).await.unwrap().into_inner();
    assert_eq!(found.grants, ["read:*", "write:*"]);
    let loaded = plugins.load(chunks(&["read:secrets"])).await.unwrap().into_inner();
    let loaded = json_of(&loaded);
    assert_eq!(loaded["spec"]["grants"], json!(["read:*", "read:secrets", "write:*"]));

    // By hand, a controller has only those that its manifest lists.
    let by_hand = json!({"apiVersion": "sampan.dev/v1", "kind": "Plugin", "metadata": {"name": "mine"},
        "spec": {"world": "controller", "digest": loaded["spec"]["digest"]}});
    let mut client = bench.objects();
    client.create(by_hand).await.unwrap();
    let mine = client.get("plugins.sampan.dev", "mine").await.unwrap();
    assert_eq!(mine["spec"]["grants"], Value::Null);
    client.create(config_map("seen", "v")).await.unwrap();
    plugins
        .activate(rpc::PluginRequest {
            name: "mine".to_owned(),
        })
        .await
        .unwrap();
    let is_denied = |plugin: &Value| {
        plugin["status"]
            .to_string()
            .contains("the grants of its Plugin object lack")
    };
    client.until("plugins.sampan.dev", "mine", is_denied).await;
    bench.stop().await;
}

#[tokio::test]
async fn secrets_need_consent_once_for_each_plugin() {
    let bench = start(&[], tempfile::tempdir().unwrap()).await;
    // It watches all resources, and declares nothing.
    let bytes = sampan_builtin::component(sampan_builtin::PLUGINS, "garbage-collector").unwrap();
    let mut plugins = PluginsClient::new(bench.admin());
    let mine = |grants: &[&str]| upload(bytes, granted("mine", grants));
    let both = ["read:secrets", "write:secrets"];
    let found = plugins.inspect(mine(&[])).await.unwrap().into_inner();
    assert_eq!(found.grants_to_confirm, both);
    let error = ApiError::from(plugins.load(mine(&[])).await.unwrap_err());
    let words = "load it with --grant read:secrets --grant write:secrets";
    assert!(error.to_string().contains(words), "{error}");
    let loaded = plugins.load(mine(&both)).await.unwrap().into_inner();
    let all = json!(["read:*", "read:secrets", "write:*", "write:secrets"]);
    assert_eq!(json_of(&loaded)["spec"]["grants"], all);

    // Once it is loaded, it keeps them without a question. Another one does not get them.
    let found = plugins.inspect(mine(&[])).await.unwrap().into_inner();
    assert_eq!(found.grants_to_confirm, [""; 0]);
    let again = plugins.load(mine(&[])).await.unwrap().into_inner();
    assert_eq!(json_of(&again)["spec"]["grants"], all);
    assert!(plugins.load(upload(bytes, granted("other", &[]))).await.is_err());
    bench.stop().await;
}
