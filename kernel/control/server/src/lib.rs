//! The control plane: gRPC services, authentication, admission, membership, and the start of the core.
mod address;
pub mod api_server;
pub mod backup;
mod bootstrap;
mod builtins;
mod certificate;
pub mod cluster_object;
mod conditions;
mod controller_api;
mod disk_usage;
mod error;
mod event_ttl;
mod kept_objects;
mod membership;
mod node_clients;
mod plugin_supervisor;
mod pod_gc;
mod pod_metrics;
mod quorum;
mod quota_status;
mod restart_on_change;
mod retention;
mod server;
mod service_addresses;
mod shutdown;
mod signing_requests;
pub mod snapshot_schedule;
mod storage_classes;
mod storage_migration;
mod system_objects;
mod transport_threads;

pub use builtins::BuiltinPlugin;
pub use error::StartError;
pub use membership::{enroll, token};
pub use pod_gc::PodGcConfig;
pub use quorum::{MissingVoters, Quorum};
pub use sampan_tls::Lifetimes;
pub use server::{NODE_GRACE, Server, ServerConfig};

/// Creates an object of a cluster-scoped resource.
pub(crate) fn new_object(resource: &str, name: &str) -> Result<sampan_api::Object, sampan_api::ApiError> {
    let kind = sampan_api::kinds::of_resource(resource)
        .ok_or_else(|| sampan_api::ApiError::internal(format!("unknown resource {resource}")))?;
    Ok(sampan_api::Object::new(kind, "", name))
}

/// A streamed response.
type ResponseStream<T> = std::pin::Pin<Box<dyn futures::Stream<Item = Result<T, tonic::Status>> + Send>>;
