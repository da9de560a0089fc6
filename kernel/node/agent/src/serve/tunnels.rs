//! Opens tunnels to the agent's port for servers that cannot dial it, as when the node is behind NAT.
//!
//! Keeps the invariant C4 of `docs/internals/security.md`.
use crate::node::Node;
use sampan_api::{ApiError, rpc};
use sampan_client::{Backoff, ControlPlane};
use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};
use tokio::task::JoinSet;

/// Open tunnels. A server uses one, and a further one while sessions last from before its certificate was renewed.
const MAX_TUNNELS: usize = 32;

/// Longest delay before the requests are followed again. Meanwhile no server gets a new tunnel.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);

/// A stream of requests that has lasted this long resets the delay.
const STABLE_AFTER: Duration = Duration::from_secs(10);

/// Opens the tunnels that servers request, for as long as the future is polled.
pub async fn offer_tunnels(node: &Node) {
    // Tunnels outlast the connection on which they were requested.
    let mut open = JoinSet::new();
    let mut retry = Backoff::default();
    retry.limit(MAX_RETRY_DELAY);
    loop {
        let connection = node.plane.reachable_connection().await;
        let began = Instant::now();
        // The heartbeats notice a server that cannot serve, and change the connection.
        if let Err(error) = node.plane.on_connection(connection, follow(node, &mut open)).await {
            tracing::debug!(%error, "the requests for tunnels were interrupted");
        }
        if began.elapsed() > STABLE_AFTER {
            retry.reset();
        }
        retry.wait().await;
    }
}

/// Follows the requests at the node's current server, until that ends them.
async fn follow(node: &Node, open: &mut JoinSet<()>) -> Result<(), ApiError> {
    let response = node.plane.tunnels().follow(rpc::FollowTunnelsRequest {}).await;
    let mut requests = response?.into_inner();
    while let Some(request) = requests.message().await? {
        while open.try_join_next().is_some() {}
        if open.len() < MAX_TUNNELS {
            open.spawn(carry(node.plane.clone(), request.server, own_address(node)));
        } else {
            tracing::warn!(server = %request.server, "cannot open a tunnel: the node has {MAX_TUNNELS} already");
        }
    }
    Ok(())
}

/// The server reports to its client that it got no tunnel, so a failure is no warning here.
async fn carry(plane: ControlPlane, server: String, agent: SocketAddr) {
    let channel = match plane.tunnel_channel(&server) {
        Ok(channel) => channel,
        Err(error) => return tracing::warn!(%server, %error, "cannot open a tunnel"),
    };
    if let Err(error) = sampan_tunnel::carry(channel, agent).await {
        tracing::debug!(%server, %error, "a tunnel has failed");
    }
}

/// Returns the address of the agent's listener. Linux connects to the loopback for an unspecified one.
fn own_address(node: &Node) -> SocketAddr {
    let listens = node.config.listen.ip();
    // A listener at the node's address moves with it.
    let moves = listens == node.config.node_address();
    SocketAddr::new(
        if moves { node.node_address.now() } else { listens },
        node.identity.port,
    )
}
