//! The node and its pods, as the agent describes them to the pages. Times are Unix times in milliseconds.
use k8s_openapi::api::core::v1 as core;
use sampan_api::{ApiError, rpc};
use sampan_client::ControlPlane;
use sampan_shim::{CgroupMeter, CgroupUsage};
use sampan_storage::Storage;
use sampan_tls::Credentials;
use std::{
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

pub struct Node {
    pub name: String,
    /// The directory of its pods and images.
    pub data: PathBuf,
    pub log_dir: PathBuf,
    pub settings: Vec<Setting>,
    pub started: Instant,
    pub is_rootless: bool,
    pub milli_cpu: u64,
    /// In bytes.
    pub memory: u64,
    pub plane: ControlPlane,
    pub credentials: Arc<Credentials>,
    pub storage: Arc<Storage>,
    pub tracer: sampan_traces::Tracer,
    pub agent: Box<dyn Agent>,
}

/// A setting of the node. None may be secret.
pub struct Setting {
    /// Its name in a `KubeletConfiguration`.
    pub field: Option<&'static str>,
    /// Its flag of `sampan up`.
    pub flag: Option<&'static str>,
    pub value: serde_json::Value,
}

/// The state of the agent. A method returns `None` if the agent is shutting down.
#[tonic::async_trait]
pub trait Agent: Send + Sync {
    fn now(&self) -> u64;

    /// Returns all pods with their current status.
    async fn pods(&self) -> Option<Vec<core::Pod>>;

    /// Returns the pods with a running container. No two have the same namespace and name.
    async fn running(&self) -> Option<Vec<Pod>>;

    /// Measures the cgroup of a pod or of its container. Blocks.
    fn usage(&self, meter: &CgroupMeter, uid: &str, cgroup: &str) -> CgroupUsage;

    /// Returns the directories that have all files of a pod. Blocks.
    fn disk_dirs(&self, uid: &str) -> Vec<PathBuf>;

    /// Returns `None` also if the node has no such pod.
    fn has_container(&self, name: &ContainerName) -> Option<bool>;

    fn logs(&self, request: rpc::LogsRequest) -> Result<LogStream, ApiError>;

    /// Saves a running container, and returns the path of the archive.
    async fn checkpoint(&self, of: &ContainerName, timeout: Duration) -> Result<PathBuf, ApiError>;

    /// Returns the text of `/metrics`.
    async fn metrics(&self) -> Option<String>;

    /// Returns the text of `/metrics/probes`.
    async fn probe_metrics(&self) -> Option<String>;
}

pub type LogStream = futures::stream::BoxStream<'static, Result<rpc::LogsResponse, tonic::Status>>;

pub struct ContainerName {
    pub namespace: String,
    pub pod: String,
    pub container: String,
}

pub struct Pod {
    pub object: Arc<core::Pod>,
    pub uid: String,
    pub namespace: String,
    pub name: String,
    pub cgroup: String,
    /// The node's end of its veth pair. A pod in the node's network has none.
    pub veth: Option<String>,
    pub started: u64,
    /// The running ones.
    pub containers: Vec<Container>,
}

pub struct Container {
    pub name: String,
    pub image: String,
    pub id: String,
    pub cgroup: String,
    /// The cgroup with its processes, which for a dormant pod is that of its runner.
    pub current_cgroup: String,
    pub started: u64,
    pub limits: Limits,
    /// The directories of its writable layer and of its logs.
    pub dirs: [PathBuf; 2],
}

#[derive(Clone, Copy)]
pub struct Limits {
    pub milli_cpu: Option<u64>,
    /// In microseconds.
    pub cpu_period: u64,
    /// In bytes.
    pub memory: Option<u64>,
    pub swap: u64,
}

impl Node {
    /// Without root, pods have no cgroups.
    pub(crate) fn meter(&self) -> CgroupMeter {
        if self.is_rootless {
            return CgroupMeter::default();
        }
        CgroupMeter::for_scrapes()
    }
}

pub(crate) fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}
