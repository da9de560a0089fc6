//! Reads the evidence against a stopped release: the failed request and the log line, which only the leader knows.
pub use super::status::trial::request;

use super::Report;
use futures::future::join_all;
use sampan_api::rpc;
use sampan_session::Session;
use std::time::Duration;

/// Limits of the trials that one check asks about, and of the time for them.
const MAX_TRIALS: usize = 20;
const TIMEOUT: Duration = Duration::from_secs(3);

/// Returns a sentence for the failed request and one for the log line, as far as the leader has them and the user may see them.
///
/// - Problem of workloads: The release of a Deployment has failed its trial. See docs/reference/rollouts.md.
pub async fn evidence(request: &rpc::GetTrialRequest, session: &Session) -> Vec<String> {
    let mut client = session.rollouts();
    let Ok(Ok(trial)) = tokio::time::timeout(TIMEOUT, client.get_trial(request.clone())).await else {
        return Vec::new();
    };

    let trial = trial.into_inner();
    let parts = [("Failed request", trial.failed_request), ("Log", trial.log_line)];
    let known = parts.into_iter().filter(|(_, text)| !text.is_empty());
    known.map(|(name, text)| format!("{name}: {text}")).collect()
}

/// Adds the evidence to the problems of stopped releases.
pub(super) async fn add_evidence(report: &mut Report, session: &Session) {
    let problems = report.problems.iter_mut().flat_map(|finding| finding.problems_mut());
    let stopped = problems.filter_map(|problem| Some((problem.trial.take()?, problem)));
    join_all(stopped.take(MAX_TRIALS).map(async |(request, problem)| {
        let sentences = evidence(&request, session).await;
        if !sentences.is_empty() {
            problem.message = format!("{} {}", problem.message, sentences.join(". "));
        }
    }))
    .await;
}
