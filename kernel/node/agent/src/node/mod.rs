//! State that all parts of the agent share: configuration, clients, stores, and paths.
pub mod counters;
pub mod event;
pub mod objects;
pub mod pinning;
pub mod record;
pub mod stored_objects;
pub mod turns;
pub mod view;

use self::{
    counters::Counters, event::AgentEvent, objects::ObjectCache, record::RecordWriter, stored_objects::StoredObjects,
    turns::NodeTurns, view::PodViews,
};
use crate::{
    apparmor::AppArmor,
    clock::Clock,
    config::AgentConfig,
    control::NodeInfo,
    images::Images,
    logs::layout,
    pod::DownwardApiContext,
    reconcile::{Actual, Desired, Index, PodEvent, Report},
    runtime::{Keepers, Template},
};
use parking_lot::Mutex;
use sampan_client::{BatchWriter, ControlPlane};
use sampan_devices::Devices;
use sampan_network::{
    LocalPod, Network, NodeAddress,
    dns::ClusterDns,
    host_ports,
    interfaces::{AddressPool, Addresses, Bandwidth, VethPair},
};
use sampan_node_plugins::{PluginHost, ipam};
use sampan_shim::{CgroupMeter, CgroupUsage, RuntimeCgroup};
use sampan_storage::{DiskUsage, Storage, disk_usage};
use sampan_tls::{Credentials, Renewer};
use std::{collections::BTreeMap, path::PathBuf, sync::Arc};
use tokio::sync::{mpsc, oneshot};

/// The node.
pub struct Node {
    pub config: AgentConfig,
    /// True for a node of a [`crate::Simulation`], whose pods have no processes.
    pub is_simulated: bool,
    pub plane: ControlPlane,
    /// The node's certificate, and the handle to renew it.
    pub credentials: Arc<Credentials>,
    pub renewer: Renewer,
    /// The id of the key that signs new tokens; empty if no server has named one.
    pub token_key: Mutex<String>,
    pub identity: NodeInfo,
    pub node_address: NodeAddress,
    pub images: Images,
    pub devices: Arc<Devices>,
    pub pinning: Option<Arc<pinning::Pinning>>,
    pub plugins: Arc<PluginHost>,
    pub storage: Arc<Storage>,
    pub addresses: Arc<Mutex<AddressPool>>,
    pub writer: BatchWriter,
    pub records: RecordWriter,
    pub views: PodViews,
    pub counters: Counters,
    pub clock: Arc<Clock>,
    pub mtu: u32,
    /// Lowest `oom_score_adj` that this process may set.
    pub oom_floor: i32,
    pub runtime_cgroup: RuntimeCgroup,
    pub data_plane_cgroup: RuntimeCgroup,
    pub template: Option<Template>,
    pub keepers: Keepers,
    pub turns: NodeTurns,
    pub apparmor: AppArmor,
    /// The node's addresses on the pod network.
    pub gateway: Addresses,
    /// DNS configuration of pods.
    pub dns: ClusterDns,
    /// `None` without root: pods then use the machine's own network.
    pub network: Option<Network>,
    pub inputs: mpsc::UnboundedSender<AgentEvent>,
    /// The ConfigMaps and Secrets that pods use.
    pub object_cache: ObjectCache,
    pub stored_objects: StoredObjects,
}

impl Node {
    /// Returns a pod's directory, with its record, volumes, the shim's directory and a link to its logs.
    pub fn pod_dir(&self, uid: &str) -> PathBuf {
        self.config.pods_dir().join(uid)
    }

    pub fn shim_dir(&self, uid: &str) -> PathBuf {
        self.pod_dir(uid).join("shim")
    }

    pub fn volumes_dir(&self, uid: &str) -> PathBuf {
        self.pod_dir(uid).join("volumes")
    }

    /// Returns the directory of the writable layers of a pod's containers.
    pub fn rootfs_dir(&self, uid: &str) -> PathBuf {
        self.pod_dir(uid).join("rootfs")
    }

    /// Returns the directory of `hosts`, `hostname` and `resolv.conf`.
    pub fn etc_dir(&self, uid: &str) -> PathBuf {
        self.pod_dir(uid).join("etc")
    }

    /// Returns the directory of the termination messages of a pod's containers.
    pub fn termination_dir(&self, uid: &str) -> PathBuf {
        self.pod_dir(uid).join("termination")
    }

    /// Returns the file in which a Wasm server counts its requests.
    pub fn request_counts(&self, uid: &str, container: &str) -> PathBuf {
        self.wasm_dir(uid).join(format!("{container}.requests"))
    }

    /// Returns the directory with the counts of a pod's Wasm servers.
    pub fn wasm_dir(&self, uid: &str) -> PathBuf {
        self.pod_dir(uid).join("wasm")
    }

    /// Returns the link to the directory of the logs of a pod's containers.
    pub fn logs_dir(&self, uid: &str) -> PathBuf {
        self.pod_dir(uid).join(layout::LINK)
    }

    /// Returns the current log file of a run. Rotated files have a further suffix.
    pub fn log_path(&self, uid: &str, container: &str, attempt: u32) -> PathBuf {
        self.logs_dir(uid).join(container).join(format!("{attempt}.log"))
    }

    /// Returns the directories that have all files of a pod: its own, and that of its logs unless they are within it.
    pub fn disk_dirs(&self, uid: &str) -> Vec<PathBuf> {
        let logs = std::fs::read_link(self.logs_dir(uid)).ok();
        [self.pod_dir(uid)].into_iter().chain(logs).collect()
    }

    /// Measures a pod's directory and its logs. Blocks.
    pub fn disk_usage(&self, uid: &str) -> DiskUsage {
        let mut usage = DiskUsage { bytes: 0, inodes: 0 };
        for dir in self.disk_dirs(uid) {
            let part = disk_usage(&dir);
            usage.bytes += part.bytes;
            usage.inodes += part.inodes;
        }
        usage
    }

    /// Measures the deleted files that a pod holds open. Blocks.
    pub fn held_files(&self, uid: &str) -> sampan_storage::HeldFiles {
        sampan_storage::held_files(&CgroupMeter::detect().processes(&self.cgroup(uid)), uid)
    }

    /// Returns the pod's cgroup, relative to the mount of each controller.
    pub fn cgroup(&self, uid: &str) -> String {
        format!("{}/{uid}", self.config.cgroup)
    }

    /// Returns the cgroup with the processes of a pod or container: `usual`, or that of a dormant pod's runner.
    pub fn current_cgroup(&self, uid: &str, usual: String) -> String {
        let of_runner = self.keepers.activity(uid).and_then(|activity| activity.cgroup);
        of_runner.unwrap_or(usual)
    }

    /// Measures the cgroup of a pod or container. The processor time of a dormant pod is that of all its runners.
    pub fn usage(&self, meter: &CgroupMeter, uid: &str, cgroup: &str) -> CgroupUsage {
        let Some(activity) = self.keepers.activity(uid).filter(|_| !self.config.rootless) else {
            return meter.usage(cgroup);
        };
        let mut usage = activity.cgroup.map(|name| meter.usage(&name)).unwrap_or_default();
        if activity.asleep {
            [usage.cpu_micros, usage.memory, usage.memory_with_caches] = [Some(0); 3];
        }
        usage.cpu_micros = usage.cpu_micros.map(|micros| micros + activity.cpu_micros);
        usage
    }

    /// Returns the name that marks network interfaces as this node's.
    pub fn interface_owner(&self) -> String {
        self.config.data.to_string_lossy().into_owned()
    }

    pub fn veth(&self, uid: &str, addresses: Addresses) -> VethPair {
        VethPair {
            owner: self.interface_owner(),
            uid: uid.to_owned(),
            addresses,
            node: self.gateway,
            mtu: self.mtu,
            bandwidth: Bandwidth::default(),
        }
    }

    /// Returns a pod with a network interface, as `sampan-network` expects it.
    pub fn local_pod(&self, desired: &Desired, addresses: Addresses) -> LocalPod {
        let keeper = self.keepers.of(&desired.uid);
        let shared = keeper.and_then(|keeper| self.config.keeper_veth(&keeper.id, self.mtu));
        LocalPod {
            uid: desired.uid.clone(),
            namespace: desired.namespace.clone(),
            name: desired.name.clone(),
            interface: shared.map_or_else(|| self.veth(&desired.uid, addresses).name(), |veth| veth.name()),
            addresses,
            host_ports: host_ports(&desired.pod),
        }
    }

    pub fn facts(&self, pod_ips: Vec<String>) -> DownwardApiContext {
        let allocatable = |name, all: u64| all.saturating_sub(self.config.resources.reserved(name));
        DownwardApiContext {
            pod_ips,
            host_ips: self.node_address.texts(),
            node_milli_cpu: allocatable("cpu", self.identity.milli_cpu),
            node_memory: allocatable("memory", self.identity.memory),
            node_storage: allocatable("ephemeral-storage", self.identity.disk),
        }
    }

    /// Returns a copy of the state of all pods; `None` if the agent is ending.
    pub async fn pods(&self) -> Option<Vec<(Desired, Actual)>> {
        let (reply, pods) = oneshot::channel();
        self.inputs.send(AgentEvent::List(reply)).ok()?;
        pods.await.ok()
    }

    /// Emits a warning about a container, or about the whole pod.
    pub fn warn(&self, uid: &str, container: Option<Index>, reason: &'static str, message: String) {
        self.report(uid, Report::Note(PodEvent::warning(container, reason, message)));
    }

    pub fn report(&self, uid: &str, report: Report) {
        let _ = self.inputs.send(AgentEvent::Report {
            uid: uid.to_owned(),
            report,
        });
    }
}

/// Limit of a pod's labels, and of its annotations, that are sent to the IPAM plugin, in bytes. The plugin stores them
/// for all pods of the node, and has less memory per pod than an object may take.
const MAX_METADATA: usize = 16 << 10;

/// Size limit of one label or annotation that is sent to the plugin, in bytes.
const MAX_METADATA_ENTRY: usize = 4 << 10;

/// Returns a pod as the IPAM plugin receives it.
pub fn ipam_pod(desired: &Desired) -> ipam::Pod {
    let meta = &desired.pod.metadata;
    let pairs = |of: &Option<BTreeMap<String, String>>| {
        let mut left = MAX_METADATA;
        let all = of.iter().flatten();
        let short = all.filter(|(name, value)| name.len() + value.len() <= MAX_METADATA_ENTRY);
        let fitting = short.take_while(|(name, value)| {
            let rest = left.checked_sub(name.len() + value.len());
            left = rest.unwrap_or_default();
            rest.is_some()
        });
        fitting.map(|(name, value)| (name.clone(), value.clone())).collect()
    };
    ipam::Pod {
        namespace: desired.namespace.clone(),
        name: desired.name.clone(),
        uid: desired.uid.clone(),
        labels: pairs(&meta.labels),
        annotations: pairs(&meta.annotations),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_for_the_plugin_is_bounded() {
        let mut pod = k8s_openapi::api::core::v1::Pod::default();
        let mut annotations = BTreeMap::from([
            ("a".to_owned(), "short".to_owned()),
            ("b".to_owned(), "x".repeat(MAX_METADATA_ENTRY)),
        ]);
        pod.metadata.labels = Some(BTreeMap::from([("app".to_owned(), "web".to_owned())]));
        pod.metadata.annotations = Some(annotations.clone());
        let converted = |pod: &k8s_openapi::api::core::v1::Pod| ipam_pod(&Desired::new(Arc::new(pod.clone())));
        let few = converted(&pod);
        assert_eq!(few.labels, [("app".to_owned(), "web".to_owned())]);
        assert_eq!(few.annotations, [("a".to_owned(), "short".to_owned())]);

        annotations.extend((0..1000).map(|number| (format!("c{number}"), "x".repeat(1000))));
        pod.metadata.annotations = Some(annotations);
        let many = converted(&pod).annotations;
        let bytes: usize = many.iter().map(|(name, value)| name.len() + value.len()).sum();
        assert!((MAX_METADATA - 2000..=MAX_METADATA).contains(&bytes), "{bytes}");
    }
}
