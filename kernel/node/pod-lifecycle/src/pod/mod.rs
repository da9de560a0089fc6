//! Evaluates a pod's spec for its containers: environment, command, volumes, limits, privileges.
//!
//! Everything is computed from the pod, its image's configuration, and the ConfigMaps and Secrets that it refers to.
//! Only [`volumes`], `env_file`, [`huge_pages`] and [`storage`] access the disk.
pub mod api_access;
pub mod command;
pub mod env;
mod env_file;
pub mod ephemeral;
pub mod fields;
pub mod huge_pages;
pub mod limits;
mod module_digest;
pub mod network_policies;
pub mod priority;
pub mod resource_config;
pub mod restrictions;
pub mod runtime_class;
pub mod security;
pub mod service_env;
pub mod sources;
pub mod spin;
pub mod storage;
pub mod sysctls;
pub mod volumes;
pub mod wasm;

pub use module_digest::digest_of;
pub use sources::Sources;

use sampan_storage::MountError;

/// Why a container cannot be created as specified. The message is for the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ConfigError {
    /// Kubernetes' reason: `CreateContainerConfigError`, `CreateContainerError`, `FailedMount`.
    pub reason: &'static str,
    pub message: String,
}

impl ConfigError {
    /// Returns an error for an invalid or missing reference in the pod's spec.
    pub fn config(message: impl Into<String>) -> Self {
        ConfigError {
            reason: "CreateContainerConfigError",
            message: message.into(),
        }
    }

    /// Returns an error for a volume that cannot be set up.
    pub fn mount(volume: &str, message: impl std::fmt::Display) -> Self {
        MountError::new(volume, message).into()
    }
}

impl From<MountError> for ConfigError {
    fn from(error: MountError) -> Self {
        ConfigError {
            reason: "FailedMount",
            message: error.to_string(),
        }
    }
}

/// Facts for the downward API that are not in the pod's object.
#[derive(Clone, Debug, Default)]
pub struct DownwardApiContext {
    /// The pod's addresses, the primary one first.
    pub pod_ips: Vec<String>,
    pub host_ips: Vec<String>,
    /// The node's capacity in milli-CPUs and bytes, which is reported as the limit of containers without one.
    pub node_milli_cpu: u64,
    pub node_memory: u64,
    pub node_storage: u64,
}
