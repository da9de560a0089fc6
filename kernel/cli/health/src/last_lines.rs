//! Adds the last line of its log to the problem of a crashed container that has left no termination message.
use super::{Report, status::last_line};
use anyhow::Result;
use futures::future::join_all;
use sampan_api::rpc;
use sampan_session::Session;
use std::time::{Duration, Instant};

/// Limits of the logs that one check reads, and of the time for them.
const MAX_LOGS: usize = 20;
const TIMEOUT: Duration = Duration::from_secs(2);

/// Limit of the bytes that are read of one log.
const MAX_BYTES: usize = 64 << 10;

/// Delay before a log that gave no line is read again.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// The lines of the containers in the latest report, so that a watch reads the log of each crash once.
#[derive(Default)]
pub struct LastLines(Vec<Read>);

#[derive(Clone)]
struct Read {
    request: rpc::LogsRequest,
    line: Option<String>,
    at: Instant,
}

impl LastLines {
    /// A log that cannot be read in time leaves its problem as it is.
    pub async fn add(&mut self, report: &mut Report, session: &Session) {
        self.0
            .retain(|known| known.line.is_some() || known.at.elapsed() < RETRY_DELAY);

        let problems = report.problems.iter_mut().flat_map(|finding| finding.problems_mut());
        let crashes = problems.filter_map(|problem| Some((problem.log.take()?, problem)));
        let reads = join_all(crashes.take(MAX_LOGS).map(async |(request, problem)| {
            let read = self.line_of(*request, session).await;
            let ending = read.line.iter().map(|line| format!("; its log ends with: {line}"));
            problem.message.extend(ending);
            read
        }));
        self.0 = reads.await;
    }

    async fn line_of(&self, request: rpc::LogsRequest, session: &Session) -> Read {
        if let Some(known) = self.0.iter().find(|known| known.request == request) {
            return known.clone();
        }
        let text = tokio::time::timeout(TIMEOUT, read(request.clone(), session)).await;
        Read {
            request,
            line: text.ok().and_then(|text| last_line(&text.ok()?)),
            at: Instant::now(),
        }
    }
}

/// As [`LastLines::add`], for a single report.
pub async fn add(report: &mut Report, session: &Session) {
    LastLines::default().add(report, session).await;
}

async fn read(request: rpc::LogsRequest, session: &Session) -> Result<String> {
    let mut log = session.logs(request).await?;
    let mut bytes = Vec::new();
    while let Some(chunk) = log.next().await?.filter(|_| bytes.len() < MAX_BYTES) {
        bytes.extend(chunk);
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
