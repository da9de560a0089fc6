//! Checks the machine, and opens its sockets and writers, at the start of a real agent.
use super::error::StartError;
use crate::{
    config::AgentConfig,
    node::{record::RecordWriter, stored_objects::StoredObjects},
};
use sampan_network::{
    interfaces::{self, PodCidr},
    listening::bind_early,
};
use std::net::SocketAddr;
use tokio::net::TcpListener;

/// Returns the address range of the node's pods.
pub fn pod_range(config: &AgentConfig) -> Result<PodCidr, StartError> {
    let range = config.cidr().map_err(StartError::config)?;
    config.ranges.admits(range.ranges()).map_err(StartError::config)?;
    if !config.rootless {
        if range.ranges().is_dual() {
            interfaces::has_ipv6().map_err(StartError::config)?;
        }
        interfaces::check_host_overlap(range, config.ranges.services).map_err(StartError::config)?;
    }
    Ok(range)
}

pub async fn listen(address: SocketAddr) -> Result<(TcpListener, SocketAddr), StartError> {
    let failed = |source| StartError::Listen { address, source };
    let listener = TcpListener::bind(address).await.map_err(failed)?;
    let serves = listener.local_addr().map_err(failed)?;
    Ok((listener, serves))
}

pub fn disk_writers(config: &AgentConfig) -> Result<(RecordWriter, StoredObjects), StartError> {
    let failed = |source| StartError::Io {
        path: config.data.clone(),
        source,
    };
    let objects = StoredObjects::open(&config.data, config.stores_secrets);
    Ok((RecordWriter::start().map_err(failed)?, objects.map_err(failed)?))
}

/// Pods cannot reach a loopback address, so the agent beside a server then listens at the address of their gateway, too.
pub fn listen_for_pods(config: &AgentConfig, cidr: PodCidr, serves: SocketAddr) -> Option<(TcpListener, SocketAddr)> {
    if config.rootless || !config.control_plane || !serves.ip().is_loopback() {
        return None;
    }
    let address = SocketAddr::from((cidr.gateway().v4, serves.port()));
    let listener = bind_early(address);
    let listener =
        listener.inspect_err(|error| tracing::warn!(%address, %error, "pods cannot reach the node's metrics"));
    Some((listener.ok()?, address))
}
