//! Shutdown: transfers leadership and completes requests. A server removed from its cluster then answers every request with
//! that reason.
use crate::{
    membership::{refusing_listener::serve_unavailable, removal},
    status::servers::ServerStatus,
};
use sampan_replica::ReplicaHandle;
use std::{
    net::TcpListener,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// Time to wait for a new leader; after it, an election chooses one.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay before the transfer is requested again: the target may have been behind.
const TRANSFER_RETRY_DELAY: Duration = Duration::from_millis(500);
/// Time for requests in progress to complete.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The signals with which a server stops.
#[derive(Clone)]
pub struct Lifecycle {
    /// Cancelled when the server stops serving clients. Ends long streams such as watches and heartbeats.
    pub serving: CancellationToken,
    /// Cancelled when the server closes. Ends its loops, and the connections between servers.
    pub closing: CancellationToken,
    /// Calls in progress.
    pub calls: TaskTracker,
    /// Why this server is no longer part of its cluster.
    pub lost: Arc<OnceLock<String>>,
}

impl Lifecycle {
    pub fn new(closing: CancellationToken) -> Self {
        Lifecycle {
            serving: closing.child_token(),
            closing,
            calls: TaskTracker::new(),
            lost: Arc::default(),
        }
    }
}

/// Transfers leadership to the most up-to-date follower, so that writes do not wait for an election.
pub async fn transfer_leadership(replica: &ReplicaHandle) {
    let until = Instant::now() + TRANSFER_TIMEOUT;
    let mut asked = None;
    while Instant::now() < until {
        let status = replica.status();
        if status.leader != status.member {
            return;
        }
        let Some(transfer_target) = status.transfer_target() else {
            return;
        };
        if asked.is_none_or(|at: Instant| at.elapsed() > TRANSFER_RETRY_DELAY) {
            tracing::info!(to = transfer_target, "transferring leadership before shutdown");
            replica.transfer_leadership(transfer_target);
            asked = Some(Instant::now());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Refuses new requests and waits for those in progress. They may need messages of the other servers, so those must still be
/// received.
pub async fn drain_requests(lifecycle: &Lifecycle) {
    lifecycle.serving.cancel();
    lifecycle.calls.close();
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, lifecycle.calls.wait()).await;
}

/// Waits until this server is no longer part of its cluster, and then answers every request with that reason.
pub async fn stop_serving_when_removed(own: Arc<ServerStatus>, lifecycle: Lifecycle, listener: TcpListener) {
    let lost = removal::wait_until_removed(&own.replica, &own.peers, &own.build, &own.data, &lifecycle.closing).await;
    let Some(why) = lost else { return };
    tracing::error!("this server has stopped serving: {why}");
    let _ = lifecycle.lost.set(why.clone());
    lifecycle.serving.cancel();
    if let Err(error) = serve_unavailable(&own.credentials, lifecycle.closing, listener, why).await {
        tracing::error!(%error, "cannot tell clients why this server has stopped serving");
    }
}
