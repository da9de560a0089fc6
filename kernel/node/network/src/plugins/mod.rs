//! Runs the network plugins of a node: those of the world `network` decide about the datapath, and the node applies
//! their plans.
//!
//! A single thread, the `controller`, has the complete state: the objects from the control plane (`informers`,
//! `objects`), the bounds that follow from them (`cluster_bounds`), the plugins (`registry`, `slots`), and the network
//! on this machine (`host_network`): the overlay with its peers, and the datapath with the sockets that it never
//! redirects (`listeners`, `machine_ports`). The thread also runs the plugins of the world `ingress`, which decide about the routes of
//! the `ingress`, and starts the plugin of the world `ipam`, which is called when a pod is set up. The last plans are
//! stored on disk (`persist`), for starts while no server is reachable. Beside it, `endpoints` tells the agent which
//! pods new connections may come to.
//!
//! Invariants:
//! - if a plugin fails or is missing, its last plan remains in force;
//! - a replacement plugin only changes what differs, and existing connections continue;
//! - a pod's containers start when the plugins' plans for it are applied. Only in a namespace without NetworkPolicies do
//!   they also start after a timeout (`isolation`).
mod activation;
pub(crate) mod backoff;
pub(crate) mod cluster_bounds;
pub mod compare;
pub(crate) mod controller;
pub(crate) mod endpoints;
pub(crate) mod failover;
pub(crate) mod failures;
pub(crate) mod informers;
pub(crate) mod ipam;
pub(crate) mod isolation;
pub(crate) mod listeners;
pub(crate) mod machine_ports;
pub(crate) mod objects;
pub(crate) mod peers;
pub(crate) mod persist;
pub(crate) mod planner;
pub(crate) mod registry;
pub(crate) mod slot;
pub(crate) mod slots;
