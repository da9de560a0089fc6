//! The admission contract 0.2: the whole request, and reads of the cluster.
use super::{
    assert_refused,
    plugins::{activate, named, until_active},
    with,
};
use crate::test_server::{TestServer, config_map};
use sampan_api::{
    ApiError, plugin,
    rpc::{self, plugins_client::PluginsClient},
};
use serde_json::{Value, json};

/// Loads the plugin that makes the calls which objects name, into the slot `rules`.
pub async fn load(server: &TestServer, name: &str, config: Value, grants: &[&str]) -> Result<(), ApiError> {
    let header = rpc::PluginHeader {
        name: name.to_owned(),
        slot: "rules".to_owned(),
        config: config.to_string(),
        grants: grants.iter().map(|grant| (*grant).to_owned()).collect(),
        ..Default::default()
    };
    let bytes = sampan_builtin::component(test_plugins::HOSTILE, "hostile-admission-02").unwrap();
    let chunks = futures::stream::iter([rpc::PluginChunk {
        header: Some(header),
        data: bytes.into(),
    }]);
    PluginsClient::new(server.admin()).load(chunks).await?;
    Ok(())
}

pub fn calling(name: &str, call: &str) -> Value {
    with(
        config_map(name, "v"),
        json!({"metadata": {"annotations": {"call": call}}}),
    )
}

/// Returns the result of a call of the active plugin.
async fn ask(server: &TestServer, call: &str) -> String {
    let message = server
        .objects()
        .apply(calling("probe", call))
        .await
        .unwrap_err()
        .message;
    message.split_once("denied the request: ").expect(&message).1.to_owned()
}

async fn ask_json(server: &TestServer, call: &str) -> Value {
    let answer = ask(server, call).await;
    serde_json::from_str(&answer).expect(&answer)
}

async fn start(reads: &str) -> TestServer {
    let server = TestServer::start().await;
    load(&server, "reader", json!({"reads": reads}), &[]).await.unwrap();
    activate(&server, "reader").await;
    server
}

#[tokio::test]
async fn a_plugin_sees_the_whole_request_and_reads_only_by_grants() {
    let server = start("").await;
    let mut client = server.objects();
    let labelled = json!({"metadata": {"labels": {"app": "web"}}});
    client.create(with(config_map("probe", "old"), labelled)).await.unwrap();
    let request = ask_json(&server, "request").await;
    assert_eq!(
        request["kind"],
        json!({"group": "", "version": "v1", "kind": "ConfigMap"})
    );
    assert_eq!(request["options"]["kind"], "UpdateOptions");
    assert_eq!(request["oldObject"]["data"], config_map("", "old")["data"]);
    assert_eq!(request["object"]["data"], config_map("", "v")["data"]);
    assert!(request["uid"].is_string());
    assert_eq!(ask_json(&server, "namespace").await["metadata"]["name"], "default");
    assert_eq!(ask(&server, "audit").await, "false");
    assert_eq!(ask(&server, "kinds").await, "");
    let may = |group: &str| {
        format!(
            "allowed|{}",
            json!({"groups": [group], "resourceAttributes": {"verb": "get", "resource": "pods"}})
        )
    };
    for call in [
        "get|v1|ConfigMap|default|probe",
        "list|v1|ConfigMap|||",
        "revision|v1|ConfigMap",
    ] {
        assert!(ask(&server, call).await.contains("--grant read:configmaps"), "{call}");
    }
    assert!(ask(&server, &may("a")).await.contains("read:subjectaccessreviews"));

    let patch = json!({"spec": {"grants": ["read:*"]}});
    client
        .patch(plugin::RESOURCE, "reader", rpc::PatchType::Merge, patch)
        .await
        .unwrap();
    client.create(config_map("large", &"a".repeat(900_000))).await.unwrap();
    for (call, start) in [
        (
            "get|v1|ConfigMap|default|probe",
            r#"{"apiVersion":"v1","kind":"ConfigMap""#,
        ),
        ("get|v1|ConfigMap|default|none", "null"),
        ("get|v1|ConfigMap||probe", "a ConfigMap is in a namespace"),
        ("list|v1|ConfigMap||app=web|", "1"),
        ("list|v1|ConfigMap|kube-system|app=web|", "0"),
        ("list|v1|ConfigMap|||metadata.name=probe", "1"),
        ("list|v1|ConfigMap|||data=1", "configmaps cannot be selected"),
        ("list|v1|Secret|||", "the plugin may not read secrets"),
        ("list|v2|ConfigMap|||", "the cluster has no kind"),
        ("list-forever|v1|ConfigMap", "the plugin reads more than 32 MiB"),
        (&may("system:masters"), "true"),
        (&may("guests"), "false"),
    ] {
        let answer = ask(&server, call).await;
        assert!(answer.starts_with(start), "{call}: {answer}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_group_includes_later_kinds_and_its_revision_follows_their_objects() {
    let server = start("*.example.com").await;
    let mut client = server.objects();
    let revision = || ask_json(&server, "revision|example.com/v2|*");
    let mut seen = vec![revision().await];
    assert_eq!(ask(&server, "list|example.com/v2|*|||").await, "0");
    let version = |name: &str| {
        json!({"name": name, "served": true, "storage": name == "v1",
        "schema": {"openAPIV3Schema": {"type": "object"}}})
    };
    let definition = json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "widgets.example.com"},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": {"kind": "Widget", "plural": "widgets"},
            "versions": [version("v1"), version("v2")]}});
    client.create(definition).await.unwrap();
    seen.push(revision().await);
    let widget = json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "blue"}});
    client.create(widget).await.unwrap();
    seen.push(revision().await);
    assert_eq!(ask(&server, "kinds").await, "Widget");
    assert_eq!(ask(&server, "list|example.com/v2|*|||").await, "1");
    let read = ask_json(&server, "get|example.com/v2|Widget|default|blue").await;
    assert_eq!(read["apiVersion"], "example.com/v2");
    client.create(config_map("other", "v")).await.unwrap();
    assert_eq!(seen.last(), Some(&revision().await));
    client.delete("widgets.example.com", "blue").await.unwrap();
    seen.push(revision().await);
    assert!(seen.is_sorted_by(|one, next| one.as_u64() < next.as_u64()), "{seen:?}");
    server.stop().await;
}

#[tokio::test]
async fn a_shadow_has_its_own_grants_and_a_plugin_cannot_refuse_its_rollback() {
    let server = start("configmaps").await;
    let (mut client, mut plugins) = (server.objects(), PluginsClient::new(server.admin()));
    load(&server, "closed", json!({"call": "never"}), &[]).await.unwrap();
    plugins.shadow(named("closed")).await.unwrap();
    let request = rpc::PluginDiffRequest {
        name: "closed".to_owned(),
        ..Default::default()
    };
    let mut lacks_grant = async || {
        assert_eq!(ask(&server, "get|v1|ConfigMap|default|none").await, "null");
        let differences = plugins.diff(request.clone()).await.unwrap().into_inner().differences;
        differences.iter().any(|one| one.candidate.contains("read:configmaps"))
    };
    test_support::until_async!(lacks_grant().await, within std::time::Duration::from_secs(60), every 5 ms, "the shadow is not compared");
    activate(&server, "closed").await;
    assert_refused(client.create(config_map("a", "v")).await, "never");
    let patch = json!({"spec": {"grants": ["read:pods"]}});
    client
        .patch(plugin::RESOURCE, "closed", rpc::PatchType::Merge, patch)
        .await
        .unwrap();
    plugins.rollback(named("closed")).await.unwrap();
    until_active(&server, "reader").await;
    client.create(config_map("a", "v")).await.unwrap();
    server.stop().await;
}

#[tokio::test]
async fn a_load_needs_consent_to_secrets() {
    let server = TestServer::start().await;
    let secrets = json!({"reads": "v1/Secret"});
    assert_refused(load(&server, "a", secrets.clone(), &[]).await, "--grant read:secrets");
    assert_refused(load(&server, "a", json!({}), &["write:pods"]).await, "can only read");
    let early = json!({"at-start": "kinds"});
    assert_refused(load(&server, "a", early, &[]).await, "only in mutate and validate");
    load(&server, "a", secrets, &["read:secrets"]).await.unwrap();
    let (mut client, patch) = (server.objects(), json!({"spec": {"grants": ["write:pods"]}}));
    let patched = client.patch(plugin::RESOURCE, "a", rpc::PatchType::Merge, patch).await;
    assert_refused(patched, "can only read");
    server.stop().await;
}
