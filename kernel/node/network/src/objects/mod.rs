//! Indexes of the control plane's objects, for the parts of the node that need no plugin.
pub mod cordoned;
pub mod endpoints;
pub mod kube_dns;
pub mod services;

pub const NETWORK_POLICIES: &str = "networkpolicies.networking.k8s.io";
