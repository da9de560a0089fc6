//! Says why a command still waits: on stderr while it does, and in its error at a timeout.
use super::{awaited, last_lines::LastLines};
use futures::{FutureExt, future::LocalBoxFuture};
use sampan_api::Key;
use sampan_output::progress;
use sampan_session::Session;
use std::{
    convert::Infallible,
    fmt::Display,
    time::{Duration, Instant},
};
use tokio::time::{sleep, timeout};

/// The delay before the first check, and the shortest between two. A shorter wait reads nothing.
const INTERVAL: Duration = Duration::from_secs(2);

/// A pause is this many times as long as the check before it, so that a large workload or a busy server is asked rarely.
const PAUSE_FACTOR: u32 = 10;

/// The time for one check during the wait, and for the one that delays the error.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
const LAST_CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// The end of a wait at its limit, with a line for each known cause.
#[derive(Debug, Default)]
pub struct TimedOut(Vec<String>);

impl TimedOut {
    /// Reads the causes for these objects now.
    pub async fn of(objects: &[Key], session: &Session) -> Self {
        let mut logs = LastLines::default();
        let causes = awaited::causes(objects, &mut logs, session).boxed_local();
        TimedOut(timeout(LAST_CHECK_TIMEOUT, causes).await.unwrap_or_default())
    }

    /// Returns an error with the message, followed by the causes.
    #[must_use]
    pub fn error(self, message: impl Display) -> anyhow::Error {
        let causes = String::from_iter(self.0.iter().map(|cause| format!("\n  {cause}")));
        anyhow::anyhow!("{message}{causes}")
    }
}

/// Runs `work`, and meanwhile prints each new finding about the objects, their pods, and the claims and nodes of those.
pub async fn explain<T>(objects: &[Key], session: &Session, work: impl Future<Output = T>) -> T {
    explain_changing(&|| objects.to_vec(), session, work).await
}

/// As [`explain`], for at most `limit`. As in kubectl, zero is no limit.
///
/// # Errors
/// After the limit.
pub async fn wait<T>(
    objects: &[Key],
    limit: Duration,
    session: &Session,
    work: impl Future<Output = T>,
) -> Result<T, TimedOut> {
    let limit = if limit.is_zero() { Duration::MAX } else { limit };
    match timeout(limit, explain(objects, session, work)).await {
        Ok(done) => Ok(done),
        Err(_) => Err(TimedOut::of(objects, session).await),
    }
}

/// As [`explain`], for work that proceeds from some objects to others. `objects` returns those that it waits for now.
pub async fn explain_changing<T>(
    objects: &dyn Fn() -> Vec<Key>,
    session: &Session,
    work: impl Future<Output = T>,
) -> T {
    tokio::select! {
        biased;
        done = work => done,
        never = print_causes(objects, session) => match never {},
    }
}

fn print_causes<'a>(objects: &'a dyn Fn() -> Vec<Key>, session: &'a Session) -> LocalBoxFuture<'a, Infallible> {
    Box::pin(async move {
        let mut shown = Vec::new();
        let mut logs = LastLines::default();
        let mut pause = INTERVAL;
        loop {
            sleep(pause).await;
            let began = Instant::now();
            if let Ok(causes) = timeout(CHECK_TIMEOUT, awaited::causes(&objects(), &mut logs, session)).await {
                for cause in causes.iter().filter(|cause| !shown.contains(*cause)) {
                    progress::note_above(cause);
                }
                shown = causes;
            }
            pause = INTERVAL.max(began.elapsed() * PAUSE_FACTOR);
        }
    })
}
