//! Layer 3: the network of a node's pods: interfaces and addresses, the datapath in the kernel, DNS, Ingresses, and the
//! plugins that control them.
//!
//! [`PreparedNetwork`] is the network before any server is contacted, [`Network`] the running one. [`interfaces`]
//! connects pods, [`plugins`] runs the plugins, `host_network` applies their plans to the overlay and the [`datapath`],
//! [`dns`] resolves names, [`ingress`] serves requests from outside, `waking` holds connections to workloads
//! without replicas, [`trace`] explains the path of a packet.
mod config;
pub mod datapath;
pub mod dns;
pub mod firewall;
mod host_network;
mod host_ports;
pub mod ingress;
pub mod interfaces;
mod json_file;
pub mod listening;
mod metrics;
mod network;
mod node_address;
mod node_ports;
pub mod plugins;
pub mod trace;
mod waking;

pub use config::NetworkConfig;
pub use host_network::{LocalPod, sweep};
pub use host_ports::{HostPort, of as host_ports};
pub use ingress::server::IngressAddresses;
pub use network::{Network, PreparedNetwork};
pub use node_address::NodeAddress;
pub use sampan_overlay::PeerStatus;
pub use waking::HeldServices;
