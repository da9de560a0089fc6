//! The trial of a Deployment's new pods: its state, its figures, and the override of its verdict.
use crate::{Commands, objects};
use anyhow::{Result, ensure};
use sampan_api::{pod_model::well_known::REVISION, rpc};
use sampan_manifests::doc::Doc;
use sampan_session::Session;
use serde_json::{Value, json};

fn revision(deployment: &Doc) -> &str {
    deployment.metadata().annotations().get(REVISION).unwrap_or_default()
}

/// Returns the state of a running or stopped trial.
pub fn of(doc: &Doc) -> Option<Value> {
    let trial = doc.object().condition(rollout_model::CONDITION);
    let has_trial = doc.built_in_kind() == "Deployment" && ["Unknown", "False"].contains(&trial.status());
    has_trial.then(|| {
        json!({"stopped": trial.status() == "False", "reason": trial.reason(), "message": trial.message(), "revision": revision(doc)})
    })
}

pub async fn figures(namespace: String, deployment: String, session: &Session) -> Result<Value> {
    let request = rpc::GetTrialRequest { namespace, deployment };
    let found = session.once(session.rollouts().get_trial(request)).await?;
    let counts = |counts: Option<rpc::TrialCounts>| {
        let counts = counts.unwrap_or_default();
        json!({"requests": counts.requests, "failed": counts.failed})
    };
    Ok(
        json!({"newPods": counts(found.new_pods), "oldPods": counts(found.old_pods),
        "failedRequest": found.failed_request, "logLine": found.log_line}),
    )
}

/// Ends the trial of the revision that the page has shown, as `rollout promote` does.
pub async fn promote<C: Commands>(deployment: &Doc, shown: &str, session: &Session) -> Result<Value> {
    ensure!(
        revision(deployment) == shown,
        "{} has gone on to revision {}, so nothing was promoted",
        deployment.full_name(),
        revision(deployment)
    );
    objects::change(deployment, &C::promote(deployment)?, "promoted", session).await
}
