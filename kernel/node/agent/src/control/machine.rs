//! Reads the facts of this machine that the `Node` object shows.
use crate::{config::AgentConfig, pod::huge_pages};
use sampan_api::{
    pod_model::well_known,
    quantity::{self, format_bytes},
    runtime_class::Handler,
    views::{
        DaemonEndpoint, NodeAddress, NodeAddressBuilder, NodeDaemonEndpoints, NodeFeatures, NodeRuntimeHandler,
        NodeRuntimeHandlerBuilder, NodeRuntimeHandlerFeatures, NodeStatus, NodeSwapStatus, NodeSystemInfo,
        NodeSystemInfoBuilder,
    },
};
use sampan_kubelet_api::machine::proc_value;
use sampan_network::interfaces::PodCidr;
use serde_json::{Value, json};
use std::{fs, net::SocketAddr};

/// Kubernetes' scheduler gives a pod only to a node that declares the features which it needs.
const DECLARED_FEATURES: [&str; 3] = [
    "InPlacePodLevelResourcesVerticalScaling",
    "InPlacePodVerticalScalingInitContainers",
    "RestartAllContainersOnContainerExits",
];

/// The size and the architecture of this machine. Amounts are in bytes.
pub struct Machine {
    pub cpus: u64,
    pub memory: u64,
    pub swap: u64,
    pub huge_pages: huge_pages::Amounts,
    /// Size of the file system with the pods.
    pub disk: u64,
    pub architecture: String,
}

impl Machine {
    pub fn detect(config: &AgentConfig) -> Self {
        Machine {
            cpus: std::thread::available_parallelism().map_or(1, usize::from) as u64,
            memory: proc_value("/proc/meminfo", "MemTotal:").unwrap_or(0) * 1024,
            swap: proc_value("/proc/meminfo", "SwapTotal:").unwrap_or(0) * 1024,
            huge_pages: huge_pages::of_machine(),
            disk: rustix::fs::statvfs(&config.data).map_or(0, |vfs| vfs.f_blocks * vfs.f_frsize),
            architecture: sampan_images::Platform::here().architecture,
        }
    }

    /// Returns the status of the node without conditions. `serves` is the agent's address for logs and images.
    pub fn status(&self, config: &AgentConfig, serves: SocketAddr, overlay: Option<SocketAddr>) -> Value {
        let mut capacity = self.capacity(config);
        let allocatable = add_huge_pages(&mut capacity, self.memory, &self.huge_pages);

        let endpoint = |address: SocketAddr| DaemonEndpoint::builder().port(u32::from(address.port()));
        let mut endpoints = NodeDaemonEndpoints::builder().kubelet_endpoint(endpoint(serves));
        if let Some(overlay) = overlay {
            endpoints = endpoints.overlay_endpoint(endpoint(overlay));
        }

        NodeStatus::builder()
            .capacity(capacity)
            .allocatable(without_reserved(allocatable, config))
            .addresses(vec![
                address("InternalIP", config.node_address()),
                address("Hostname", &config.name),
            ])
            .daemon_endpoints(endpoints)
            .declared_features(DECLARED_FEATURES.to_vec())
            .features(NodeFeatures::builder().supplemental_groups_policy(true))
            .node_info(self.system_info())
            .runtime_handlers(runtime_handlers(config))
            .build()
    }

    fn capacity(&self, config: &AgentConfig) -> Value {
        // Loopback addresses do not limit the number of pods.
        let room = config.cidr().ok().filter(|_| !config.rootless).map(PodCidr::room);
        let pods = config.max_pods.min(room.unwrap_or(u32::MAX));

        json!({
            "cpu": self.cpus.to_string(),
            "memory": format!("{}Ki", self.memory / 1024),
            "ephemeral-storage": format!("{}Ki", self.disk / 1024),
            "pods": pods.to_string(),
        })
    }

    fn system_info(&self) -> NodeSystemInfoBuilder {
        NodeSystemInfo::builder()
            .architecture(&self.architecture)
            .boot_id(crate::host::boot_id())
            .container_runtime_version(sampan_api::runtime_class::runtime_version())
            .kernel_version(rustix::system::uname().release().to_string_lossy().into_owned())
            .kube_proxy_version("")
            .kubelet_version(sampan_api::version::kubernetes())
            .machine_id(read("/etc/machine-id"))
            .operating_system("linux")
            .os_image(os_image())
            .swap(NodeSwapStatus::builder().capacity(self.swap))
            .system_uuid(read("/sys/class/dmi/id/product_uuid"))
    }
}

/// Returns an entry of the node's addresses.
pub fn address(kind: &str, address: impl std::fmt::Display) -> NodeAddressBuilder {
    NodeAddress::builder().type_(kind).address(address.to_string())
}

/// Adds the huge pages to a capacity, and returns its allocatable part: other memory cannot use them.
fn add_huge_pages(capacity: &mut Value, memory: u64, pages: &huge_pages::Amounts) -> Value {
    for (size, amount) in pages {
        capacity[format!("{}{}", huge_pages::PREFIX, format_bytes(*size))] = format_bytes(*amount).into();
    }

    let mut allocatable = capacity.clone();
    allocatable["memory"] = format!("{}Ki", memory.saturating_sub(pages.values().sum()) / 1024).into();
    allocatable
}

fn without_reserved(mut allocatable: Value, config: &AgentConfig) -> Value {
    for (name, amount) in allocatable.as_object_mut().into_iter().flatten() {
        let reserved @ 1.. = config.resources.reserved(name) else {
            continue;
        };
        let rest = quantity::amount(name, amount.as_str().unwrap_or_default())
            .unsigned_abs()
            .saturating_sub(reserved);
        if rest == 0 {
            tracing::warn!("all {name} of this node is reserved, so no pod can request any");
        }
        *amount = crate::pod::limits::formatted(name, rest).0.into();
    }
    allocatable
}

/// Returns the handlers with their features. The first is that of pods without a RuntimeClass.
fn runtime_handlers(config: &AgentConfig) -> Vec<NodeRuntimeHandlerBuilder> {
    let has_users = !config.rootless && sampan_shim::has_user_namespaces();
    let described = |(name, handler): (&str, Handler)| {
        let has_users = has_users && handler != Handler::Dormant;
        let features = NodeRuntimeHandlerFeatures::builder()
            .recursive_read_only_mounts(true)
            .user_namespaces(has_users);
        NodeRuntimeHandler::builder().name(name).features(features)
    };

    [("", Handler::Both)]
        .into_iter()
        .chain(Handler::all())
        .map(described)
        .collect()
}

pub fn labels(config: &AgentConfig, architecture: &str) -> Value {
    let mut labels = Value::from_iter(config.registration.labels.clone());
    labels[well_known::HOSTNAME] = json!(config.name);
    labels[well_known::OS] = json!("linux");
    labels[well_known::ARCHITECTURE] = json!(architecture);
    if config.control_plane {
        labels[well_known::CONTROL_PLANE] = "true".into();
    }
    labels
}

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}

fn os_image() -> String {
    let text = fs::read_to_string("/etc/os-release").unwrap_or_default();
    let pretty = text.lines().find_map(|line| line.strip_prefix("PRETTY_NAME="));
    pretty.map_or_else(|| "Linux".to_owned(), |name| name.trim_matches('"').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn huge_pages_are_no_allocatable_memory() {
        let pages = huge_pages::Amounts::from([(2 << 20, 4 << 20), (1 << 30, 0)]);
        let allocatable = add_huge_pages(&mut json!({}), 5 << 20, &pages);
        assert_eq!(
            allocatable,
            json!({"hugepages-2Mi": "4Mi", "hugepages-1Gi": "0", "memory": "1024Ki"})
        );
    }
}
