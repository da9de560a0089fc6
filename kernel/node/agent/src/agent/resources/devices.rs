//! Gives containers the devices of device plugins, and reports which they have.
use crate::{
    agent::container_spec::{ContainerSpecBuilder, not_created},
    config::AgentConfig,
    control::NodeInfo,
    node::{Node, event::AgentEvent},
    pod::{ConfigError, resource_config::memory_name, runtime_class, wasm::refused},
    reconcile::{Desired, Role},
    runtime::container_hash,
};
use k8s_openapi::api::core::v1::{Container, PodStatus, ResourceHealth, ResourceStatus};
use sampan_api::quantity;
use sampan_devices::{Config, Devices, Edits, Recipient, Request, pod_resources};
use sampan_shim::{ContainerSpec, PodSpec, Rootfs};
use std::{fs, sync::Arc};

pub fn of_node(config: &AgentConfig, identity: &NodeInfo) -> Arc<Devices> {
    let config = Config {
        sockets: config.kubelet_dir.join("device-plugins"),
        resources: config.data.join("device-resources.json"),
        pods: config.pods_dir(),
        // A pod's volumes are removed as soon as it has ended. Their names have no dots.
        record: "volumes/devices.json".into(),
        cdi: config.cdi_dirs.clone(),
        boot: crate::host::boot_id(),
    };
    Devices::new(config, identity.devices.clone())
}

/// Returns what a container needs to use the devices in its limits, or `None` if it gets no device.
///
/// # Errors
/// If it cannot have them now, or is a Wasm container.
pub async fn assign(
    node: &Node,
    desired: &Desired,
    container: &Container,
    is_wasm: bool,
) -> Result<Option<Edits>, ConfigError> {
    if is_wasm && container.volume_devices.iter().flatten().next().is_some() {
        return Err(refused(
            "volumeDevices",
            "WASI reaches no devices; use a container image",
        ));
    }

    let limits = container
        .resources
        .iter()
        .flat_map(|resources| resources.limits.iter().flatten());
    let wanted: Vec<(String, usize)> = limits
        .filter(|(name, _)| node.devices.has(name))
        .filter_map(|(name, amount)| Some((name.clone(), usize::try_from(quantity::units(&amount.0).ok()?).ok()?)))
        .filter(|(_, count)| *count > 0)
        .collect();
    let Some((first, _)) = wanted.first() else {
        return Ok(runtime_class::is_nvidia(&desired.pod).then(Edits::default));
    };
    if is_wasm {
        let field = format!("{first} in resources.limits");
        return Err(refused(&field, "WASI reaches no devices; use a container image"));
    }

    let request = Request {
        pod: desired.uid.clone(),
        container: container.name.clone(),
        is_init: desired
            .containers
            .iter()
            .any(|spec| spec.name == container.name && spec.role == Role::Init),
        wanted,
        claims: node.allocation(&desired.uid, &container.name).claims,
    };
    node.devices.assign(&request).await.map(Some).map_err(not_created)
}

/// Adds the devices to a container's spec. Blocks.
///
/// # Errors
/// If a CDI device is unknown, or cannot be created.
pub fn apply(
    builder: &ContainerSpecBuilder,
    edits: Option<Edits>,
    spec: &mut ContainerSpec,
) -> Result<(), ConfigError> {
    let (Some(edits), Rootfs::Overlay { upper, .. }) = (edits, &spec.rootfs) else {
        return Ok(());
    };
    let ContainerSpecBuilder {
        node,
        desired,
        container,
        ..
    } = builder;

    let sandbox = fs::read(node.shim_dir(&desired.uid).join("pod.json")).map_err(not_created)?;
    let sandbox: PodSpec = serde_json::from_slice(&sandbox).map_err(not_created)?;

    let variables = container.env.iter().flatten();
    let mounts = container.volume_mounts.iter().flatten();
    let recipient = Recipient {
        id: container_hash(&desired.uid, &spec.name, spec.attempt),
        dir: upper.with_file_name("devices"),
        ids: sandbox.user_namespace.map(|users| (users.first_id, users.count)),
        is_nvidia: runtime_class::is_nvidia(&desired.pod),
        variables: variables.map(|variable| variable.name.clone()).collect(),
        mounts: mounts.map(|mount| mount.mount_path.clone().into()).collect(),
    };

    for message in node.devices.apply(edits, spec, &recipient).map_err(not_created)? {
        node.warn(&desired.uid, desired.index_of(&spec.name), "Unsupported", message);
    }
    Ok(())
}

/// Returns whether a container of the pod asks for the resource of a device plugin.
pub fn are_used(node: &Node, desired: &Desired) -> bool {
    let limits =
        (0..desired.containers.len()).filter_map(|index| desired.container(index)?.resources.as_ref()?.limits.as_ref());
    limits.flatten().any(|(name, _)| node.devices.has(name))
}

/// Adds the health of its devices to a pod's status.
pub fn add_health(node: &Node, desired: &Desired, status: &mut PodStatus) {
    if !are_used(node, desired) {
        return;
    }
    for one in node.devices.assigned(&desired.uid).unwrap_or_default() {
        let health = one.devices.into_iter().map(|(resource_id, is_healthy)| {
            let health = is_healthy.map_or("Unknown", |is| if is { "Healthy" } else { "Unhealthy" });
            ResourceHealth {
                resource_id,
                health: Some(health.to_owned()),
                message: None,
            }
        });
        let lists = status
            .container_statuses
            .iter_mut()
            .chain(&mut status.init_container_statuses);
        if let Some(container) = lists.flatten().find(|container| container.name == one.container) {
            let all = container.allocated_resources_status.get_or_insert_default();
            all.push(ResourceStatus {
                name: one.resource,
                resources: Some(health.collect()),
            });
        }
    }
}

/// Serves device plugins and the resources of pods, and tells the main loop of changes in health.
pub async fn serve(node: Arc<Node>) {
    let resources = pod_resources::serve(
        node.config.kubelet_dir.join("pod-resources"),
        node.devices.clone(),
        node.clone(),
    );
    let health = async {
        while node.inputs.send(AgentEvent::DevicesChanged).is_ok() {
            node.devices.changed.notified().await;
        }
    };
    tokio::join!(node.devices.clone().serve(), resources, health);
}

#[tonic::async_trait]
impl pod_resources::Pods for Node {
    async fn active(&self) -> Option<Vec<pod_resources::Pod>> {
        let all = self.pods().await?.into_iter();
        let active = all.filter(|(_, actual)| actual.terminal.is_none()).map(|(pod, _)| {
            let lasting = pod
                .containers
                .into_iter()
                .filter(|spec| matches!(spec.role, Role::Sidecar | Role::Main));
            let containers = Vec::from_iter(lasting.map(|spec| {
                let own = self.allocation(&pod.uid, &spec.name);
                let memory = own
                    .memory()
                    .iter()
                    .map(|(kind, size)| (memory_name(kind), *size, own.mems.clone()))
                    .collect();
                (spec.name, pod_resources::Pinned { cpus: own.cpus, memory })
            }));
            pod_resources::Pod {
                uid: pod.uid,
                namespace: pod.namespace,
                name: pod.name,
                containers,
            }
        });
        Some(active.collect())
    }

    fn allocatable(&self) -> pod_resources::Pinned {
        let mut all = pod_resources::Pinned::default();
        if let Some(allocator) = self.pinning.as_ref().map(|pinning| pinning.allocator.lock()) {
            all.cpus = allocator.allocatable_cpus();
            for (kind, pools) in allocator.allocatable_memory() {
                let pools = pools.into_iter().filter(|pool| pool.total > 0);
                all.memory
                    .extend(pools.map(|pool| (memory_name(&kind), pool.total, pool.nodes)));
            }
        }
        all
    }
}
