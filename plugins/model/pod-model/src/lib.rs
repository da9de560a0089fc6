//! The meaning of a pod's fields, as Kubernetes defines it. The kernel and the plugins both use this library, so they agree.
//! It also has the notation of address ranges, the keys of labels and the views of the Gateway API, which both of them need.
//!
//! The functions take plain inputs, since callers hold pods as JSON, as typed structs or as symbols. They read no clock and
//! do no I/O. The replicated state calls them while it applies the log: a change of a result needs a feature level there.
pub mod cidr;
pub mod claims;
pub mod conditions;
pub mod containers;
pub mod eviction;
pub mod gateway_api;
pub mod pod_level;
pub mod qos;
pub mod quantity;
pub mod references;
pub mod resize;
pub mod resources;
pub mod tolerations;
pub mod well_known;

/// Returns whether a pod in this phase has ended for good.
///
/// ```
/// assert!(pod_model::is_finished("Failed"));
/// assert!(!pod_model::is_finished("Unknown"));
/// ```
pub fn is_finished(phase: &str) -> bool {
    matches!(phase, "Succeeded" | "Failed")
}
