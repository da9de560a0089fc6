//! The problem of a Deployment whose release has failed its trial, and the wait for one that runs.
use crate::{ON_TRIAL, Problem, Severity};
use sampan_api::rpc;
use sampan_manifests::doc::Doc;

pub fn problem(doc: &Doc) -> Option<Problem> {
    let mut problem = Problem::with_status(doc, &[rollout_model::CONDITION], "False")?;
    problem.trial = Some(Box::new(request(doc)));
    Some(problem)
}

pub fn running(doc: &Doc) -> Option<Problem> {
    let is_running = doc.object().condition(rollout_model::CONDITION).status() == "Unknown";
    let message = "the trial of its new pods runs, and the rollout goes on once they have passed";
    is_running.then(|| Problem::new(Severity::Waiting, ON_TRIAL, message, ""))
}

/// Returns the request for the trial of a Deployment.
pub fn request(deployment: &Doc) -> rpc::GetTrialRequest {
    rpc::GetTrialRequest {
        namespace: deployment.namespace().to_owned(),
        deployment: deployment.name().to_owned(),
    }
}
