//! Audits of existing objects by an admission plugin.
use super::{
    assert_refused, namespace,
    plugin_reads::{calling, load},
    plugins::{activate, load_into, named},
    within,
};
use crate::test_server::{TestServer, pod_on};
use futures::TryStreamExt;
use sampan_api::{
    ApiError,
    rpc::{PluginAuditPiece, PluginAuditRequest, plugins_client::PluginsClient},
};
use serde_json::json;
use tonic::transport::Channel;

/// Returns the findings as lines, and the last piece.
pub async fn audit(channel: Channel, name: &str, namespace: &str) -> Result<(Vec<String>, PluginAuditPiece), ApiError> {
    let request = PluginAuditRequest {
        name: name.to_owned(),
        namespace: namespace.to_owned(),
    };
    let stream = PluginsClient::new(channel).audit(request).await?.into_inner();
    let mut pieces: Vec<PluginAuditPiece> = stream.try_collect().await?;
    let findings = pieces.iter().flat_map(|piece| &piece.findings);
    let lines = findings.map(|one| format!("{} {} {:.10}", one.name, one.result, one.message));
    Ok((lines.collect(), pieces.pop().unwrap()))
}

#[tokio::test]
async fn an_audit_lists_objections_in_any_mode_and_its_failures_do_not_count() {
    let server = TestServer::start().await;
    let (mut client, mut plugins) = (server.objects(), PluginsClient::new(server.admin()));
    for (name, call) in [("a", "trap"), ("b", "audit"), ("c", "warn"), ("d", "")] {
        client.create(calling(name, call)).await.unwrap();
    }
    client.create(namespace("traps", json!({}))).await.unwrap();
    for number in 0..21 {
        client
            .create(within("traps", calling(&format!("t{number}"), "trap")))
            .await
            .unwrap();
    }
    load(&server, "mine", json!({}), &[]).await.unwrap();
    let check = async || {
        let (lines, last) = audit(server.admin(), "mine", "default").await.unwrap();
        assert_eq!(lines, ["a failed it trapped", "b denied true", "c warning take care"]);
        assert_eq!((last.reviewed, last.unreadable), (last.total, 0));
    };
    check().await;
    plugins.shadow(named("mine")).await.unwrap();
    check().await;
    let (_, last) = audit(server.admin(), "mine", "").await.unwrap();
    assert!(
        last.reviewed < last.total && last.why.contains("failed 20 times"),
        "{last:?}"
    );
    activate(&server, "mine").await;
    check().await;
    assert_eq!(plugins.describe(named("mine")).await.unwrap().into_inner().traps, 0);
    assert_refused(audit(server.admin(), "mine", "nowhere").await, "\"nowhere\" not found");
    server.stop().await;
}

#[tokio::test]
async fn an_audit_shows_only_what_its_caller_may_read() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    for name in ["hidden", "shown"] {
        client.create(pod_on(name, "")).await.unwrap();
    }
    let config = json!({"registries": ["example.com"], "labels": {"team": "none"}});
    load_into("rules", &server, "strict", Some(config)).await;
    let pair = server.server().authority().issue_client("ann", "devs").unwrap();
    assert_refused(audit(server.channel(Some(&pair)), "strict", "").await, "may not audit");
    let role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "ann"},
        "rules": [{"apiGroups": ["sampan.dev"], "resources": ["*"], "verbs": ["*"]},
            {"apiGroups": [""], "resources": ["pods"], "resourceNames": ["shown"], "verbs": ["get"]}]});
    let binding = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding",
        "metadata": {"name": "ann"}, "subjects": [{"kind": "User", "name": "ann"}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "ann"}});
    client.create(role).await.unwrap();
    client.create(binding).await.unwrap();
    let (lines, last) = audit(server.channel(Some(&pair)), "strict", "").await.unwrap();
    assert_eq!(lines, ["shown denied the image "]);
    assert_eq!((last.total, last.unreadable), (1, 1));
    assert!(client.get("pods", "shown").await.unwrap()["metadata"]["labels"]["team"].is_null());
    server.stop().await;
}
