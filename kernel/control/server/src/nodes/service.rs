//! The gRPC service for the node agents' heartbeats, and for their calls to wake workloads.
use super::wake::wake;
use sampan_admission::Admission;
use sampan_api::{ApiError, Reason, rpc};
use sampan_auth::{
    authentication::caller,
    pki::{Identity, MASTERS},
};
use sampan_objects::{NodeLiveness, ResponseStream, RpcResult};
use sampan_plugin_host::EventRecorder;
use sampan_replica::{ReplicaHandle, peers::Peers};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

/// Implementation of the service `Nodes`.
#[derive(Clone)]
pub struct Nodes {
    pub replica: ReplicaHandle,
    pub peers: Arc<Peers>,
    pub liveness: Arc<NodeLiveness>,
    pub admission: Arc<Admission>,
    pub events: EventRecorder,
    /// Ends the streams of heartbeats.
    pub serving: CancellationToken,
}

impl rpc::nodes_server::Nodes for Nodes {
    type HeartbeatStream = ResponseStream<rpc::HeartbeatResponse>;

    async fn heartbeat(&self, request: Request<Streaming<rpc::HeartbeatRequest>>) -> RpcResult<Self::HeartbeatStream> {
        let who = caller(&request)?;
        if who.node().is_none() && !who.is_in(MASTERS) {
            return Err(not_that_node(&who, "a node").into());
        }
        let (answers, receiver) = mpsc::channel(1);
        tokio::spawn(listen(self.clone(), who, request.into_inner(), answers));
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }

    async fn wake(&self, request: Request<rpc::WakeRequest>) -> RpcResult<rpc::WakeResponse> {
        let who = caller(&request)?;
        if who.node().is_none() && !who.is_in(MASTERS) {
            let message = format!(
                "user \"{}\" may not wake workloads: only the agents of nodes may",
                who.user
            );
            return Err(ApiError::new(Reason::Forbidden, message).into());
        }
        wake(&self.admission, &self.events, request.get_ref()).await?;
        Ok(Response::new(rpc::WakeResponse {}))
    }
}

/// Receives a node's heartbeats until the node or this server ends, or there is no leader to forward them to.
async fn listen(
    service: Nodes,
    who: Identity,
    mut beats: Streaming<rpc::HeartbeatRequest>,
    answers: mpsc::Sender<Result<rpc::HeartbeatResponse, Status>>,
) {
    loop {
        let beat = tokio::select! {
            // An answer tells the node that this server can serve its watches.
            biased;
            error = service.replica.leader_lost() => {
                let _ = answers.send(Err(error.into())).await;
                return;
            }
            beat = service.serving.run_until_cancelled(beats.message()) => beat,
        };
        let Some(Ok(Some(beat))) = beat else { return };
        if who.node().is_some_and(|own| own != beat.node) {
            let _ = answers
                .send(Err(not_that_node(&who, &format!("node \"{}\"", beat.node)).into()))
                .await;
            return;
        }

        service.liveness.record_heartbeat(&beat.node);
        let answer = rpc::HeartbeatResponse {
            interval_ms: service.liveness.interval_ms(),
            servers: service
                .peers
                .book()
                .all()
                .into_iter()
                .map(|peer| peer.address)
                .collect(),
            clock_ms: Some(sampan_replica::clock::now_millis()),
        };
        // The node's next heartbeats must be read although answers still wait behind the events of its watches.
        if matches!(answers.try_send(Ok(answer)), Err(mpsc::error::TrySendError::Closed(_))) {
            return;
        }
    }
}

fn not_that_node(who: &Identity, node: &str) -> ApiError {
    ApiError::new(
        Reason::Forbidden,
        format!(
            "user \"{}\" may not send heartbeats for {node}: only its own agent may",
            who.user
        ),
    )
}
