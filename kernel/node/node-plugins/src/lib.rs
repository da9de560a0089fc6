//! The plugins of a node: their worlds, and one host for all of them.
//!
//! The [`PluginHost`] follows the Plugin objects, loads their components, and knows the log and the activation of each
//! [`Plugin`]. A world's caller takes its plugins in one of two ways:
//!
//! - [`PluginHost::follow`] loads them in advance, and a [`Runner`] keeps an instance with its state (`network`, `ingress`,
//!   `ipam`);
//! - [`PluginHost::slot`] loads them when they are needed, and each call gets a fresh instance (`storage`).
//!
//! Either way a shadow gets the same inputs and its answers are only compared, and the last good plugin replaces one that
//! fails three times within a minute.
mod assignments;
mod backoff;
mod cluster_bounds;
pub mod comparison;
mod filter;
mod host;
pub mod ingress;
pub mod ipam;
pub mod network;
mod objects;
mod plugin;
mod runner;
pub mod storage;
pub mod tables;

pub use assignments::{Assignment, Assignments};
pub use cluster_bounds::ClusterBounds;
pub use host::{LoadError, OnDemandSlot, PluginFailure, PluginHost};
pub use objects::{ObjectChange, ObjectIndex};
pub use plugin::Plugin;
pub use runner::Runner;

use sampan_sandbox::{Contract, instance::World};

/// The contracts of all worlds of nodes. Servers need them too, to test a plugin before they store it.
pub const WORLDS: &[Contract] = &[
    network::NetworkWorld::CONTRACT,
    ingress::IngressWorld::CONTRACT,
    ingress::v1::IngressWorld::CONTRACT,
    ipam::IpamWorld::CONTRACT,
    storage::StorageWorld::CONTRACT,
    filter::CONTRACT,
];
