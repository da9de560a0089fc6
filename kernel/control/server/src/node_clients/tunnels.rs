//! The gRPC service by which agents open tunnels to themselves, for servers that cannot dial them.
//!
//! Keeps the invariant C4 of `docs/internals/security.md`.
use futures::StreamExt;
use sampan_api::{ApiError, Reason, rpc};
use sampan_auth::authentication::caller;
use sampan_objects::{ResponseStream, RpcResult};
use sampan_tunnel::Tunnels;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Streaming};

/// Implementation of the service `Tunnels`.
pub struct TunnelsService {
    pub tunnels: Arc<Tunnels>,
    /// Ends the streams of requests.
    pub serving: CancellationToken,
    /// Ends the tunnels, after the calls in progress that use them.
    pub closing: CancellationToken,
}

impl rpc::tunnels_server::Tunnels for TunnelsService {
    type FollowStream = ResponseStream<rpc::TunnelRequest>;
    type OpenStream = ResponseStream<rpc::TunnelChunk>;

    async fn follow(&self, request: Request<rpc::FollowTunnelsRequest>) -> RpcResult<Self::FollowStream> {
        let requests = self.tunnels.follow(&calling_node(&request)?);
        let requests = requests.take_until(self.serving.clone().cancelled_owned());
        Ok(Response::new(Box::pin(requests.map(Ok))))
    }

    async fn open(&self, request: Request<Streaming<rpc::TunnelChunk>>) -> RpcResult<Self::OpenStream> {
        let node = calling_node(&request)?;
        let Some(chunks) = self.tunnels.accept(&node, request.into_inner()) else {
            let message = format!("this server waits for no tunnel to node \"{node}\"");
            return Err(ApiError::new(Reason::NotFound, message).into());
        };
        let chunks = chunks.take_until(self.closing.clone().cancelled_owned());
        Ok(Response::new(Box::pin(chunks.map(Ok))))
    }

    async fn relay(&self, request: Request<rpc::TunnelRequest>) -> RpcResult<rpc::RelayTunnelResponse> {
        let who = caller(&request)?;
        if who.server().is_none() {
            let message = format!("user \"{}\" may not request tunnels: only servers may", who.user);
            return Err(ApiError::new(Reason::Forbidden, message).into());
        }
        let delivered = self.tunnels.deliver(request.into_inner());
        Ok(Response::new(rpc::RelayTunnelResponse { delivered }))
    }
}

/// Returns the node that the caller's certificate names.
fn calling_node<T>(request: &Request<T>) -> Result<String, ApiError> {
    let who = caller(request)?;
    who.node().map(str::to_owned).ok_or_else(|| {
        let message = format!(
            "user \"{}\" may not offer tunnels: only the agents of nodes may",
            who.user
        );
        ApiError::new(Reason::Forbidden, message)
    })
}
