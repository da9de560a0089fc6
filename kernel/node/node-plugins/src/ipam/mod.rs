//! The slot of the world `ipam`.
mod slot;

pub use sampan_node_worlds::ipam::*;
pub use slot::{IpamSlot, Refusal};
