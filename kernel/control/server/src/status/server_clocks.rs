//! Sets the state's time back when it is ahead of every server's clock, as it is after a leader's clock was corrected.
//!
//! While one server's clock agrees with the time, nobody can tell which clock is wrong, and the time goes on. Every server
//! checks this for itself, since followers also use the time.
use super::servers::ServerStatus;
use jiff::SignedDuration;
use sampan_replica::{MAX_CLOCK_SKEW_MS, clock, peers::Peer};
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The clock of a server that has sent nothing for this long does not count.
const MAX_SILENCE: Duration = Duration::from_secs(30);

/// Runs until the server closes.
pub async fn keep_time(status: Arc<ServerStatus>, closing: CancellationToken) {
    let checks = async {
        let mut has_warned = false;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let ahead_ms = status.replica.now_millis().saturating_sub(clock::now_millis());
            let held_by = status.set_time_back(ahead_ms).await;
            if let Some(server) = held_by.as_ref().filter(|_| !has_warned) {
                let by = SignedDuration::from_secs((ahead_ms / 1000).cast_signed());
                tracing::warn!(
                    "the cluster's time is {by:#} ahead of this machine's clock, and the clock of server {server} agrees with \
                     it or is unknown: synchronise the servers' clocks"
                );
            }
            has_warned = held_by.is_some();
        }
    };
    closing.run_until_cancelled(checks).await;
}

impl ServerStatus {
    /// Sets a time that is `ahead_ms` after this machine's clock back to the fastest clock. Returns the server that prevents it.
    async fn set_time_back(&self, ahead_ms: u64) -> Option<String> {
        if ahead_ms <= MAX_CLOCK_SKEW_MS {
            return None;
        }
        let own = self.peers.own().member;
        let others = self.peers.book().all().into_iter().filter(|peer| peer.id != own);
        let asked = others.map(|peer| async move { (self.clock_ahead_at(&peer).await, peer.name) });
        let (fastest_ms, server) = futures::future::join_all(asked)
            .await
            .into_iter()
            .max()
            .unwrap_or_default();
        if fastest_ms.saturating_add(MAX_CLOCK_SKEW_MS) >= ahead_ms {
            return Some(server);
        }
        self.replica.clock.set_back(fastest_ms);
        None
    }

    /// Returns the milliseconds by which a server's clock is ahead of this machine's; the maximum if that is unknown.
    async fn clock_ahead_at(&self, peer: &Peer) -> u64 {
        let asked_ms = clock::now_millis();
        let clock_ms = match self.of_member(peer.id).await {
            Ok(status) => status.members.iter().find_map(|member| member.clock_ms),
            Err(_) if self.peers.silence(peer.id) > MAX_SILENCE => return 0,
            Err(_) => None,
        };
        clock_ms.map_or(u64::MAX, |clock_ms| clock_ms.saturating_sub(asked_ms))
    }
}
