//! The network of a node's pods: interfaces and addresses, the datapath in the kernel, DNS, Ingresses, and the
//! plugins that control them.
//!
//! [`PreparedNetwork`] is the network before any server is contacted, [`Network`] the running one. [`interfaces`]
//! connects pods, the `controller` passes `objects` to the `plugins`, `host_network` applies their plans
//! to the [`datapath`], `waking` holds connections to workloads without replicas, [`trace`] explains the path of a packet.
//! `addresses`, `overlay`, [`dns`], `ingress`, `trials` and `node_ports` write the rows that the data plane serves from.
mod addresses;
mod avoidance;
mod compare;
mod config;
mod controller;
pub mod datapath;
mod direct;
pub mod dns;
mod error;
mod failures;
pub mod firewall;
mod health;
mod host_network;
mod host_ports;
mod ingress;
pub mod interfaces;
mod json_file;
pub mod listening;
mod local_pod;
mod metrics;
mod network;
mod node_address;
mod node_ports;
mod notifications;
mod objects;
mod overlay;
mod plugins;
mod pod_index;
mod pod_routes;
mod simulated;
pub mod subscriptions;
mod tampering;
#[cfg(test)]
mod testing;
pub mod trace;
mod trials;
mod waking;

pub use addresses::machine::list as machine_addresses;
pub use config::{IngressAddresses, IngressSettings, NetworkConfig};
pub use controller::Teardown;
pub use error::NetworkError;
pub use health::NetworkHealth;
pub use host_network::sweep;
pub use host_ports::of as host_ports;
pub use local_pod::{HostPort, LocalPod};
pub use network::{Network, PreparedNetwork};
pub use node_address::{NodeAddress, local_address_toward};
pub use objects::endpoints::ReadyUids;
pub use plugins::{ipam::ClaimError, persist::is_stored_after_0_4};
pub use sampan_data_plane::{Program as DataPlaneProgram, is_running as has_data_plane, stop as stop_data_plane};
pub use sampan_overlay::PeerStatus;
pub use simulated::simulate;
