//! Shutdown: transfers leadership and completes requests. A server removed from its cluster then answers every request with
//! that reason.
use crate::{
    api_server::{ApiServer, serve_unavailable},
    membership::removal,
};
use sampan_replica::ReplicaHandle;
use std::{
    net::TcpListener,
    sync::Arc,
    time::{Duration, Instant},
};

/// Time to wait for a new leader; after it, an election chooses one.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay before the transfer is requested again: the target may have been behind.
const TRANSFER_RETRY_DELAY: Duration = Duration::from_millis(500);
/// Time for requests in progress to complete.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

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
pub async fn drain_requests(api: &ApiServer) {
    api.serving.cancel();
    api.calls.close();
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, api.calls.wait()).await;
}

/// Waits until this server is no longer part of its cluster, and then answers every request with that reason.
pub async fn stop_serving_when_removed(api: Arc<ApiServer>, listener: TcpListener) {
    let lost = removal::wait_until_removed(&api.replica, &api.peers, &api.build, &api.data, &api.closing).await;
    let Some(why) = lost else { return };
    tracing::error!("this server has stopped serving: {why}");
    let _ = api.lost.set(why.clone());
    api.serving.cancel();
    if let Err(error) = serve_unavailable(&api, listener, why).await {
        tracing::error!(%error, "cannot tell clients why this server has stopped serving");
    }
}
