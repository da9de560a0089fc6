//! Adds the last line of its log to the problem of a crashed container that has left no termination message.
use super::{Report, status::last_line};
use anyhow::Result;
use futures::future::join_all;
use sampan_api::rpc;
use sampan_session::Session;
use std::time::Duration;

/// Limits of the logs that one check reads, and of the time for them.
const MAX_LOGS: usize = 20;
const TIMEOUT: Duration = Duration::from_secs(2);

/// Limit of the bytes that are read of one log.
const MAX_BYTES: usize = 64 << 10;

/// A log that cannot be read in time leaves its problem as it is.
pub async fn add(report: &mut Report, session: &Session) {
    let problems = report.problems.iter_mut().flat_map(|finding| finding.problems_mut());
    let crashes = problems.filter_map(|problem| Some((problem.log.take()?, problem)));
    join_all(crashes.take(MAX_LOGS).map(async |(request, problem)| {
        if let Ok(Ok(text)) = tokio::time::timeout(TIMEOUT, read(*request, session)).await {
            problem
                .message
                .extend(last_line(&text).map(|line| format!("; its log ends with: {line}")));
        }
    }))
    .await;
}

async fn read(request: rpc::LogsRequest, session: &Session) -> Result<String> {
    let mut log = session.logs(request).await?;
    let mut bytes = Vec::new();
    while let Some(chunk) = log.next().await?.filter(|_| bytes.len() < MAX_BYTES) {
        bytes.extend(chunk);
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
