//! The sandbox of a dormant pod: a place in the keeper of its namespace, and routes to that keeper.
//!
//! Keeps the invariant N3 of `docs/internals/node.md`: a keeper's directory is created first and removed last.
use super::{
    addresses,
    error::SandboxError,
    shim_process::{self, SHUTDOWN_TIMEOUT},
};
use crate::{
    config::AgentConfig,
    node::Node,
    reconcile::Desired,
    runtime::{self, Keeper, ShimClient},
};
use sampan_atomic_file::ignoring;
use sampan_images::Digest;
use sampan_keeper::protocol::{PodSpec, Request};
use sampan_network::interfaces::{self, Addresses};
use sampan_tasks::spawn_blocking;
use std::{
    collections::{HashMap, HashSet},
    fs, io,
    os::unix::fs::MetadataExt,
    path::Path,
    sync::Arc,
};
use tokio::time::timeout;

/// Adds a pod to its keeper, which is started if the pod is the first.
pub async fn add(node: &Arc<Node>, desired: &Desired, addresses: Addresses) -> Result<ShimClient, SandboxError> {
    let uid = &desired.uid;
    let group = group(&node.config, &desired.namespace)?;
    let keeper = node.keepers.join(uid, group, |id| launch_or_remove(node, id)).await?;

    if let Some((network, veth)) = node.network.as_ref().zip(node.config.keeper_veth(&keeper.id, node.mtu)) {
        let recorded = addresses::record(node, uid, addresses).await;
        recorded.map_err(|error| SandboxError::Directory(node.pod_dir(uid), error))?;
        let routed = spawn_blocking(move || veth.add_pod(addresses)).await;
        routed.map_err(io::Error::from)??;
        network.pod_up(node.local_pod(desired, addresses)).await?;
    }

    let spec = PodSpec {
        dir: node.shim_dir(uid),
        grace_period: node.config.shutdown_grace.grace_of(desired),
    };
    keeper.call(uid, Request::Add(spec)).await.map_err(io::Error::other)?;
    Ok(shim_process::connect(node, uid).await.map_err(SandboxError::Connect)?.0)
}

/// Unlike the path of `sampan`, that of the template names the agent's own build after an upgrade.
fn binary(config: &AgentConfig) -> &Path {
    config.template.as_ref().unwrap_or(&config.sampan)
}

/// Names the pods that share a keeper. After an upgrade or a change of the keeper's settings, new pods get a new one.
fn group(config: &AgentConfig, namespace: &str) -> io::Result<String> {
    let build = fs::metadata(binary(config))?;
    let parts = (
        namespace,
        build.len(),
        build.mtime(),
        config.pods.max_pids,
        &config.pod_cidr,
    );
    Ok(format!("{:.24}", Digest::of(format!("{parts:?}").as_bytes()).hex()))
}

async fn launch_or_remove(node: &Arc<Node>, id: String) -> Result<Arc<Keeper>, SandboxError> {
    let launched = launch(node, &id).await;
    if launched.is_err() {
        remove_or_warn(node, id).await;
    }
    launched
}

async fn launch(node: &Arc<Node>, id: &str) -> Result<Arc<Keeper>, SandboxError> {
    let config = &node.config;
    let mut network = None;
    if let Some(veth) = config.keeper_veth(id, node.mtu) {
        // Linux removes the namespace with its pair if the agent is killed before the keeper has it.
        let namespace = interfaces::create_namespace().await?;
        veth.connect(namespace.try_clone()?).await?;
        network = Some(namespace);
    }

    let spec = sampan_shim::PodSpec {
        namespaces: !config.rootless,
        network_on_stdin: network.is_some(),
        cgroup: (!config.rootless).then(|| node.cgroup(id)),
        max_pids: config.pods.max_pids,
        ..Default::default()
    };
    let dir = config.keepers_dir().join(id);
    let process = runtime::launch_keeper(binary(config), &dir, &config.cache, &spec, network).await?;

    shim_process::leave_unit(node, process.pid).await;
    node.keepers.connect(id.to_owned()).await.map_err(SandboxError::Connect)
}

/// Ends a pod in its keeper, and removes its routes. The keeper goes with its last pod.
pub async fn remove(node: &Arc<Node>, uid: &str, keeper: &Keeper) -> io::Result<()> {
    let shutdown = keeper.call(uid, Request::Shim(sampan_shim::Request::Shutdown));
    // A slow keeper still takes this before any later request, such as one for the pod's address.
    let _ = timeout(SHUTDOWN_TIMEOUT, shutdown).await;

    // A keeper that has closed its connection may still run the pod.
    if node.keepers.leave(uid, keeper).await || keeper.is_closed() {
        keeper
            .removed
            .get_or_init(|| remove_or_warn(node, keeper.id.clone()))
            .await;
        return Ok(());
    }

    let addresses = node.addresses.lock().of(uid);
    let Some((veth, addresses)) = node.config.keeper_veth(&keeper.id, node.mtu).zip(addresses) else {
        return Ok(());
    };
    spawn_blocking(move || veth.remove_pod(addresses).map_err(io::Error::other)).await?
}

/// The next agent removes what is left.
async fn remove_or_warn(node: &Arc<Node>, id: String) {
    let node = node.clone();
    let work = move || remove_keeper(&node.config, &id).map(|()| node.runtime_cgroup.remove());
    if let Ok(Err(error)) = spawn_blocking(work).await {
        tracing::warn!(%error, "cannot remove everything of a keeper");
    }
}

/// Ends a keeper with its runners, and removes its cgroups, its veth pair and its directory. Blocks.
pub fn remove_keeper(config: &AgentConfig, id: &str) -> io::Result<()> {
    let dir = config.keepers_dir().join(id);
    runtime::alive(&dir).map_or(Ok(()), shim_process::end_shim)?;
    if let Some(veth) = config.keeper_veth(id, 0) {
        veth.disconnect().map_err(io::Error::other)?;
        sampan_shim::sweep_cgroups(&format!("{}/{id}", config.cgroup))?;
    }
    ignoring(io::ErrorKind::NotFound, fs::remove_dir_all(dir))
}

/// Removes the pods, keepers and routes that no adopted pod accounts for. Returns the ids of the keepers that stay.
pub async fn sweep(node: &Arc<Node>, is_adopted: impl Fn(&str) -> bool) -> HashSet<String> {
    let mut kept = HashMap::<String, Vec<Addresses>>::new();
    for uid in node.keepers.pods() {
        let Some(keeper) = node.keepers.of(&uid) else { continue };
        if is_adopted(&uid) {
            let addresses = node.addresses.lock().of(&uid);
            kept.entry(keeper.id.clone()).or_default().extend(addresses);
        } else if let Err(error) = remove(node, &uid, &keeper).await {
            tracing::warn!(uid, %error, "cannot remove everything of a pod");
        }
    }
    for id in node.keepers.ids_on_disk() {
        let Some(pods) = kept.get(&id) else {
            remove_or_warn(node, id).await;
            continue;
        };
        let Some(veth) = node.config.keeper_veth(&id, node.mtu) else {
            continue;
        };
        let wanted: HashSet<_> = pods.iter().flat_map(|pod| pod.iter()).collect();
        let retained = veth.retain_pods(|address| wanted.contains(&address));
        if let Err(error) = retained.and(pods.iter().try_for_each(|pod| veth.add_pod(*pod))) {
            tracing::warn!(%error, "cannot correct the routes of dormant pods");
        }
    }
    kept.into_keys().collect()
}
