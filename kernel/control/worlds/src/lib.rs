//! The bindings of the worlds of admission and of nodes, and the checks of their plugins' answers. Nodes, servers and
//! `plugin test` share them.
pub mod adapters;
pub mod admission;
mod cluster_bounds;
pub mod comparison;
mod describe;
mod filter;
pub mod ingress;
pub mod ipam;
pub mod network;
mod object_change;
pub mod planner;
pub mod storage;
pub mod tables;

pub use cluster_bounds::ClusterBounds;
pub use object_change::{ObjectChange, changed};

use sampan_sandbox::{Contract, instance::World};

/// The contracts of all worlds of nodes. Servers need them too, to test a plugin before they store it.
pub const WORLDS: &[Contract] = &[
    network::NetworkWorld::CONTRACT,
    ingress::IngressWorld::CONTRACT,
    ipam::IpamWorld::CONTRACT,
    storage::StorageWorld::CONTRACT,
    filter::CONTRACT,
];
