//! The leader's native loops: they keep objects that a cluster needs without any plugin, and free unused data.
pub mod flow_control;
pub mod identity_lease;
pub mod kept_objects;
pub mod kube_dns;
pub mod owned_hosts;
pub mod quota_status;
pub mod retention;
pub mod service_addresses;
pub mod stale_warnings;
pub mod system_objects;
