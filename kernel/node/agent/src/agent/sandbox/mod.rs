//! A pod's sandbox: its addresses, network, directory and shim, which are created and removed together.
pub mod addresses;
pub mod dormant;
mod error;
pub mod shim_process;
mod teardown;
mod user_namespace;

pub use teardown::{clear_remains, remove};

use self::{
    error::SandboxError,
    shim_process::{connect, leave_unit},
    teardown::tear_down,
};
use super::{
    fetching::{
        tokens,
        volumes::{ImageLayers, mount_images},
    },
    wasm,
};
use crate::{
    node::{Node, event::AgentEvent, record::PodRecord},
    pod::{ConfigError, runtime_class, security::has_own_users, volumes},
    reconcile::{Desired, Report},
    runtime::{self, ShimClient},
};
use futures::{FutureExt, TryFutureExt};
use k8s_openapi::api::core::v1 as core;
use sampan_images::Kind;
use sampan_network::{dns, interfaces};
use sampan_shim::{PodSpec, ShimInfo, UserNamespaceSpec};
use sampan_tasks::spawn_blocking;
use std::{fs, io, net::Ipv4Addr, sync::Arc};

/// Creates the sandbox, and reports the result.
pub async fn create(node: Arc<Node>, desired: Desired) {
    let begun = std::time::Instant::now();
    // The large future is allocated only once the pod has its turn.
    let creation = async { Box::pin(try_create(&node, &desired)).await };
    let created = node.turns.creations.run(creation).await;

    node.counters.operation("run_podsandbox", begun, created.is_ok());
    if has_own_users(&desired.pod) {
        let mut starts = node.counters.user_namespace_starts.lock();
        starts.all += 1;
        starts.failed += u64::from(created.is_err());
    }

    let report = match created {
        Ok(ips) => Report::SandboxReady { ips },
        Err(error) => {
            // Remove what was created before the next attempt, which uses the same addresses.
            tear_down(&node, &desired, None).await;
            Report::SandboxFailed {
                message: error.to_string(),
            }
        }
    };
    node.report(&desired.uid, report);
}

async fn try_create(node: &Arc<Node>, desired: &Desired) -> Result<Vec<String>, SandboxError> {
    let uid = &desired.uid;
    if node.pod_dir(uid).exists() {
        // The pod existed before, and its processes and mounts may still exist.
        clear_remains(node, uid).await?;
    } else {
        node.identity.pressure.borrow().admit(&desired.pod)?;
    }

    check_support(node, desired)?;
    let annotations = desired.pod.metadata.annotations.clone().unwrap_or_default();
    let bandwidth = interfaces::Bandwidth::of(&annotations)?;

    let host_network = desired.is_on_host();
    let own_users = has_own_users(&desired.pod);
    // Another thread creates the namespace during the next steps.
    let has_veth = !node.config.rootless && !host_network && !desired.is_dormant;
    let namespace = (has_veth && !own_users).then(interfaces::create_namespace);
    let addresses = if host_network {
        node_addresses(node)
    } else {
        addresses::claim(node, desired).await?
    };

    prepare_files(node, desired, addresses).await?;
    let images = mount_volumes(node, desired).await?;

    let started = async {
        if desired.is_dormant {
            return dormant::add(node, desired, addresses).await;
        }
        let veth = interfaces::VethPair {
            bandwidth,
            ..node.veth(uid, addresses)
        };
        match namespace {
            Some(namespace) => start_with_network(node, desired, namespace.await?, veth).await,
            None if own_users => start_with_own_users(node, desired, images, veth).await,
            None => Ok(start_shim(node, desired, None, None).await?.0),
        }
    };

    // The sandbox does not wait for the token, since no server may answer. That of a dormant pod is so quick that it
    // would cancel most requests, for which a server closes the connection.
    let token = tokens::prefetch(node, desired, addresses.texts()).then(|_| std::future::pending());
    let link = tokio::select! {
        biased;
        never = token, if !desired.is_dormant => never,
        started = started => started?,
    };

    let uid = uid.clone();
    let _ = node.inputs.send(AgentEvent::ShimConnected { uid, link });
    Ok(addresses.texts())
}

/// Checks that this node can give the pod its runtime and its namespaces.
fn check_support(node: &Node, desired: &Desired) -> Result<(), SandboxError> {
    runtime_class::check(&desired.pod)?;
    if desired.is_on_host() && node.config.rootless {
        return Err(SandboxError::HostNetworkNeedsRoot);
    }
    if has_own_users(&desired.pod) && node.config.rootless {
        return Err(SandboxError::UserNamespaceNeedsRoot);
    }
    Ok(())
}

/// Creates the pod's directory and its volumes in memory, on another thread: a frozen disk must not block those that report it
/// and carry the traffic of pods.
async fn prepare_files(
    node: &Arc<Node>,
    desired: &Desired,
    addresses: interfaces::Addresses,
) -> Result<(), SandboxError> {
    let node = node.clone();
    let desired = desired.clone();
    let prepare = move || {
        let failed = |error| SandboxError::Directory(node.pod_dir(&desired.uid), error);
        prepare_dir(&node, &desired, addresses).map_err(failed)?;
        if !node.config.rootless {
            volumes::set_up_memory(&desired.pod, &node.facts(Vec::new()), &node.volumes_dir(&desired.uid))?;
        }
        Ok::<_, SandboxError>(())
    };

    spawn_blocking(prepare).await.map_err(io::Error::from)?
}

/// Starts the pod's shim in a network namespace, and connects that to the node's network.
async fn start_with_network(
    node: &Arc<Node>,
    desired: &Desired,
    namespace: fs::File,
    veth: interfaces::VethPair,
) -> Result<ShimClient, SandboxError> {
    let for_shim = namespace.try_clone()?;
    let shim = start_shim(node, desired, Some(for_shim), None).map_ok(|(link, _)| link);
    let network = connect_network(node, desired, namespace, veth);
    if !crate::pod::sysctls::of(&desired.pod).is_empty() {
        // An interface takes the defaults that are set when it is created.
        let link = shim.await?;
        return network.await.map(|()| link);
    }

    // Both must end before a failure removes the sandbox.
    let (connected, link) = futures::join!(network, shim);
    connected.and(link)
}

/// Starts a shim that creates the pod's network namespace within a user namespace, and connects it.
async fn start_with_own_users(
    node: &Arc<Node>,
    desired: &Desired,
    images: ImageLayers,
    veth: interfaces::VethPair,
) -> Result<ShimClient, SandboxError> {
    let first_id = user_namespace::claim_range(&node.config, &desired.uid).await?;
    let users = UserNamespaceSpec {
        first_id,
        count: node.config.pods.ids_per_pod.0,
        images,
    };
    let (link, shim) = start_shim(node, desired, None, Some(users)).await?;
    connect_network(node, desired, user_namespace::network_of(&shim)?, veth).await?;
    Ok(link)
}

async fn connect_network(
    node: &Arc<Node>,
    desired: &Desired,
    namespace: fs::File,
    veth: interfaces::VethPair,
) -> Result<(), SandboxError> {
    let pod = node.local_pod(desired, veth.addresses);
    let recorded = addresses::record(node, &desired.uid, veth.addresses);
    let connected = async {
        veth.connect(namespace).await?;
        if let Some(network) = &node.network {
            network.pod_up(pod).await?;
        }
        Ok::<_, SandboxError>(())
    };

    // The disk works meanwhile. No container and no status has the addresses before both have ended.
    let (recorded, connected) = futures::join!(recorded, connected);
    recorded.map_err(|error| SandboxError::Directory(node.pod_dir(&desired.uid), error))?;
    connected
}

/// Starts the pod's shim, and connects to it.
async fn start_shim(
    node: &Arc<Node>,
    desired: &Desired,
    network: Option<fs::File>,
    user_namespace: Option<UserNamespaceSpec>,
) -> Result<(ShimClient, ShimInfo), SandboxError> {
    let uid = &desired.uid;
    let asks = |asked: fn(&core::PodSpec) -> Option<bool>| desired.pod.spec.as_ref().and_then(asked) == Some(true);
    let spec = PodSpec {
        hostname: dns::hostname(&desired.pod, &node.dns),
        namespaces: !node.config.rootless,
        host_network: desired.is_on_host(),
        network_on_stdin: network.is_some(),
        host_ipc: asks(|spec| spec.host_ipc),
        host_pid: asks(|spec| spec.host_pid),
        share_processes: asks(|spec| spec.share_process_namespace),
        cgroup: (!node.config.rootless).then(|| node.cgroup(uid)),
        user_namespace,
        max_pids: node.config.pods.max_pids,
        sysctls: crate::pod::sysctls::of(&desired.pod),
        grace_period: node.config.shutdown_grace.grace_of(desired),
    };

    let dir = node.shim_dir(uid);
    let template = node.template.as_ref().filter(|_| has_only_wasm(node, desired));
    let shim = runtime::launch(&node.config.shim, template, &dir, &spec, network).await?;
    leave_unit(node, shim.pid).await;
    Ok((connect(node, uid).await.map_err(SandboxError::Connect)?.0, shim))
}

/// Returns whether all images of a pod are on the node, and hold Wasm. For other pods the static shim is smaller, and
/// keeps no old binary in memory after an upgrade.
fn has_only_wasm(node: &Node, desired: &Desired) -> bool {
    (0..desired.containers.len()).all(|index| {
        let image = desired
            .container(index)
            .and_then(|container| container.image.as_deref());
        image
            .and_then(|image| node.images.kind(image))
            .is_some_and(|kind| kind != Kind::Container)
    })
}

/// Mounts the pod's images and the volumes of its claims, before its shim copies the node's mounts.
async fn mount_volumes(node: &Node, desired: &Desired) -> Result<ImageLayers, ConfigError> {
    let mounted = async {
        let images = mount_images(node, desired).await?;
        let dir = node.volumes_dir(&desired.uid);
        node.storage.publish(&desired.pod, &dir).await.inspect_err(|error| {
            if let Some(reason) = error.fails_pod {
                let message = error.to_string();
                node.report(&desired.uid, Report::VolumeRefused { reason, message });
            }
        })?;
        Ok::<_, ConfigError>(images)
    };
    mounted.await.inspect_err(|error| {
        node.warn(&desired.uid, None, error.reason, error.message.clone());
    })
}

/// Returns the node's addresses, which pods with `hostNetwork` have.
fn node_addresses(node: &Node) -> interfaces::Addresses {
    let all = node.node_address.texts();
    interfaces::Addresses::of_texts(&all).unwrap_or_else(|| Ipv4Addr::LOCALHOST.into())
}

/// Creates the pod's directory and its record first, since everything created later is found by them after a crash.
fn prepare_dir(node: &Node, desired: &Desired, addresses: interfaces::Addresses) -> io::Result<()> {
    let dir = node.pod_dir(&desired.uid);
    sampan_atomic_file::private_dir(&dir)?;
    let record = PodRecord {
        pod: (*desired.pod).clone(),
        ..PodRecord::default()
    };
    record.write_first(&dir)?;

    let memory = volumes::memory::place(&node.config.data, &desired.uid, node.config.rootless);
    volumes::set_up_confidential(&desired.pod, &node.volumes_dir(&desired.uid), &memory)?;
    wasm::remove_specs_on_disk(node, desired)?;
    dns::write_files(&desired.pod, addresses, &node.dns, &node.etc_dir(&desired.uid))
}
