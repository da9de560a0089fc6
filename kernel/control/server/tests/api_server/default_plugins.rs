//! Tests of the slots that are never empty, with the controller `restart-on-change`, and of when built-in plugins are stored.
use crate::test_server::{TestServer, config, config_map, config_with, deployment};
use sampan_api::rpc::{self, plugins_client::PluginsClient};
use sampan_state::features;
use serde_json::json;

const PLUGIN: &str = "restart-on-change";

/// Changes the ConfigMap of the Deployment, and waits for the rollout with this generation.
async fn roll_out(server: &TestServer, generation: u32) {
    let mut client = server.objects();
    client.apply(config_map("conf", &generation.to_string())).await.unwrap();
    client
        .until("deploy", "web", |web| web["metadata"]["generation"] == generation)
        .await;
}

#[tokio::test]
async fn a_default_plugin_decides_also_after_its_removal() {
    let server = TestServer::start_as(|dir| config_with(PLUGIN, dir)).await;
    let mut web = deployment("web", 1, "web:1");
    web["metadata"]["annotations"] = json!({"sampan.dev/restart-on-change": "true"});
    web["spec"]["template"]["spec"]["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": "conf"}}]);
    server.objects().apply(web).await.unwrap();
    roll_out(&server, 2).await;

    let removal = rpc::RemovePluginRequest {
        name: PLUGIN.to_owned(),
        force: true,
    };
    PluginsClient::new(server.admin()).remove(removal).await.unwrap();
    roll_out(&server, 3).await;
    server.stop().await;
}

/// A server of the level before could misread what they ask for.
#[tokio::test]
async fn the_plugins_of_a_build_are_stored_only_after_its_level_is_in_force() {
    let mut server = TestServer::start_as(|dir| {
        let mut older = config(dir);
        older.build.level -= 1;
        older
    })
    .await;
    let before = server.server().replica().snapshot().revision();
    let binder = "volume-binder";
    server.restart_as(|dir| config_with(binder, dir)).await.unwrap();
    server.objects().until("plugins.sampan.dev", binder, |_| true).await;
    let events = server.server().replica().snapshot().since(before).unwrap();
    let raised = events.iter().position(|event| {
        event.key == features::key() && event.object.field_value("status")["level"] == features::LEVEL
    });
    let stored = events.iter().position(|event| *event.key.name == *binder);
    assert!(raised.unwrap() < stored.unwrap());
    server.stop().await;
}
