//! The problem of a Deployment whose release has failed its trial.
use crate::Problem;
use sampan_api::rpc;
use sampan_manifests::doc::Doc;

pub fn problem(doc: &Doc) -> Option<Problem> {
    let mut problem = Problem::with_status(doc, &[rollout_model::CONDITION], "False")?;
    problem.trial = Some(Box::new(request(doc)));
    Some(problem)
}

/// Returns the request for the trial of a Deployment.
pub fn request(deployment: &Doc) -> rpc::GetTrialRequest {
    rpc::GetTrialRequest {
        namespace: deployment.namespace().to_owned(),
        deployment: deployment.name().to_owned(),
    }
}
