//! Calls to the servers of a context. If a server does not respond, is not trusted or has no leader, the next one gets the
//! call, unless it could take effect twice.
use super::{Session, connect};
use crate::failure::{self, Unreachable, UnusableServer};
use anyhow::{Result, anyhow};
use sampan_api::{Key, Reason, rpc};
use std::{
    future::Future,
    time::{Duration, Instant},
};
use tonic::{Response, Status};

/// Minimum number of attempts.
const MIN_ATTEMPTS: usize = 4;

/// Time for further attempts while servers respond without a leader: they are probably electing one.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);

const MIN_RETRY_DELAY: Duration = Duration::from_millis(50);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Timeout of asking a server for its leader. One that has lost it says so after three seconds.
const LEADER_CHECK_TIMEOUT: Duration = Duration::from_secs(4);

/// Time for which the result of a leader check is reused.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Why a call failed.
pub(super) struct FailedCall {
    pub error: anyhow::Error,
    /// True if a server may have received the request. It is false only if there was no connection.
    was_sent: bool,
}

impl Session {
    /// Connects to the next server, if there is one.
    pub(super) fn switch_server(&self) {
        if self.servers.all().len() < 2 {
            return;
        }
        if let Ok(channel) = connect::channel_to(&self.access, self.servers.clone()) {
            self.channel.replace(channel);
        }
    }

    /// Makes a call at the current server.
    pub(super) async fn call<T>(
        &self,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, FailedCall> {
        let checked = async {
            let unsent = |error| FailedCall { error, was_sent: false };
            let refusal = self.version_refusal().await;
            if let Some(refusal) = refusal.map_err(|status| unsent(self.error(status)))? {
                return Err(unsent(anyhow!("{refusal}")));
            }

            call.await.map_err(|status| FailedCall {
                was_sent: connect::may_have_been_sent(&status),
                error: self.error(status),
            })
        };
        let failed = match tokio::time::timeout(self.timeout, checked).await {
            Ok(Ok(response)) => return Ok(response.into_inner()),
            Ok(Err(failed)) => failed,
            Err(_) => FailedCall {
                error: UnusableServer(format!(
                    "timed out: no response from {} within {:?} (--request-timeout)",
                    self.server, self.timeout
                ))
                .into(),
                was_sent: true,
            },
        };
        if matches!(failure::reason(&failed.error), None | Some(Reason::Unavailable)) {
            *self.leader_seen.lock() = None;
        }
        Err(failed)
    }

    /// Makes a call without retries, at a server that has a leader, if there is one.
    ///
    /// # Errors
    /// The server's error, or that it cannot be reached or timed out.
    pub async fn once<T>(&self, call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T> {
        self.find_server().await;
        self.call(call).await.map_err(|failed| failed.error)
    }

    /// Makes an idempotent call, and retries it at the next server while none is available.
    pub async fn retry<T, F>(&self, call: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.repeat(true, call).await
    }

    /// Waits until a server responds.
    ///
    /// # Errors
    /// If no server can be reached or accepts the certificate, or if the server is too old.
    pub async fn reach(&self) -> Result<()> {
        let request = rpc::DiscoverRequest {
            api_version: "v1".to_owned(),
            plural: "pods".to_owned(),
            ..rpc::DiscoverRequest::default()
        };
        let discover = || async {
            match self.objects().discover(request.clone()).await {
                // Only an error of the connection has a source.
                Err(status) if std::error::Error::source(&status).is_some() => Err(status),
                _ => Ok(Response::new(())),
            }
        };
        self.retry(discover).await
    }

    /// Makes a write. It is retried only if no server has received it, or if it is `guarded`: a condition in the request
    /// keeps it from taking effect twice.
    pub(super) async fn write<T, F>(&self, guarded: bool, call: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.find_server_within(ELECTION_TIMEOUT).await;
        self.repeat(guarded, call).await
    }

    async fn repeat<T, F>(&self, is_idempotent: bool, call: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let began = Instant::now();
        let servers = self.servers.all().len();
        let mut attempts = 0;
        let mut is_electing = false;
        let mut delay = MIN_RETRY_DELAY;

        loop {
            let FailedCall { error, was_sent } = match self.call(call()).await {
                Ok(response) => return Ok(response),
                Err(failed) => failed,
            };

            let is_unavailable = failure::reason(&error) == Some(Reason::Unavailable);
            if !(is_unavailable || error.is::<UnusableServer>()) || (was_sent && !is_idempotent) {
                return Err(error);
            }

            attempts += 1;
            is_electing |= servers > 1 && is_unavailable && !error.is::<Unreachable>();
            let enough = if is_unavailable {
                servers.max(MIN_ATTEMPTS)
            } else {
                servers
            };
            if attempts >= enough && !(is_electing && began.elapsed() < ELECTION_TIMEOUT) {
                return Err(error);
            }

            tracing::debug!(%error, ?delay, "trying again");
            self.switch_server();
            tokio::time::sleep(delay).await;
            delay = (delay * 3).min(MAX_RETRY_DELAY);
        }
    }

    /// Switches to a server that has a leader, if there is one. For calls that cannot be repeated: a server that is cut off
    /// from the others would refuse them.
    pub async fn find_server(&self) {
        self.find_server_within(Duration::ZERO).await;
    }

    /// As [`Session::find_server`], but waits for the election of a leader until this time is over.
    async fn find_server_within(&self, timeout: Duration) {
        let count = self.servers.all().len();
        let seen = *self.leader_seen.lock();
        if count < 2 || seen.is_some_and(|seen| seen.elapsed() < LEADER_CHECK_INTERVAL) {
            return;
        }
        let began = Instant::now();
        loop {
            let mut is_electing = false;
            for _ in 0..count {
                match self.has_leader().await {
                    Some(true) => {
                        *self.leader_seen.lock() = Some(Instant::now());
                        return;
                    }
                    Some(false) => is_electing = true,
                    None => {}
                }
                self.switch_server();
            }
            if !is_electing || began.elapsed() >= timeout {
                return;
            }
            tokio::time::sleep(MIN_RETRY_DELAY).await;
        }
    }

    /// Returns whether the current server has a leader, without which it answers no reads; `None` if it does not respond.
    async fn has_leader(&self) -> Option<bool> {
        let request = rpc::GetRequest::of(&Key::new("namespaces", "", sampan_api::DEFAULT_NAMESPACE));
        let read = self.call(async { self.objects().get(request).await });
        match tokio::time::timeout(LEADER_CHECK_TIMEOUT, read).await.ok()? {
            Ok(_) => Some(true),
            Err(failed) if failed.error.is::<Unreachable>() => None,
            Err(failed) => failure::reason(&failed.error).map(|reason| reason != Reason::Unavailable),
        }
    }
}
