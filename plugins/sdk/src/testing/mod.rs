//! Tests of policies without a cluster: small clusters and traces for schedulers, golden cases for controllers, and a
//! node for the plugins that run on nodes.
#[cfg(all(feature = "admission", not(target_arch = "wasm32")))]
pub mod admission;
#[cfg(feature = "controller")]
mod controller;
#[cfg(feature = "ipam")]
mod ipam;
#[cfg(feature = "network")]
mod network;
#[cfg(feature = "scheduler")]
pub mod placing;
#[cfg(feature = "storage")]
pub mod storage;

#[cfg(feature = "controller")]
pub use controller::{golden, object};
#[cfg(feature = "ipam")]
pub use ipam::Addresses;
#[cfg(feature = "ingress")]
pub use network::Routing02;
#[cfg(feature = "network")]
pub use network::{Datapath, FakeNode, network_node};
#[cfg(feature = "scheduler")]
pub use placing::{cluster, node, pod};

/// Numbers that repeat.
///
/// ```
/// use sampan_sdk::testing::Rng;
///
/// let draws = |mut rng: Rng| (rng.below(100), rng.one(&["TCP", "UDP"]), rng.chance(50));
/// assert_eq!(draws(Rng::new(7)), draws(Rng::new(7)));
/// ```
///
pub use cluster_model::Rng;
