//! Webhooks during a plan.
use super::{
    mock::{Mock, configuration},
    rules, with,
};
use crate::test_server::{TestServer, config_with, deployment};
use sampan_api::rpc::{self, plan_step::Action, planning_client::PlanningClient, write_request::Call};
use serde_json::{Value, json};

async fn plan(server: &TestServer, manifests: &[Value]) -> rpc::PlanReport {
    let step = |manifest: &Value| {
        let call = Some(Call::Apply(rpc::ApplyRequest {
            json: manifest.to_string().into(),
            default_namespace: "default".to_owned(),
            ..Default::default()
        }));
        rpc::PlanStep {
            action: Some(Action::Write(rpc::WriteRequest { call })),
            waits: false,
        }
    };
    let request = rpc::PlanRequest {
        steps: manifests.iter().map(step).collect(),
    };
    PlanningClient::new(server.admin())
        .run(request)
        .await
        .unwrap()
        .into_inner()
}

#[tokio::test]
async fn a_plan_calls_only_real_webhooks_and_only_with_dry_runs() {
    let server = TestServer::start_as(|dir| config_with("replicaset", dir)).await;
    let mock = Mock::start().await;
    server
        .objects()
        .until("plugins.sampan.dev", "replicaset", |plugin| {
            plugin["status"]["phase"] == "Ready"
        })
        .await;
    let set = with(deployment("web", 2, "web:1"), json!({"kind": "ReplicaSet"}));
    let webhook = mock.webhook("deny", json!({"rules": rules(&["CREATE"], &["replicasets", "pods"])}));
    let manifests = [configuration("Validating", &[webhook]), set];
    let report = plan(&server, &manifests).await;
    assert!(report.not_simulated[0].contains("webhooks of hooks"), "{report:?}");
    assert_eq!(*mock.seen.connections.lock(), 0);

    server.objects().apply(manifests[0].clone()).await.unwrap();
    let report = plan(&server, &manifests[1..]).await;
    assert_eq!(report.results[0].warnings, ["take care"]);
    let seen = |request: &Value| (request["kind"]["kind"].clone(), request["dryRun"].clone());
    let seen: Vec<_> = mock.seen.requests.lock().iter().map(seen).collect();
    assert_eq!(
        seen,
        ["ReplicaSet", "Pod", "Pod"].map(|kind| (json!(kind), json!(true)))
    );
    server.objects().get("replicasets.apps", "web").await.unwrap_err();
    server.stop().await;
}
