//! The pods of this node, as the agent describes them to the network.
use crate::interfaces::Addresses;
use sampan_node_plugins::network::Protocol;
use std::net::IpAddr;

/// A pod of this node that has an interface.
#[derive(Clone, Debug)]
pub struct LocalPod {
    pub uid: String,
    pub namespace: String,
    pub name: String,
    /// The node's end of the veth pair.
    pub interface: String,
    pub addresses: Addresses,
    pub host_ports: Vec<HostPort>,
}

impl LocalPod {
    pub fn key(&self) -> sampan_api::Key {
        sampan_api::Key::new("pods", &self.namespace, &self.name)
    }
}

/// A host port of a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPort {
    /// The node's address. None: all addresses.
    pub address: Option<IpAddr>,
    pub number: u16,
    pub protocol: Protocol,
    /// The port of the pod.
    pub target: u16,
}
