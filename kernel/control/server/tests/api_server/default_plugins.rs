//! Tests of the slots that are never empty, with the controller `restart-on-change`.
use crate::test_server::{TestServer, config_map, config_with, deployment};
use sampan_api::{
    Reason,
    rpc::{self, plugins_client::PluginsClient},
};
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
async fn a_default_plugin_decides_before_its_object_exists_and_after_its_removal() {
    let mut server = TestServer::start_as(|dir| {
        let mut config = config_with(PLUGIN, dir);
        config.build.level = 10;
        config
    })
    .await;
    let mut web = deployment("web", 1, "web:1");
    web["metadata"]["annotations"] = json!({"sampan.dev/restart-on-change": "true"});
    web["spec"]["template"]["spec"]["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": "conf"}}]);
    server.objects().apply(web).await.unwrap();
    roll_out(&server, 2).await;
    // A leader of level 10 would run the plugin beside its native loop.
    let missing = server.objects().get("plugins.sampan.dev", PLUGIN).await.unwrap_err();
    assert_eq!(missing.reason, Reason::NotFound);

    server.restart_as(|dir| config_with(PLUGIN, dir)).await.unwrap();
    server
        .objects()
        .until("plugins.sampan.dev", PLUGIN, |plugin| {
            plugin["spec"]["mode"] == "Active"
        })
        .await;
    roll_out(&server, 3).await;

    let removal = rpc::RemovePluginRequest {
        name: PLUGIN.to_owned(),
        force: true,
    };
    PluginsClient::new(server.admin()).remove(removal).await.unwrap();
    roll_out(&server, 4).await;
    server.stop().await;
}
