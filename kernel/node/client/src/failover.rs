//! Decides when a node leaves its server. A switch costs a handshake and opens all watches again, so a node leaves a slow
//! server only for one that has answered.
use crate::{ControlPlane, control_plane::PATIENT_TIMEOUT};
use sampan_api::{
    ApiError,
    rpc::{HeartbeatRequest, nodes_client::NodesClient},
};
use sampan_tasks::backoff::Backoff;
use std::{pin::pin, time::Duration};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

/// A preferred server that takes longer for a handshake and a heartbeat is too busy for a further node.
const RETURN_TIMEOUT: Duration = Duration::from_secs(2);

/// Delays between the probes of other servers.
const PROBE_DELAYS: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(8));

impl ControlPlane {
    /// Awaits the answer to a heartbeat of `node`. After `delay` it also sends heartbeats to the other servers in turn, as
    /// hedged requests, and switches to one that answers first.
    ///
    /// # Errors
    /// Those of the answer, and `Unavailable` after a switch.
    pub async fn hedged<T>(
        &self,
        node: &str,
        delay: Duration,
        answer: impl Future<Output = Result<T, tonic::Status>>,
    ) -> Result<T, ApiError> {
        let mut answer = pin!(answer);
        if let Ok(answer) = timeout(delay, &mut answer).await {
            return Ok(answer?);
        }
        let server = self.servers().last_tried();
        tracing::warn!(
            server = server.as_deref(),
            "a heartbeat has had no answer for {delay:.0?}, so the node may lack changes of pods and policies"
        );
        tokio::select! {
            biased;
            answer = answer => {
                self.servers().continue_after(server);
                Ok(answer?)
            }
            channel = Box::pin(self.probe_until_answered(node, delay * 2)) => {
                tracing::warn!(server = server.as_deref(), "the server does not answer, so the node follows another");
                self.replace_channel(Some(channel));
                Err(ApiError::unavailable(format!("the server has not answered a heartbeat for {delay:?}")))
            }
        }
    }

    /// Switches to the node's preferred server if that answers, so that a restarted server gets its share of nodes again.
    pub async fn return_to_preferred(&self, node: &str) {
        let servers = self.servers();
        let current = servers.last_tried();
        let preferred = servers.preferred();
        if preferred.is_none() || preferred == current {
            return;
        }
        servers.continue_after(None);
        match Box::pin(self.probe(node, RETURN_TIMEOUT)).await {
            Some(channel) if servers.last_tried() == preferred => self.replace_channel(Some(channel)),
            _ => servers.continue_after(current),
        }
    }

    async fn probe_until_answered(&self, node: &str, first_timeout: Duration) -> (u64, Channel) {
        let mut timeouts = Backoff::new(first_timeout, PATIENT_TIMEOUT);
        let mut delays = PROBE_DELAYS;
        loop {
            if let Some(channel) = self.probe(node, timeouts.failed()).await {
                return channel;
            }
            sleep(delays.failed()).await;
        }
    }

    /// Returns a channel to the next server if that answers a heartbeat in time.
    async fn probe(&self, node: &str, limit: Duration) -> Option<(u64, Channel)> {
        let (generation, channel) = self.new_channel();
        let mut nodes = NodesClient::new(channel.clone());
        let beats = futures::stream::iter([HeartbeatRequest { node: node.to_owned() }]);
        let call = async move {
            let mut answers = nodes.heartbeat(beats).await.ok()?.into_inner();
            answers.message().await.ok().flatten()
        };
        timeout(limit, call).await.ok().flatten().map(|_| (generation, channel))
    }
}
