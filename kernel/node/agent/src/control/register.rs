//! Registers the node, and keeps its object current. As a kubelet does, the agent creates the object only at its start.
//!
//! Keeps the invariant J1 of `docs/internals/node.md`.
use super::{
    heartbeats::Heartbeats,
    known_servers::KnownServers,
    readiness::Readiness,
    warnings::{MISSED_ROTATION, Outage, RANGE_ADVICE, UNREACHABLE_ADVICE, warn_of_deletion},
};
use crate::{
    clock::Clock,
    config::{AgentConfig, Registration},
    pod::huge_pages,
    pressure::Conditions,
};
use futures::future::OptionFuture;
use sampan_api::{
    ApiError, Key, Object, Operation, Reason, Write,
    json::FieldValue,
    kinds,
    pod_model::{conditions, well_known},
    quantity::{self, format_bytes},
    rpc,
    runtime_class::Handler,
    time::Timestamp,
};
use sampan_client::{Backoff, ControlPlane, Failures, WatchEvent, list_and_watch};
use sampan_devices::Counts;
use sampan_kubelet_api::machine::proc_value;
use sampan_network::{NetworkHealth, NodeAddress, PreparedNetwork, interfaces::PodCidr};
use sampan_tls::Credentials;
use serde_json::{Value, json};
use std::{
    fs,
    net::{IpAddr, SocketAddr},
    sync::{Arc, OnceLock},
    time::Instant,
};
use tokio::sync::{mpsc, watch};

/// Limit of the immediate attempts to update a `Node` object that others change at the same time.
const MAX_ATTEMPTS: u32 = 5;

/// Kubernetes' scheduler gives a pod only to a node that declares the features which it needs.
const DECLARED_FEATURES: [&str; 3] = [
    "InPlacePodLevelResourcesVerticalScaling",
    "InPlacePodVerticalScalingInitContainers",
    "RestartAllContainersOnContainerExits",
];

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
    network: Option<watch::Receiver<NetworkHealth>>,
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
    uid: Arc<OnceLock<String>>,
    known_servers: KnownServers,
    /// Whether a server runs in the same process.
    has_server: bool,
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
        let cpus = std::thread::available_parallelism().map_or(1, usize::from) as u64;
        let memory = proc_value("/proc/meminfo", "MemTotal:").unwrap_or(0) * 1024;
        let disk = rustix::fs::statvfs(&config.data).map_or(0, |vfs| vfs.f_blocks * vfs.f_frsize);
        // Loopback addresses do not limit the number of pods.
        let room = config.cidr().ok().filter(|_| !config.rootless).map(PodCidr::room);
        let pods = config.max_pods.min(room.unwrap_or(u32::MAX));
        let mut capacity = json!({
            "cpu": cpus.to_string(),
            "memory": format!("{}Ki", memory / 1024),
            "ephemeral-storage": format!("{}Ki", disk / 1024),
            "pods": pods.to_string(),
        });
        let huge_pages = huge_pages::of_machine();
        let allocatable = add_huge_pages(&mut capacity, memory, &huge_pages);
        let architecture = sampan_images::Platform::here().architecture;
        let mut endpoints = json!({"kubeletEndpoint": {"Port": serves.port()}});
        if let Some(overlay) = network.and_then(PreparedNetwork::listens) {
            endpoints["overlayEndpoint"] = json!({"Port": overlay.port()});
        }
        let status = json!({
            "capacity": capacity,
            "allocatable": without_reserved(allocatable, config),
            "addresses": [
                {"type": "InternalIP", "address": config.node_address().to_string()},
                {"type": "Hostname", "address": config.name},
            ],
            "daemonEndpoints": endpoints,
            "declaredFeatures": DECLARED_FEATURES,
            "features": {"supplementalGroupsPolicy": true},
            "nodeInfo": system_info(&architecture),
            "runtimeHandlers": runtime_handlers(config),
        });
        let pod_cidr = if config.rootless {
            String::new()
        } else {
            config.pod_cidr.clone()
        };
        let clock = Arc::new(Clock::new());
        NodeInfo {
            name: config.name.clone(),
            labels: labels(config, &architecture),
            registration: config.registration.clone(),
            pod_cidr,
            status,
            network: network.map(PreparedNetwork::health),
            milli_cpu: cpus * 1000,
            memory,
            swap: proc_value("/proc/meminfo", "SwapTotal:").unwrap_or(0) * 1024,
            huge_pages,
            disk,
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

    /// Returns a copy with the current addresses, ports and devices.
    fn at(&self, node_address: &NodeAddress) -> Self {
        let mut moved = self.clone();
        let internal = |address: &IpAddr| json!({"type": "InternalIP", "address": address.to_string()});
        // Prometheus and metrics-server take the first.
        let mut addresses: Vec<Value> = self.for_pods.iter().chain(&node_address.all()).map(internal).collect();
        let external = self.registration.external_addresses.iter();
        addresses.extend(external.map(|address| json!({"type": "ExternalIP", "address": address})));
        addresses.push(json!({"type": "Hostname", "address": self.name}));
        moved.status["addresses"] = addresses.into();
        moved.status["daemonEndpoints"]["ports"] = node_address.listening.ports();
        for (resource, count) in self.devices.borrow().iter() {
            moved.status["capacity"][resource] = count.all.to_string().into();
            moved.status["allocatable"][resource] = count.healthy.to_string().into();
        }
        moved
    }

    fn is_ready(&self) -> bool {
        let has_network = self.network.as_ref().is_none_or(|health| health.borrow().is_ready());
        has_network && self.readiness.borrow().obstacle().is_none()
    }

    fn key(&self) -> Key {
        Key::new("nodes", "", &self.name)
    }

    /// Returns the status with its conditions. `since` is the time at which the node became ready.
    fn status_now(&self, since: u64, now: u64) -> Value {
        let wall = self.clock.offsets().wall;
        let (since, now) = (wall.of(since), wall.of(now));
        let condition = |kind: &str, status: bool, reason: &str, message: &str| {
            json!({
                "type": kind, "status": if status { "True" } else { "False" }, "reason": reason, "message": message,
                "lastHeartbeatTime": Timestamp::from_millis(now), "lastTransitionTime": Timestamp::from_millis(since),
            })
        };
        let [memory, disk, pids] = self.pressure.borrow().status(wall, now);
        let health = self.network.as_ref().map(|health| health.borrow().clone());
        let lacking = health.as_ref().and_then(NetworkHealth::lacking);
        let mut status = self.status.clone();
        let failures = self.failures.all();
        if !failures.is_empty() {
            status["failures"] = json!(failures);
        }
        if let Some(health) = health.as_ref().filter(|health| !health.direct_peers.is_empty()) {
            status["unencryptedPeers"] = json!(health.direct_peers);
        }
        if let Some(credentials) = &self.credentials {
            status["certificateExpiry"] = credentials.certificate().not_after.to_string().into();
        }
        status["conditions"] = json!([
            memory,
            disk,
            pids,
            match &lacking {
                None => condition("NetworkUnavailable", false, "NetworkIsUp", "pods have their network"),
                Some(lacking) => condition("NetworkUnavailable", true, "NetworkIsLacking", lacking),
            },
            match health.as_ref().and_then(NetworkHealth::degraded) {
                None => condition(
                    "NetworkDegraded",
                    false,
                    "NetworkIsComplete",
                    "all ports and plugins work"
                ),
                Some((reason, message)) => condition("NetworkDegraded", true, reason, &message),
            },
            if let Some((reason, message)) = self.readiness.borrow().obstacle() {
                condition("Ready", false, reason, message)
            } else if let Some(lacking) = &lacking {
                condition("Ready", false, "NetworkIsLacking", lacking)
            } else if health.is_none_or(|health| health.is_established) {
                condition("Ready", true, "KubeletReady", "the agent is ready")
            } else {
                let message = "the network plugins have not configured the node yet: see `sampan plugin list`";
                condition("Ready", false, "NetworkPluginNotReady", message)
            },
        ]);
        status
    }

    fn spec(&self, stored: &Object) -> Value {
        let mut spec = json!({});
        if !self.pod_cidr.is_empty() {
            let all: Vec<&str> = self.pod_cidr.split(',').map(str::trim).collect();
            spec = json!({"podCIDR": all[0], "podCIDRs": all});
        }
        if let Some(id) = &self.registration.provider_id {
            spec["providerID"] = json!(id);
        }
        // The object that a join has created has no `nodeInfo` until the first registration.
        if !self.registration.taints.is_empty() && stored.field_value("status")["nodeInfo"].is_null() {
            let before = stored.field_value("spec");
            let before = before["taints"].items();
            let is_new = |own: &&Value| before.iter().all(|one| one["key"] != own["key"]);
            spec["taints"] = before
                .iter()
                .chain(self.registration.taints.iter().filter(is_new))
                .cloned()
                .collect();
        }
        spec
    }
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

fn system_info(architecture: &str) -> Value {
    json!({
        "architecture": architecture,
        "bootID": crate::host::boot_id(),
        "containerRuntimeVersion": sampan_api::runtime_class::runtime_version(),
        "kernelVersion": rustix::system::uname().release().to_string_lossy(),
        "kubeProxyVersion": "",
        "kubeletVersion": sampan_api::version::kubernetes(),
        "machineID": read("/etc/machine-id"),
        "operatingSystem": "linux",
        "osImage": os_image(),
        "swap": {"capacity": proc_value("/proc/meminfo", "SwapTotal:").unwrap_or(0) * 1024},
        "systemUUID": read("/sys/class/dmi/id/product_uuid"),
    })
}

/// Returns the handlers with their features. The first is that of pods without a RuntimeClass.
fn runtime_handlers(config: &AgentConfig) -> Value {
    let has_users = !config.rootless && sampan_shim::has_user_namespaces();
    let described = |(name, handler): (&str, Handler)| {
        let has_users = has_users && handler != Handler::Dormant;
        json!({"name": name, "features": {"recursiveReadOnlyMounts": true, "userNamespaces": has_users}})
    };
    [("", Handler::Both)]
        .into_iter()
        .chain(Handler::all())
        .map(described)
        .collect()
}

fn labels(config: &AgentConfig, architecture: &str) -> Value {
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

/// Why the node is not registered.
#[derive(Debug, thiserror::Error)]
enum RegisterError {
    /// The object is gone, or is that of another machine which has joined under the same name.
    #[error("the node was deleted")]
    Deleted,
    #[error(transparent)]
    Api(#[from] ApiError),
}

/// Updates the `Node` object, once a server answers.
async fn register(plane: &ControlPlane, identity: &NodeInfo, since: u64) -> Result<(), RegisterError> {
    let connection = plane.reachable_connection().await;
    let writing = Box::pin(async { Ok(write_object(plane, identity, since).await) });
    let written = plane.on_connection(connection, writing).await?;
    if let Err(RegisterError::Api(error)) = &written {
        plane.failed(connection, error);
    }
    written
}

async fn write_object(plane: &ControlPlane, identity: &NodeInfo, since: u64) -> Result<(), RegisterError> {
    let now = identity.clock.now();
    let status = identity.status_now(since, now);
    let kind = kinds::of_resource("nodes").ok_or_else(|| ApiError::internal("the kind Node is unknown"))?;
    let mut object = Object::new(kind, "", &identity.name);
    if let Ok(labels) = serde_json::from_value(identity.labels.clone()) {
        object.metadata.labels = labels;
    }
    let annotations = [(
        sampan_api::service_account::NODE_ANNOTATION.to_owned(),
        "true".to_owned(),
    )];
    object.metadata.annotations = annotations.into_iter().collect();
    let metadata = json!({"labels": identity.labels, "annotations": object.metadata.annotations});
    object.set_field("spec", &identity.spec(&Object::default()));
    object.set_field("status", &status);
    let mut is_new = false;
    if identity.uid.get().is_none() {
        match plane
            .commit(Write::new(identity.key(), Operation::Create(object)))
            .await
        {
            Ok(()) => is_new = true,
            Err(error) if error.reason == Reason::AlreadyExists => {}
            Err(error) => return Err(error.into()),
        }
    }
    let mut attempts = 1;
    loop {
        // The watch may lag behind, whereas this read returns the current object.
        let found = plane
            .get_patiently(&identity.key())
            .await?
            .ok_or(RegisterError::Deleted)?;
        if *identity.uid.get_or_init(|| found.metadata.uid.clone()) != found.metadata.uid {
            return Err(RegisterError::Deleted);
        }
        if is_new {
            return Ok(());
        }
        let stored = found.field_value("status");
        let mut status = with_other_addresses(with_other_conditions(status.clone(), &stored), &stored);
        for list in ["failures", "unencryptedPeers"] {
            if status[list].is_null() && !stored[list].is_null() {
                status[list] = Value::Null;
            }
        }

        // A webhook for Nodes that is down would refuse even a patch that changes nothing, and its pod may wait for this node.
        let patch = json!({"metadata": metadata, "spec": identity.spec(&found)});
        let merge = (!contains(&found.to_value(), &patch)).then_some(Operation::Merge(patch));
        let operations = merge
            .into_iter()
            .chain([Operation::MergeStatus(json!({"status": status}))]);
        let write = |operation| Write::new(identity.key(), operation).expecting(found.metadata.resource_version);
        match plane.commit(Vec::from_iter(operations.map(write))).await {
            Err(error) if error.reason == Reason::Conflict && attempts < MAX_ATTEMPTS => attempts += 1,
            result => return Ok(result?),
        }
    }
}

/// Returns whether a value has all fields of a merge patch already.
fn contains(value: &Value, patch: &Value) -> bool {
    match patch.as_object() {
        Some(fields) => fields.iter().all(|(name, field)| contains(&value[name], field)),
        None => value == patch,
    }
}

/// Adds the stored addresses of other types to a status, such as the `ExternalIP` of a cloud's controller.
fn with_other_addresses(mut status: Value, stored: &Value) -> Value {
    let own = status["addresses"].items();
    let others = stored["addresses"]
        .items()
        .iter()
        .filter(|one| own.iter().all(|own| own["type"] != one["type"]));
    status["addresses"] = own.iter().chain(others).cloned().collect();
    status
}

/// Adds the stored conditions of other types to a status, such as those of a problem detector. The conditions that follow
/// the network get the time of their last change, from which evictions count.
fn with_other_conditions(mut status: Value, stored: &Value) -> Value {
    for own in status["conditions"].as_array_mut().into_iter().flatten() {
        let kind = own["type"].as_str().filter(|kind| !kind.ends_with("Pressure"));
        let time = match kind.and_then(|kind| conditions::find(stored, kind)) {
            Some(before) if before["status"] == own["status"] => before.get("lastTransitionTime"),
            Some(_) => own.get("lastHeartbeatTime"),
            None => None,
        };
        if let Some(time) = time.cloned() {
            own["lastTransitionTime"] = time;
        }
    }
    let is_other = |one: &&Value| conditions::find(&status, one["type"].as_str().unwrap_or_default()).is_none();
    let others = conditions::all(stored).iter().filter(is_other);
    let all: Vec<Value> = conditions::all(&status).iter().chain(others).cloned().collect();
    status["conditions"] = all.into();
    status
}

/// Keeps the node registered and sends heartbeats. Returns only when the node has been deleted. `ready` is notified of
/// each registration.
pub async fn keep_registered(
    plane: ControlPlane,
    identity: NodeInfo,
    node_address: NodeAddress,
    ready: watch::Sender<bool>,
) {
    identity.known_servers.add_to(plane.servers());
    // Neither interrupts the other: a slow write must not silence the node, and a new connection is no reason to write.
    tokio::select! {
        () = keep_beating(&plane, &identity) => {}
        () = keep_object(&plane, &identity, &node_address, &ready) => {}
    }
    warn_of_deletion(&identity.name, identity.has_server);
}

/// Sends heartbeats until the node's certificate is revoked.
async fn keep_beating(plane: &ControlPlane, identity: &NodeInfo) {
    let mut heartbeats = Heartbeats::new(plane, &identity.name, &identity.known_servers, &identity.clock);
    let mut outage = Outage::default();
    loop {
        let error = heartbeats.until_failure().await;
        if error.is_revoked() {
            return;
        }
        if heartbeats.was_answered {
            outage = Outage::default();
        }
        log_failure(plane, identity, &error, &mut outage);
        heartbeats.wait_after(&error).await;
    }
}

/// Writes the node's object after each change, until the node is deleted.
async fn keep_object(
    plane: &ControlPlane,
    identity: &NodeInfo,
    node_address: &NodeAddress,
    ready: &watch::Sender<bool>,
) {
    let since = identity.clock.now();
    let mut address = node_address.changes();
    let mut retry = Backoff::default();
    let mut pressure = identity.pressure.subscribe();
    let mut devices = identity.devices.subscribe();
    let mut readiness = identity.readiness.subscribe();
    let mut outage = Outage::default();
    loop {
        address.mark_unchanged();
        pressure.mark_unchanged();
        devices.mark_unchanged();
        readiness.mark_unchanged();
        let beside = node_address.beside_changed();
        let identity = identity.at(node_address);
        let failures = identity.failures.changed();
        let mut pairs = identity.credentials.as_ref().map(|own| own.pairs());
        let mut network = identity.network.clone();
        network.iter_mut().for_each(watch::Receiver::mark_unchanged);
        let registering = async {
            register(plane, &identity, since).await?;
            if identity.status["allocatable"] != identity.status["capacity"] {
                // Servers copy a changed capacity to `allocatable`, which then counts unhealthy devices.
                register(plane, &identity, since).await?;
            }
            retry.reset();
            outage = Outage::default();
            ready.send_replace(true);
            stay_ready(plane, &identity, since, network).await
        };
        let clock = &identity.clock;
        let result = tokio::select! {
            result = registering => result,
            Ok(()) = address.changed() => Ok(()),
            Ok(()) = pressure.changed() => Ok(()),
            Ok(()) = devices.changed() => Ok(()),
            Ok(()) = readiness.changed() => Ok(()),
            () = failures => Ok(()),
            () = beside => Ok(()),
            Some(Ok(())) = OptionFuture::from(pairs.as_mut().map(watch::Receiver::changed)) => Ok(()),
            () = clock.stepped(clock.offsets().wall) => Ok(()),
            () = node_address.listening.others_than(&identity.status["daemonEndpoints"]["ports"]) => Ok(()),
        };
        match result {
            Ok(()) => {}
            Err(RegisterError::Api(error)) if !error.is_revoked() => log_failure(plane, &identity, &error, &mut outage),
            Err(_) => return,
        }
        retry.wait().await;
    }
}

/// Reports that the node shuts down, so that it gets no more pods and connections. [`keep_registered`] must have ended.
pub async fn report_shutdown(plane: ControlPlane, identity: NodeInfo, node_address: NodeAddress) {
    identity.readiness.send_modify(|now| now.is_shutting_down = true);
    if identity.uid.get().is_some()
        && let Err(error) = write_object(&plane, &identity.at(&node_address), identity.clock.now()).await
    {
        tracing::debug!(%error, "cannot report the shutdown of the node");
    }
}

fn log_failure(plane: &ControlPlane, identity: &NodeInfo, error: &ApiError, outage: &mut Outage) {
    // These warnings are for nodes without a server: a server itself logs that it has lost the others, and gives its
    // node a free range.
    let has_joined = !identity.has_server;
    let is_about_range = error.causes.iter().any(|cause| cause.field == "spec.podCIDR");
    match error.reason {
        _ if has_joined && sampan_tls::is_issuer_refused(error) => tracing::warn!("{MISSED_ROTATION}"),
        Reason::Unavailable | Reason::Timeout if has_joined && outage.is_due(Instant::now()) => {
            let servers = plane.servers().all().join(", ");
            tracing::warn!(%error, "no server answers at {servers}. {UNREACHABLE_ADVICE}");
        }
        Reason::Unavailable | Reason::Timeout => tracing::debug!(%error, "the control plane is unreachable"),
        _ if has_joined && is_about_range => tracing::warn!(%error, "cannot register the node: {RANGE_ADVICE}"),
        _ if identity.uid.get().is_some() => tracing::warn!(%error, "cannot report the node to the control plane"),
        _ => tracing::warn!(%error, "cannot register the node at the control plane"),
    }
}

/// Updates the node's object when the state of its network changes, and whenever its condition Ready is not the true one.
async fn stay_ready(
    plane: &ControlPlane,
    identity: &NodeInfo,
    since: u64,
    mut network: Option<watch::Receiver<NetworkHealth>>,
) -> Result<(), RegisterError> {
    let (changes, mut seen) = mpsc::channel(8);
    let selection = rpc::Selection::of("nodes").with_fields(format!("metadata.name={}", identity.name));
    let watch = list_and_watch(plane.clone(), selection, changes);
    let react = async {
        let mut is_first_list = true;
        loop {
            let is_current = tokio::select! {
                change = seen.recv() => match change {
                    Some(WatchEvent::Applied(object)) => {
                        let is_own = identity.uid.get() == Some(&object.metadata.uid);
                        is_own && says_ready(&object.field_value("status"), identity.is_ready())
                    }
                    Some(WatchEvent::Deleted(_)) => false,
                    // A further list may follow a restore, which brings back an older status.
                    Some(WatchEvent::Synced(all)) => std::mem::take(&mut is_first_list) && !all.is_empty(),
                    None => return Ok(()),
                },
                Some(changed) = OptionFuture::from(network.as_mut().map(watch::Receiver::changed)) => {
                    changed.map_err(|_| ApiError::internal("the node's network has stopped"))?;
                    false
                }
            };
            if !is_current {
                register(plane, identity, since).await?;
            }
        }
    };
    tokio::select! {
        () = watch => Ok(()),
        result = react => result,
    }
}

fn says_ready(status: &Value, is_ready: bool) -> bool {
    conditions::find(status, "Ready").is_some_and(|ready| ready["status"] == if is_ready { "True" } else { "False" })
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

    #[test]
    fn the_work_of_a_clouds_controller_stays() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = AgentConfig::new(dir.path().to_owned(), "n1", "https://127.0.0.1:1");
        config.registration.taints.push(json!({"key": "b"}));
        let identity = NodeInfo::detect(&config, "127.0.0.1:4711".parse().unwrap(), None);
        let joined = Object::default().with_field("spec", &json!({"taints": [{"key": "a"}]}));
        assert_eq!(identity.spec(&joined)["taints"], json!([{"key": "a"}, {"key": "b"}]));
        assert!(identity.spec(&joined.with_field("status", &identity.status))["taints"].is_null());
        let stored = json!({"addresses": [{"type": "InternalIP"}, {"type": "ExternalIP"}]});
        let status = with_other_addresses(identity.status, &stored);
        assert_eq!(status["addresses"].items()[2..], [json!({"type": "ExternalIP"})]);
    }

    #[test]
    fn the_conditions_of_others_stay() {
        let condition = |kind: &str, is: &str| json!({"type": kind, "status": is});
        let stored = json!({"conditions": [condition("KernelDeadlock", "False"), condition("Ready", "Unknown")]});
        let status = with_other_conditions(json!({"conditions": [condition("Ready", "True")]}), &stored);
        assert_eq!(
            status["conditions"],
            json!([condition("Ready", "True"), condition("KernelDeadlock", "False")])
        );
    }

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
