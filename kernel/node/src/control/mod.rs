//! Keeps the node registered and ready at the control plane, and its certificate valid.
mod heartbeats;
mod known_servers;
mod register;
mod renew_certificate;

pub use register::{NodeInfo, keep_registered};
pub use renew_certificate::keep_certificate;
