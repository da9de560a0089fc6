//! Sends the node's heartbeats, and learns the servers' addresses and time from the answers. The heartbeats also find a
//! server that can serve: while they fail, the node's watches wait.
use super::known_servers::KnownServers;
use crate::clock::Clock;
use sampan_api::{ApiError, Reason, rpc};
use sampan_client::{Backoff, ControlPlane, is_unanswered};
use std::{
    hash::{BuildHasher, RandomState},
    time::{Duration, Instant},
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// The interval until a server has named one.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(10);

/// Limits of the time in which a prompt server answers, which otherwise is the heartbeat interval.
const LEAST_ANSWER_TIME: Duration = Duration::from_secs(2);
const ANSWER_TIME: Duration = Duration::from_secs(5);

/// Longest delay between attempts while the servers are away. Meanwhile the node learns of no change and no revocation.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);

/// A node returns to its preferred server after one to three times this many seconds, so that few nodes move at once.
const RETURN_SECONDS: u64 = 120;

/// The heartbeats of a node, over all its connections.
pub struct Heartbeats<'a> {
    plane: &'a ControlPlane,
    node: &'a str,
    known_servers: &'a KnownServers,
    clock: &'a Clock,
    interval: Duration,
    /// The longest recent wait for an answer. It decays with each heartbeat.
    latency: Duration,
    retry: Backoff,
    /// True if a server has answered during the last call of [`Heartbeats::until_failure`].
    pub was_answered: bool,
}

impl<'a> Heartbeats<'a> {
    pub fn new(plane: &'a ControlPlane, node: &'a str, known_servers: &'a KnownServers, clock: &'a Clock) -> Self {
        plane.set_heartbeat_interval(DEFAULT_INTERVAL);
        Heartbeats {
            plane,
            node,
            known_servers,
            clock,
            interval: DEFAULT_INTERVAL,
            latency: Duration::ZERO,
            retry: Backoff::default(),
            was_answered: false,
        }
    }

    /// Sends heartbeats on the current connection, and returns why they have ended.
    pub async fn until_failure(&mut self) -> ApiError {
        let plane = self.plane;
        let node = self.node;
        let connection = self.plane.connection();
        self.was_answered = false;
        let ended = tokio::select! {
            ended = plane.on_connection(connection, self.send()) => ended.err(),
            () = keep_returning(plane, node) => None,
        };
        let error = ended.unwrap_or_else(|| ApiError::unavailable("the control plane ended the heartbeat"));
        plane.set_reachable(!is_unanswered(&error));
        plane.failed(connection, &error);
        error
    }

    /// Waits for the next attempt, at most for an interval: after a longer silence the node would count as dead.
    pub async fn wait_after(&mut self, error: &ApiError) {
        let is_away = error.reason == Reason::Unavailable && !sampan_tls::is_issuer_refused(error);
        let limit = if is_away { MAX_RETRY_DELAY } else { Duration::MAX };
        self.retry.limit(limit.min(self.interval));
        self.retry.wait().await;
    }

    /// Sends heartbeats at the interval that the server requests, until that ends the stream.
    async fn send(&mut self) -> Result<(), ApiError> {
        let (beats, outbound) = mpsc::channel(1);
        let node = self.node.to_owned();
        let beat = || drop(beats.try_send(rpc::HeartbeatRequest { node: node.clone() }));
        beat();

        let mut nodes = self.plane.nodes();
        let mut sent = Instant::now();
        let mut is_backlogged = false;
        let call = self.answer(nodes.heartbeat(ReceiverStream::new(outbound)));
        let mut answers = call.await?.into_inner();

        loop {
            // An answer may wait behind the events of watches, and the node must not fall silent meanwhile.
            let interval = self.interval;
            let keep_beating = async {
                loop {
                    tokio::time::sleep(interval).await;
                    beat();
                }
            };
            let answer = tokio::select! {
                answer = self.answer(answers.message()) => answer?,
                () = keep_beating => None,
            };
            let Some(answer) = answer else { return Ok(()) };

            // The time in a late answer would look like a skew of the clocks.
            if let Some(server_ms) = answer
                .clock_ms
                .filter(|_| !is_backlogged && sent.elapsed() <= ANSWER_TIME)
            {
                self.clock.set_server_time(server_ms);
            }
            self.accept(answer).await;

            // Until the next heartbeat only late answers arrive, or the end of the stream with the server's reason.
            let next = sent + self.interval;
            is_backlogged = next <= Instant::now();
            while let Ok(message) = tokio::time::timeout_at(next.into(), answers.message()).await {
                if message?.is_none() {
                    return Ok(());
                }
                is_backlogged = true;
            }

            sent = Instant::now();
            beat();
        }
    }

    async fn answer<T>(&mut self, call: impl Future<Output = Result<T, tonic::Status>>) -> Result<T, ApiError> {
        let began = Instant::now();
        let delay = hedging_delay(self.interval, self.latency);
        let answer = self.plane.hedged(self.node, delay, call).await;
        self.latency = began.elapsed().min(self.interval).max(self.latency * 3 / 4);
        answer
    }

    async fn accept(&mut self, answer: rpc::HeartbeatResponse) {
        self.was_answered = true;
        self.retry.reset();
        self.interval = Duration::from_millis(u64::from(answer.interval_ms).clamp(100, 60_000));
        self.plane.set_heartbeat_interval(self.interval);
        self.plane.set_reachable(true);
        let servers = self.plane.servers();
        if servers.replace(answer.servers) {
            tracing::info!(servers = ?servers.all(), "the control plane's servers changed");
            self.known_servers.store(servers).await;
        }
    }
}

impl Drop for Heartbeats<'_> {
    fn drop(&mut self) {
        // Other calls must not wait for a heartbeat that is never sent.
        self.plane.set_reachable(true);
    }
}

/// Returns the wait for an answer after which other servers are asked. It grows with the latency, so that slow servers get
/// no further handshakes, but leaves more than one of the four intervals of the grace period.
fn hedging_delay(interval: Duration, latency: Duration) -> Duration {
    let prompt = interval.clamp(LEAST_ANSWER_TIME, ANSWER_TIME);
    (latency * 2).min(interval * 3 / 2).max(prompt)
}

async fn keep_returning(plane: &ControlPlane, node: &str) {
    loop {
        let jitter = RandomState::new().hash_one(node) % (2 * RETURN_SECONDS);
        tokio::time::sleep(Duration::from_secs(RETURN_SECONDS + jitter)).await;
        plane.return_to_preferred(node).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_server_gets_more_time_within_the_grace_period() {
        let delay = |(interval, latency)| hedging_delay(Duration::from_secs(interval), Duration::from_secs(latency));
        let delays = [(10, 0), (10, 6), (10, 60), (1, 0), (1, 60)].map(delay);
        assert_eq!(delays.map(|delay| delay.as_secs()), [5, 12, 15, 2, 2]);
    }
}
