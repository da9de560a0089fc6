//! Renews certificates when they are due by the wall clock, or on request.
use crate::{
    certified_key::KeyPair,
    credentials::Credentials,
    credentials_error::CredentialsError,
    lifetimes::{CHECK_INTERVAL, MAX_RETRY_DELAY, MIN_RETRY_DELAY},
};
use jiff::Timestamp;
use rand::RngExt;
use std::{fmt::Display, future::Future, sync::Arc, time::Duration};
use tokio::sync::{mpsc, oneshot};

/// Number of renewal requests that may wait.
const QUEUE_CAPACITY: usize = 8;

type RenewalReply = oneshot::Sender<Result<(), RenewalError>>;

/// Why a certificate was not renewed.
#[derive(Debug, thiserror::Error)]
pub enum RenewalError {
    #[error("this process is shutting down")]
    ShuttingDown,
    /// The message of the function that obtains certificates.
    #[error("{0}")]
    NotIssued(String),
    #[error(transparent)]
    Unusable(#[from] CredentialsError),
}

/// Requests renewals.
#[derive(Clone, Debug)]
pub struct Renewer(mpsc::Sender<RenewalReply>);

/// Receiver of renewal requests, for [`keep_fresh`].
#[derive(Debug)]
pub struct RenewalRequests(mpsc::Receiver<RenewalReply>);

/// Creates a requester of renewals, and the receiver for [`keep_fresh`].
pub fn renewer() -> (Renewer, RenewalRequests) {
    let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
    (Renewer(sender), RenewalRequests(receiver))
}

impl Renewer {
    /// Renews the certificate now, due or not. Returns when the new one is in use.
    ///
    /// # Errors
    /// If the renewal failed, or this process is shutting down.
    pub async fn now(&self) -> Result<(), RenewalError> {
        let (answer, answered) = oneshot::channel();
        self.0.send(answer).await.map_err(|_| RenewalError::ShuttingDown)?;
        answered.await.map_err(|_| RenewalError::ShuttingDown)?
    }
}

/// Renews the certificate whenever it is due or requested, for as long as the future is polled. `renew` obtains a
/// certificate with a new key, and stores both.
pub async fn keep_fresh<F, E>(credentials: Arc<Credentials>, mut asks: RenewalRequests, renew: impl Fn() -> F)
where
    F: Future<Output = Result<KeyPair, E>>,
    E: Display,
{
    let mut failures = 0;
    loop {
        let shown = credentials.certificate();
        let pause = match failures {
            0 => until(shown.renews(), Timestamp::now()),
            failures => after_failures(failures),
        };
        let asked = tokio::select! {
            Some(asked) = asks.0.recv() => Some(asked),
            () = tokio::time::sleep(pause) => None,
        };

        if asked.is_none() && !shown.is_due(Timestamp::now()) {
            failures = 0;
            continue;
        }

        let renewed = match renew().await {
            Ok(own) => credentials.replace(&own).map_err(RenewalError::from),
            Err(error) => Err(RenewalError::NotIssued(error.to_string())),
        };

        let now = Timestamp::now();
        let shown = credentials.certificate();
        match &renewed {
            Ok(()) if shown.is_due(now) => {
                failures += 1;
                let from = shown.not_before;
                let until = shown.not_after;
                tracing::warn!(%from, %until, %now, "the new certificate is already due for renewal: check the clocks");
            }
            Ok(()) => {
                failures = 0;
                let user = &shown.user;
                let until = shown.not_after;
                let renews = shown.renews();
                tracing::info!(user, %until, %renews, "the certificate was renewed");
            }
            Err(why) => {
                failures += 1;
                if now > shown.not_after {
                    tracing::error!("{why}")
                } else {
                    tracing::warn!(until = %shown.not_after, "the certificate cannot be renewed: {why}")
                }
            }
        }

        if let Some(answer) = asked {
            // The caller may have gone.
            let _ = answer.send(renewed);
        }
    }
}

/// Returns the time until the renewal is due, at most [`CHECK_INTERVAL`], since the wall clock may jump.
fn until(due: Timestamp, now: Timestamp) -> Duration {
    let left = Duration::try_from(now.duration_until(due)).unwrap_or_default();
    left.min(CHECK_INTERVAL)
}

fn after_failures(failures: u32) -> Duration {
    let pause = sampan_tasks::backoff::delay(MIN_RETRY_DELAY, MAX_RETRY_DELAY, failures - 1);
    pause.mul_f64(rand::rng().random_range(0.75..1.25))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::ToSpan;

    #[test]
    fn the_wall_clock_is_asked_again_and_again() {
        let due: Timestamp = "2026-03-01T00:00:00Z".parse().unwrap();
        assert_eq!(until(due, due - 1000.hours()), CHECK_INTERVAL);
        assert_eq!(until(due, due - 3.seconds()), Duration::from_secs(3));
        assert_eq!(until(due, due + 1000.hours()), Duration::ZERO, "a machine that slept");
    }

    #[test]
    fn failures_make_it_patient() {
        let within = |failures, least: Duration, most: Duration| {
            let pause = after_failures(failures);
            assert!(
                pause >= least.mul_f64(0.7) && pause <= most.mul_f64(1.3),
                "{failures}: {pause:?}"
            );
        };
        within(1, MIN_RETRY_DELAY, MIN_RETRY_DELAY);
        within(4, MIN_RETRY_DELAY * 8, MIN_RETRY_DELAY * 8);
        within(u32::MAX, MAX_RETRY_DELAY, MAX_RETRY_DELAY);
    }
}
