//! The agent's facts about its node, and the spec and the status that follow from them.
use super::{
    known_servers::KnownServers,
    machine::{self, Machine, address},
    readiness::Readiness,
};
use crate::{
    clock::Clock,
    config::{AgentConfig, Registration},
    pod::huge_pages,
    pressure::Conditions,
};
use sampan_api::{
    Key, Object,
    time::Timestamp,
    views::{Node, NodeCondition, NodeDaemonEndpoints, NodeSpec, NodeStatus, Taint},
};
use sampan_client::Failures;
use sampan_devices::Counts;
use sampan_network::{NetworkHealth, NodeAddress, PreparedNetwork};
use sampan_tls::Credentials;
use serde_json::{Value, json};
use std::{
    net::{IpAddr, SocketAddr},
    sync::{Arc, OnceLock},
};
use tokio::sync::watch;

/// The constant part of the `Node` object.
#[derive(Clone, Debug)]
pub struct NodeInfo {
    pub name: String,
    pub labels: Value,
    registration: Registration,
    /// One range per IP family, separated by a comma.
    pub pod_cidr: String,
    /// The status without conditions.
    pub status: Value,
    /// None without root.
    pub(super) network: Option<watch::Receiver<NetworkHealth>>,
    /// CPU in milli-CPUs, and memory in bytes.
    pub milli_cpu: u64,
    pub memory: u64,
    pub swap: u64,
    pub huge_pages: huge_pages::Amounts,
    /// Size of the file system with the pods, in bytes.
    pub disk: u64,
    /// The conditions about scarce resources. Clones share them.
    pub pressure: watch::Sender<Conditions>,
    /// The numbers of the devices of device plugins. Clones share them.
    pub devices: watch::Sender<Counts>,
    /// Clones share it.
    pub readiness: watch::Sender<Readiness>,
    /// Clones share them.
    pub failures: Failures,
    /// For the end of the node's certificate.
    pub credentials: Option<Arc<Credentials>>,
    /// The uid of the object since the first registration, which alone may create it. Clones share it.
    pub(super) uid: Arc<OnceLock<String>>,
    pub(super) known_servers: KnownServers,
    /// A server runs in the same process.
    pub(super) has_server: bool,
    pub clock: Arc<Clock>,
    /// The agent's port.
    pub port: u16,
    /// The address at which pods reach an agent that is otherwise on the loopback.
    pub for_pods: Option<IpAddr>,
}

impl NodeInfo {
    /// Reads the facts from the machine. `serves` is the agent's address for logs and images; `network` is the prepared
    /// network of pods, if any.
    pub fn detect(config: &AgentConfig, serves: SocketAddr, network: Option<&PreparedNetwork>) -> Self {
        let machine = Machine::detect(config);
        let mut status = machine.status(config, serves, network.and_then(PreparedNetwork::listens));
        if let Some(installation) = config.installation {
            status[NodeStatus::INSTALLATION] = installation.into();
        }

        let pod_cidr = if config.rootless {
            String::new()
        } else {
            config.pod_cidr.clone()
        };
        let clock = Arc::new(Clock::new());

        NodeInfo {
            name: config.name.clone(),
            labels: machine::labels(config, &machine.architecture),
            registration: config.registration.clone(),
            pod_cidr,
            status,
            network: network.map(PreparedNetwork::health),
            milli_cpu: machine.cpus * 1000,
            memory: machine.memory,
            swap: machine.swap,
            huge_pages: machine.huge_pages,
            disk: machine.disk,
            pressure: watch::Sender::new(Conditions::new(clock.now())),
            devices: watch::Sender::default(),
            readiness: watch::Sender::default(),
            failures: Failures::default(),
            credentials: None,
            uid: Arc::default(),
            known_servers: KnownServers::new(&config.data),
            has_server: config.control_plane,
            clock,
            port: serves.port(),
            for_pods: None,
        }
    }

    /// Returns the resources that pods can request, without devices.
    pub fn allocatable(&self) -> &Value {
        NodeStatus::new(&self.status).allocatable().json()
    }

    /// Returns a copy with the current addresses, ports and devices.
    pub(super) fn at(&self, node_address: &NodeAddress) -> Self {
        let mut moved = self.clone();
        let status = &mut moved.status;

        // Prometheus and metrics-server take the first.
        let internal = self.for_pods.into_iter().chain(node_address.all());
        let external = self.registration.external_addresses.iter();
        let mut addresses = Vec::from_iter(internal.map(|ip| address("InternalIP", ip).build()));
        addresses.extend(external.map(|ip| address("ExternalIP", ip).build()));
        addresses.push(address("Hostname", &self.name).build());
        status[NodeStatus::ADDRESSES] = addresses.into();
        status[NodeStatus::DAEMON_ENDPOINTS][NodeDaemonEndpoints::PORTS] = node_address.listening.ports();

        for (resource, count) in self.devices.borrow().iter() {
            status[NodeStatus::CAPACITY][resource] = count.all.to_string().into();
            status[NodeStatus::ALLOCATABLE][resource] = count.healthy.to_string().into();
        }
        moved
    }

    pub(super) fn is_ready(&self) -> bool {
        let has_network = self.network.as_ref().is_none_or(|health| health.borrow().is_ready());
        has_network && self.readiness.borrow().obstacle().is_none()
    }

    pub(super) fn key(&self) -> Key {
        Key::new("nodes", "", &self.name)
    }

    /// Returns the status with its conditions. `since` is the time at which the node became ready.
    pub(super) fn status_now(&self, since: u64, now: u64) -> Value {
        let wall = self.clock.offsets().wall;
        let since = wall.of(since);
        let now = wall.of(now);
        let health = self.network.as_ref().map(|health| health.borrow().clone());

        let mut status = self.status.clone();
        let failures = self.failures.all();
        if !failures.is_empty() {
            status[NodeStatus::FAILURES] = json!(failures);
        }
        if let Some(health) = health.as_ref().filter(|health| !health.direct_peers.is_empty()) {
            status[NodeStatus::UNENCRYPTED_PEERS] = json!(health.direct_peers);
        }
        if let Some(credentials) = &self.credentials {
            status[NodeStatus::CERTIFICATE_EXPIRY] = credentials.certificate().not_after.to_string().into();
        }

        let of_pressure = self.pressure.borrow().status(wall, now);
        let of_health = self.conditions_of_health(health.as_ref(), since, now);
        status[NodeStatus::CONDITIONS] = of_pressure.into_iter().chain(of_health).collect();
        status
    }

    /// Returns the conditions about the network, and `Ready`. The times are those of the wall clock.
    fn conditions_of_health(&self, health: Option<&NetworkHealth>, since: u64, now: u64) -> [Value; 3] {
        let condition = |kind: &str, status: bool, reason: &str, message: &str| {
            NodeCondition::builder()
                .type_(kind)
                .status(if status { "True" } else { "False" })
                .reason(reason)
                .message(message)
                .last_heartbeat_time(Timestamp::from_millis(now).to_string())
                .last_transition_time(Timestamp::from_millis(since).to_string())
                .build()
        };

        let lacking = health.and_then(NetworkHealth::lacking);
        let unavailable = match &lacking {
            None => condition("NetworkUnavailable", false, "NetworkIsUp", "pods have their network"),
            Some(lacking) => condition("NetworkUnavailable", true, "NetworkIsLacking", lacking),
        };

        let degraded = match health.and_then(NetworkHealth::degraded) {
            None => condition(
                "NetworkDegraded",
                false,
                "NetworkIsComplete",
                "all ports and plugins work",
            ),
            Some((reason, message)) => condition("NetworkDegraded", true, reason, &message),
        };

        let ready = if let Some((reason, message)) = self.readiness.borrow().obstacle() {
            condition("Ready", false, reason, message)
        } else if let Some(lacking) = &lacking {
            condition("Ready", false, "NetworkIsLacking", lacking)
        } else if health.is_none_or(|health| health.is_established) {
            condition("Ready", true, "KubeletReady", "the agent is ready")
        } else {
            let message = "the network plugins have not configured the node yet: see `sampan plugin list`";
            condition("Ready", false, "NetworkPluginNotReady", message)
        };

        [unavailable, degraded, ready]
    }

    pub(super) fn spec(&self, stored: &Object) -> Value {
        let mut spec = json!({});
        if !self.pod_cidr.is_empty() {
            let all: Vec<&str> = self.pod_cidr.split(',').map(str::trim).collect();
            spec[NodeSpec::POD_CIDR] = json!(all[0]);
            spec[NodeSpec::POD_CIDRS] = json!(all);
        }
        if let Some(id) = &self.registration.provider_id {
            spec[NodeSpec::PROVIDER_ID] = json!(id);
        }

        // The object that a join has created has no `nodeInfo` until the first registration.
        let is_registered = || {
            NodeStatus::new(&stored.field_value(Node::STATUS.name))
                .node_info()
                .is_set()
        };
        if !self.registration.taints.is_empty() && !is_registered() {
            let before = stored.field_value(Node::SPEC.name);
            let before = NodeSpec::new(&before).taints();
            let is_new = |own: &&Value| before.iter().all(|one| one.key() != Taint::new(own).key());
            let added = self.registration.taints.iter().filter(is_new);
            spec[NodeSpec::TAINTS] = before.as_slice().iter().chain(added).cloned().collect();
        }
        spec
    }
}

/// Returns whether a status has the condition `Ready` with this value.
pub fn says_ready(status: &Value, is_ready: bool) -> bool {
    let mut conditions = NodeStatus::new(status).conditions().iter();
    let ready = conditions.find(|condition| condition.type_() == "Ready");
    ready.is_some_and(|ready| ready.status() == if is_ready { "True" } else { "False" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_object_is_one() {
        let dir = tempfile::tempdir().unwrap();
        let config = AgentConfig::new(dir.path().to_owned(), "n1", "https://127.0.0.1:1");
        let identity = NodeInfo::detect(&config, "127.0.0.1:4711".parse().unwrap(), None);
        assert!(identity.milli_cpu >= 1000 && identity.memory > 1 << 26);
        let status = identity.status_now(1_772_366_400_000, 1_772_366_460_000);
        assert!(says_ready(&status, true));
        let status: k8s_openapi::api::core::v1::NodeStatus = serde_json::from_value(status).unwrap();
        assert_eq!(status.daemon_endpoints.unwrap().kubelet_endpoint.unwrap().port, 4711);
        assert_eq!(status.addresses.unwrap()[0].address, "127.0.0.1");
        assert!(!status.node_info.unwrap().os_image.is_empty());
    }
}
