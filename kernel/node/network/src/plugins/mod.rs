//! Runs the network plugins of a node: those of the world `network` decide about the datapath, and the node applies
//! their plans. The crate `sampan-node-plugins` loads them.
//!
//! The controller's thread owns these parts: the watches of the control plane (`informers`), the slots of the
//! plugins, the overlay's `peers`, and the sockets that the datapath never redirects (`listeners`, `machine_ports`). It
//! also runs the plugins of the world `ingress`, which decide about routes, and starts those of the worlds `filter` and
//! `ipam`, which other threads call. The last plans are stored on disk (`persist`, `journal`), for starts while no server is reachable.
//!
//! Invariants:
//! - if a plugin fails or is missing, its last plan remains in force;
//! - a replacement plugin only changes what differs, and existing connections continue;
//! - a pod's containers start when the plugins' plans for it are applied. Only in a namespace without NetworkPolicies do
//!   they also start after a timeout (`isolation`).
pub mod events;
pub mod filters;
pub mod informers;
pub mod ipam;
pub mod isolation;
pub mod journal;
pub mod listeners;
pub mod machine_ports;
pub mod peers;
pub mod persist;
pub mod remote_sockets;
pub mod stale_addresses;
