//! Sends the node's heartbeats, and learns the servers' addresses and time from the answers.
use super::known_servers::KnownServers;
use crate::clock::Clock;
use sampan_api::{ApiError, Reason, rpc};
use sampan_client::ControlPlane;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Limits of the timeout of a heartbeat, which otherwise is the heartbeat interval. After it the server is considered
/// unreachable.
const LEAST_HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(2);
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends a heartbeat after each answer, at the interval that the control plane requests.
///
/// # Errors
/// Why the heartbeats have ended: the server is unreachable, or has no leader.
pub async fn send_heartbeats(
    plane: &ControlPlane,
    node: &str,
    known_servers: &KnownServers,
    clock: &Clock,
    interval: &mut Duration,
) -> Result<(), ApiError> {
    let (beats, outbound) = mpsc::channel(1);
    let request = || rpc::HeartbeatRequest { node: node.to_owned() };
    let _ = beats.send(request()).await;
    let mut nodes = plane.nodes();
    let answers = in_time(*interval, nodes.heartbeat(ReceiverStream::new(outbound))).await?;
    let mut answers = answers.into_inner();
    while let Some(answer) = in_time(*interval, answers.message()).await? {
        if let Some(server_ms) = answer.clock_ms {
            clock.set_server_time(server_ms);
        }
        if plane.servers().replace(answer.servers) {
            tracing::info!(servers = ?plane.servers().all(), "the control plane's servers changed");
            known_servers.store(plane.servers()).await;
        }
        *interval = Duration::from_millis(u64::from(answer.interval_ms).clamp(100, 60_000));
        // A message without a heartbeat is the end of the stream, with the server's reason.
        if let Ok(ended) = tokio::time::timeout(*interval, answers.message()).await {
            ended?;
            break;
        }
        if beats.send(request()).await.is_err() {
            break;
        }
    }
    Err(ApiError::unavailable("the control plane ended the heartbeat"))
}

/// Awaits the server's answer to a heartbeat, with a timeout.
async fn in_time<T>(interval: Duration, answer: impl Future<Output = Result<T, tonic::Status>>) -> Result<T, ApiError> {
    let limit = interval.clamp(LEAST_HEARTBEAT_TIMEOUT, HEARTBEAT_TIMEOUT);
    match tokio::time::timeout(limit, answer).await {
        Ok(answer) => answer.map_err(ApiError::from),
        Err(_) => {
            let message = format!("the server has not answered a heartbeat for {limit:?}");
            Err(ApiError::new(Reason::Timeout, message))
        }
    }
}
