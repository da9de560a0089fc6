//! Applies the CPU, memory and topology policies at each step of a pod's life. With the defaults all of it returns at once.
use crate::{
    agent::{StartError, admission::allocation::holds_room, container_spec::shim_limits, pod_entry::PodEntry},
    config::AgentConfig,
    node::{Node, pinning::Pinning},
    pod::resource_config::{SwapBehavior, can_be_pinned},
    reconcile::Desired,
};
use sampan_devices::topology::{Allocation, Pools, Refusal, Request, Resource};
use sampan_shim::Cpuset;
use sampan_tasks::spawn_blocking;
use std::{collections::HashMap, io, sync::Arc, time::Duration};

const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Checks the settings for CPUs and memory against the machine.
pub fn open(config: &AgentConfig) -> Result<Option<Arc<Pinning>>, StartError> {
    if config.resources.swap == SwapBehavior::LimitedSwap && (config.rootless || !sampan_shim::can_limit_swap()) {
        return Err(StartError::config(
            "--swap-behavior LimitedSwap needs root and the memory controller of cgroup v2",
        ));
    }
    Ok(Pinning::open(config).map_err(StartError::config)?.map(Arc::new))
}

fn requests(node: &Node, desired: &Desired) -> Vec<Request> {
    node.config
        .resources
        .requests(&desired.pod, |name| node.devices.has(name))
}

/// Allocates for a new pod beside the others.
pub fn admit(node: &Node, desired: &Desired, pods: &HashMap<String, PodEntry>) -> Result<(), Refusal> {
    let Some(pinning) = &node.pinning else { return Ok(()) };
    let requests = requests(node, desired);
    let mut devices = Pools::new();
    for resource in requests.iter().flat_map(|one| one.amounts.keys()) {
        let Resource::Device(name) = resource else { continue };
        // The allocator subtracts claims itself, but does not know the devices that were assigned without one.
        let has_claim = |own: Allocation| own.claims.iter().any(|claim| claim.resource == *resource);
        let is_taken = |uid: &str, container: &str| !has_claim(node.allocation(uid, container));
        let holders = pods
            .values()
            .filter(|pod| holds_room(pod))
            .map(|pod| pod.desired.uid.as_str());
        let pools = node.devices.pools(name, holders, is_taken);
        devices.insert(
            resource.clone(),
            pools.map_err(|error| Refusal::Unexpected(error.to_string()))?,
        );
    }
    allocate(pinning, desired, &requests, &devices)
}

fn allocate(pinning: &Pinning, desired: &Desired, requests: &[Request], devices: &Pools) -> Result<(), Refusal> {
    if !requests.is_empty() {
        pinning.allocator.lock().admit(&desired.uid, requests, devices)?;
        pinning.invalidate();
    }
    Ok(())
}

/// Allocates for a pod that was admitted before, and so runs in any case. Its devices are ignored, since their plugins may
/// not have registered again.
pub fn readmit(node: &Node, entry: &PodEntry) {
    let Some(pinning) = node.pinning.as_ref().filter(|_| holds_room(entry)) else {
        return;
    };
    let requests = node.config.resources.requests(&entry.desired.pod, |_| false);
    if let Err(refusal) = allocate(pinning, &entry.desired, &requests, &Pools::new()) {
        let message = format!("The pod shares CPUs and memory with others until it is replaced: {refusal}");
        node.warn(&entry.desired.uid, None, refusal.reason(), message);
    }
}

pub fn release(node: &Node, uid: &str) {
    if let Some(pinning) = &node.pinning
        && pinning.allocator.lock().release(uid)
    {
        pinning.invalidate();
    }
}

/// Gives adopted pods their stored allocations, or new ones if the policies or the machine have changed.
pub fn adopt(node: &Node, pods: &HashMap<String, PodEntry>) {
    let Some(pinning) = &node.pinning else { return };
    let stored = pinning
        .stored()
        .inspect_err(|error| tracing::warn!(%error, "cannot read pinning.json: pods are pinned anew"));
    let mut stored = stored.unwrap_or_default();

    let mut others = Vec::from_iter(pods.values().filter(|pod| holds_room(pod)));
    others.sort_by_key(|pod| pod.actual.start_time);
    others.retain(|PodEntry { desired, .. }| {
        let own = stored.remove(&desired.uid);
        let requests = requests(node, desired);
        !own.is_some_and(|own| pinning.allocator.lock().restore(&desired.uid, &requests, own))
    });
    others.into_iter().for_each(|pod| readmit(node, pod));

    for PodEntry { desired, .. } in pods.values().filter(|pod| can_be_pinned(&pod.desired.pod)) {
        if let Err(error) = set_quotas(node, desired) {
            node.warn(
                &desired.uid,
                None,
                "Degraded",
                format!("cannot set the CPU quota: {error}"),
            );
        }
    }
}

/// A container that gains exclusive CPUs loses its quota, and the reverse.
fn set_quotas(node: &Node, desired: &Desired) -> io::Result<()> {
    let cgroup = node.cgroup(&desired.uid);
    sampan_shim::set_cgroup_quota(&cgroup, &sampan_shim::Limits::default())?;
    let mut containers = (0..desired.containers.len()).filter_map(|index| desired.container(index));
    let of_containers = containers.try_for_each(|container| {
        let limits = shim_limits(&node.limits(desired, container).unwrap_or_default());
        sampan_shim::set_cgroup_quota(&format!("{cgroup}/{}", container.name), &limits)
    });

    // The pod gets its quota back even if a container has failed.
    let of_pod = sampan_shim::set_cgroup_quota(&cgroup, &shim_limits(&node.pod_limits(desired).unwrap_or_default()));
    of_containers.and(of_pod)
}

/// Returns the cpuset with which a container starts. Blocks.
pub fn before_start(node: &Node, desired: &Desired, container: &str) -> io::Result<Option<Cpuset>> {
    let Some(pinning) = node.pinning.as_ref().filter(|_| !desired.is_dormant) else {
        return Ok(None);
    };
    if node.allocation(&desired.uid, container) != Allocation::default() {
        pinning
            .flush()
            .map_err(|error| io::Error::other(format!("cannot pin the container: {error}")))?;
    }
    Ok(Some(pinning.cpuset(&desired.uid, container)))
}

/// Sets the cpuset again: the shared pool may have changed during the start.
pub fn after_start(node: &Node, uid: &str) {
    let Some(pinning) = node.pinning.clone() else { return };
    let keeper = node.keepers.of(uid).map(|keeper| keeper.id.clone());
    let uid = uid.to_owned();
    spawn_blocking(move || pinning.refresh(keeper.as_ref().unwrap_or(&uid), keeper.is_some()));
}

/// Flushes each change.
pub async fn follow(pinning: Arc<Pinning>) {
    loop {
        let shared = pinning.clone();
        if let Ok(Err(error)) = spawn_blocking(move || shared.flush()).await {
            tracing::warn!(%error, "cannot store or apply the cpusets of containers");
            let _ = tokio::time::timeout(RETRY_DELAY, pinning.changed.notified()).await;
        } else {
            pinning.changed.notified().await;
        }
    }
}
