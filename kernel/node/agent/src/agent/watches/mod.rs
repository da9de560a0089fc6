//! The tasks that follow the control plane for the node as a whole.
pub mod ingress_limits;
pub mod pods;
pub mod policies;
pub mod rootless_ingress;
pub mod trust;
