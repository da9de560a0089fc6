//! The control plane: gRPC services, membership, the leader's native loops, and the start of the core.
pub mod api_server;
pub mod backup;
mod builtins;
pub mod cluster_object;
mod conditions;
mod controller_api;
mod error;
mod first_classes;
mod history;
mod loops;
mod membership;
mod migrations;
mod node_clients;
mod planning;
mod plugin_source;
mod plugin_supervisor;
mod pod_metrics;
mod server;
mod service_addresses;
mod signing_requests;
mod transport_threads;
mod volume_topology;

pub use controller_api::PodGcConfig;
pub use error::{PendingRepair, StartError};
pub use membership::{enroll, token};
pub use plugin_source::{PluginSource, PullError, PulledComponent, RegistryCredentials};
pub use sampan_auth::keys::check_key_file;
pub use sampan_tls::Lifetimes;
pub use server::{Health, MissingVoters, NODE_GRACE, Quorum, Server, ServerConfig};

use sampan_objects::ResponseStream;

/// Creates an object of a cluster-scoped resource.
pub(crate) fn new_object(resource: &str, name: &str) -> Result<sampan_api::Object, sampan_api::ApiError> {
    let kind = sampan_api::kinds::of_resource(resource)
        .ok_or_else(|| sampan_api::ApiError::internal(format!("unknown resource {resource}")))?;
    Ok(sampan_api::Object::new(kind, "", name))
}
