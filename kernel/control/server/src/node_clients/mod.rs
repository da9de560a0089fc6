//! Connections to the node agents, and the errors when one is unreachable.
mod pod_connection;
mod relay;
pub mod tunnels;

use futures::{StreamExt, stream::BoxStream};
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Key, Object, Selection,
    rpc::{self, runtime_client::RuntimeClient},
    views::{DaemonEndpoint, NodeStatus, PodSpec},
};
use sampan_replica::{ReplicaHandle, peers::Peers};
use sampan_tls::{Credentials, grpc};
use sampan_tunnel::{Connector, Tunnels};
use std::{collections::HashMap, sync::Arc, time::Duration};
use tonic::{
    Status, Streaming,
    transport::{Channel, Endpoint},
};

const KEEP_ALIVE: Duration = Duration::from_secs(20);
const MAX_CHUNK_BYTES: usize = 64 << 20;

/// Connections to nodes, created on first use.
pub struct NodeClients {
    /// The state that has the addresses of the nodes.
    pub replica: ReplicaHandle,
    /// The path to nodes that cannot be dialled.
    pub tunnels: Arc<Tunnels>,
    credentials: Arc<Credentials>,
    channels: Mutex<HashMap<String, CachedChannel>>,
}

/// A connection to a node.
struct CachedChannel {
    address: String,
    /// Generation of the credentials that it was made with.
    turn: u64,
    /// A machine that loses its power closes no connection, and resets it at the next call.
    boot_id: String,
    channel: Channel,
}

/// A node and the connection to its agent.
#[derive(Clone)]
pub struct NodeClient {
    pub name: String,
    address: String,
    pub channel: Channel,
    pub client: RuntimeClient<Channel>,
}

impl NodeClients {
    /// Creates an empty pool; the control plane's own certificate is the client certificate.
    pub fn new(replica: ReplicaHandle, credentials: Arc<Credentials>, peers: &Arc<Peers>) -> Self {
        let address = peers.own().address.clone();
        let peers = Arc::downgrade(peers);
        NodeClients {
            replica,
            tunnels: Tunnels::new(address, move |request| relay::to_other_servers(peers.clone(), request)),
            credentials,
            channels: Mutex::default(),
        }
    }

    /// Returns the node of an object.
    ///
    /// # Errors
    /// If its status has no address.
    pub fn node(&self, object: &Object) -> Result<NodeClient, ApiError> {
        let name = object.metadata.name.clone();
        let status = object.field_value("status");
        let boot_id = NodeStatus::new(&status).node_info().boot_id();
        let address = address(&status).ok_or_else(|| {
            ApiError::unavailable(format!(
                "node \"{name}\" has no address in its status: is its agent running?"
            ))
        })?;

        let turn = self.credentials.generation();
        let mut channels = self.channels.lock();
        let channel = match channels.get(&name) {
            Some(line) if line.address == address && line.turn == turn && line.boot_id == boot_id => {
                line.channel.clone()
            }
            _ => {
                let channel = self.connect(&name, &address)?;
                let line = CachedChannel {
                    address: address.clone(),
                    turn,
                    boot_id: boot_id.to_owned(),
                    channel: channel.clone(),
                };
                channels.insert(name.clone(), line);
                channel
            }
        };

        let client = RuntimeClient::new(channel.clone())
            .max_decoding_message_size(MAX_CHUNK_BYTES)
            .max_encoding_message_size(MAX_CHUNK_BYTES);
        Ok(NodeClient {
            name,
            address,
            channel,
            client,
        })
    }

    pub fn node_named(&self, name: &str) -> Result<NodeClient, ApiError> {
        let key = Key::new("nodes", "", name);
        let object = self.replica.snapshot().require(&key)?;
        self.node(&object)
    }

    /// Returns the node with a name even if it is not ready, or all nodes if the name is empty, with the reason for those
    /// not connected.
    pub fn each_node(&self, name: &str) -> Result<Vec<NodeOrError>, ApiError> {
        if !name.is_empty() {
            return Ok(vec![(name.to_owned(), Ok(self.node_named(name)?))]);
        }
        let state = self.replica.snapshot();
        let nodes = Selection::of("nodes");
        let nodes = state.list(&nodes).map(|(key, object)| {
            let node = if is_ready(&object) {
                self.node(&object)
            } else {
                Err(ApiError::unavailable("it is not ready"))
            };
            (key.name.to_string(), node)
        });
        Ok(nodes.collect())
    }

    pub fn node_of_pod(&self, namespace: &str, pod: &str) -> Result<NodeClient, ApiError> {
        self.place_of_pod(namespace, pod).map(|(node, _)| node)
    }

    /// Returns a pod's node, and whether the pod uses the host network.
    pub fn place_of_pod(&self, namespace: &str, pod: &str) -> Result<(NodeClient, bool), ApiError> {
        let namespace = if namespace.is_empty() {
            sampan_api::DEFAULT_NAMESPACE
        } else {
            namespace
        };
        let key = Key::new("pods", namespace, pod);
        let object = self.replica.snapshot().require(&key)?;
        let spec = object.field_value("spec");
        let spec = PodSpec::new(&spec);

        if spec.node_name().is_empty() {
            let message = format!("{key} is not bound to a node yet: `sampan describe pod {pod}` shows why");
            return Err(ApiError::bad_request(message));
        }
        Ok((self.node_named(spec.node_name())?, spec.host_network()))
    }

    /// Connects to a node, whose certificate must have its name, so no other node can answer in its place.
    fn connect(&self, name: &str, address: &str) -> Result<Channel, ApiError> {
        let wrong = |error: &dyn std::fmt::Display| {
            ApiError::unavailable(format!("node \"{name}\" cannot be reached at {address}: {error}"))
        };
        let connector = Connector {
            node: name.to_owned(),
            address: address.to_owned(),
            tls: self.credentials.dialer((), name).map_err(|error| wrong(&error))?,
            tunnels: self.tunnels.clone(),
        };
        let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|error| wrong(&error))?;
        let endpoint = endpoint
            .initial_connection_window_size(rpc::CONNECTION_WINDOW)
            .max_frame_size(rpc::MAX_FRAME_SIZE)
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE);
        Ok(grpc::Connector::new(connector).connect_lazy(&endpoint))
    }
}

/// Returns the address of a node's agent.
pub fn address(status: &serde_json::Value) -> Option<String> {
    let status = NodeStatus::new(status);
    let agent = status.daemon_endpoints().kubelet_endpoint();
    let port = u16::try_from(agent.json()[DaemonEndpoint::PORT].as_u64()?).ok()?;

    let internal = status.addresses().iter().filter(|one| one.type_() == "InternalIP");
    let ips = internal.filter_map(|one| one.address().parse::<std::net::IpAddr>().ok());
    // A node on the loopback first lists an address for its pods, which it has only while their network works.
    let ip = ips.min_by_key(|ip| !ip.is_loopback())?;
    Some(std::net::SocketAddr::new(ip, port).to_string())
}

impl NodeClient {
    /// Converts a call's error; an unreachable node is reported as such.
    pub fn explain(&self, status: Status) -> ApiError {
        // Errors of the agent have details; one without comes from the connection.
        if !status.details().is_empty() || !matches!(status.code(), tonic::Code::Unavailable | tonic::Code::Unknown) {
            return status.into();
        }
        let source = std::error::Error::source(&status);
        let why = source.map_or_else(|| status.message().to_owned(), sampan_tls::origin);
        ApiError::unavailable(format!(
            "node \"{}\" cannot be reached at {}: {why}",
            self.name, self.address
        ))
    }

    /// Waits for the response to a call, with its errors explained.
    pub async fn answer<T>(
        &self,
        timeout: Duration,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, ApiError> {
        match tokio::time::timeout(timeout, call).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) if status.code() == tonic::Code::Unimplemented => Err(ApiError::unavailable(
                "its agent is of an older version, which lacks this call: upgrade it",
            )),
            Ok(Err(status)) => Err(self.explain(status)),
            Err(_) => Err(ApiError::unavailable(format!(
                "it did not answer within {} s",
                timeout.as_secs()
            ))),
        }
    }

    /// Returns the response stream, with its errors explained.
    pub fn chunks<T: Send + 'static>(self, stream: Streaming<T>) -> BoxStream<'static, Result<T, Status>> {
        Box::pin(stream.map(move |chunk| chunk.map_err(|status| self.explain(status).into())))
    }
}

/// A node's name, and its connection or why there is none.
pub type NodeOrError = (String, Result<NodeClient, ApiError>);

pub fn no_node() -> ApiError {
    ApiError::unavailable("the cluster has no node yet: let a machine join with `sampan join`")
}

/// Returns whether the node is ready, or has no Ready condition.
pub fn is_ready(node: &Object) -> bool {
    let status = node.field_value("status");
    let mut conditions = NodeStatus::new(&status).conditions().iter();
    conditions.all(|one| one.type_() != "Ready" || one.status() == "True")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_node_says_where_it_is() {
        let port = json!({"kubeletEndpoint": {"Port": 4711}});
        let of = |ip: &str| json!({"addresses": [{"type": "Hostname", "address": "x"}, {"type": "InternalIP", "address": ip}], "daemonEndpoints": port});
        assert_eq!(address(&of("10.0.0.1")).as_deref(), Some("10.0.0.1:4711"));
        assert_eq!(address(&of("fd00::1")).as_deref(), Some("[fd00::1]:4711"));
        // A host name or a path must not get into the address.
        assert_eq!(address(&of("evil.example/#")), None);
        assert_eq!(address(&json!({"daemonEndpoints": port})), None);
        assert_eq!(
            address(&json!({"addresses": [], "daemonEndpoints": {"kubeletEndpoint": {"Port": 70000}}})),
            None
        );
    }
}
