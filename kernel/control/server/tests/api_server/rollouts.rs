//! Tests who may report the answers of pods on trial, and who may read which part of them.
use crate::{
    roles::{channel, grant, rule},
    test_server::{TestServer, deployment, written},
};
use rollout_model::Trial;
use sampan_api::rpc::{GetTrialRequest, TrialReports, rollouts_client::RolloutsClient};
use serde_json::{Value, json};
use tonic::Code;

/// Creates the Deployment `web`, and its ReplicaSet `web-2` with the trial 7.
async fn begin_trial(server: &TestServer) {
    let mut set = deployment("web-2", 1, "web:2");
    let owner = written(&server.objects().create(deployment("web", 1, "web:2")).await.unwrap());
    let trial = Trial {
        id: 7,
        ..Trial::default()
    };
    let labels = Trial::labels(Some(trial)).into_iter();

    set["kind"] = json!("ReplicaSet");
    set["metadata"]["labels"] = Value::from_iter(labels.filter(|(_, value)| value.is_some()));
    set["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": owner["metadata"]["uid"]}]);
    server.objects().create(set).await.unwrap();
}

#[tokio::test]
async fn only_nodes_report_and_only_readers_of_logs_see_the_path() {
    let server = TestServer::start().await;
    begin_trial(&server).await;
    let reads = rule(&["get"], "apps", &["deployments"]);
    grant(&server, "RoleBinding", "viewer", json!([reads])).await;
    let rules = json!([reads, rule(&["get"], "", &["pods/log"])]);
    grant(&server, "RoleBinding", "developer", rules).await;

    let report = async |channel, id: u64, failed: u64| {
        let report = json!({"namespace": "default", "replicaSet": "web-2", "id": id, "samples": {"100": {"new": {"failed": failed}}},
            "failedRequest": {"text": "GET /reset/secret\u{1b}: status 500", "backend": "10.42.0.2"}});
        let reports = TrialReports {
            node: "n2".to_owned(),
            reports: vec![report.to_string()],
        };
        let reported = RolloutsClient::new(channel).report(reports).await;
        reported.map(drop).map_err(|status| status.code())
    };
    assert_eq!(report(server.agent("n1"), 7, 3).await, Ok(()));
    assert_eq!(report(server.agent("n1"), 6, 50).await, Ok(()));
    assert_eq!(
        report(channel(&server, "developer"), 7, 50).await,
        Err(Code::PermissionDenied)
    );

    let read = async |user: &str| {
        let request = GetTrialRequest {
            namespace: "default".to_owned(),
            deployment: "web".to_owned(),
        };
        let trial = RolloutsClient::new(channel(&server, user)).get_trial(request).await;
        let trial = trial.map_err(|status| status.code())?.into_inner();
        Ok((trial.new_pods.unwrap().failed, trial.failed_request))
    };
    assert_eq!(
        read("developer").await,
        Ok((3, "GET /reset/secret: status 500".to_owned()))
    );
    assert_eq!(read("viewer").await, Ok((3, String::new())));
    assert_eq!(read("stranger").await, Err(Code::PermissionDenied));
    server.stop().await;
}
