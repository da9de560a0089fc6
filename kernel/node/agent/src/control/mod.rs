//! Keeps the node registered and ready at the control plane, and its certificate valid.
mod heartbeats;
mod known_servers;
mod machine;
mod node_info;
mod node_object;
mod overlay_certificate;
mod readiness;
mod register;
mod renew_certificate;
mod warnings;

pub use known_servers::known_servers;
pub use node_info::NodeInfo;
pub use overlay_certificate::{has_same_authority, keep_overlay_certificate, restore_overlay_pair};
pub use readiness::monitor_disk;
pub use register::{keep_registered, report_shutdown};
pub use renew_certificate::{keep_address_certified, keep_certificate};
pub use warnings::UNREACHABLE_ADVICE;
