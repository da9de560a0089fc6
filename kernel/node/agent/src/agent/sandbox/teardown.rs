//! Removes a pod's sandbox, or what is left of it.
//!
//! Keeps the invariant N3 of `docs/internals/node.md`.
use super::{
    addresses, dormant,
    shim_process::{SHUTDOWN_TIMEOUT, end_shim},
    user_namespace,
};
use crate::{
    node::Node,
    pod::{security::has_own_users, volumes},
    reconcile::{Desired, Report},
    runtime::{self, ShimClient},
};
use sampan_atomic_file::ignoring;
use sampan_shim::Request;
use sampan_tasks::spawn_blocking;
use std::{fs, io, net::Ipv4Addr, sync::Arc};
use tokio::time::timeout;

/// Removes the sandbox and the volumes of a pod that will not run again, and reports that they are gone. This is
/// reported even after errors, because the agent removes any remains at its next start.
pub async fn remove(node: Arc<Node>, desired: Desired, link: Option<ShimClient>) {
    // The exit codes go with the sandbox. An agent that is killed now finds them in the pod's record.
    node.records.barrier().await;

    let begun = std::time::Instant::now();
    node.turns.removals.run(tear_down(&node, &desired, link)).await;
    addresses::release(node.clone(), desired.uid.clone()).await;
    if has_own_users(&desired.pod) {
        user_namespace::release_range(&node, &desired.uid).await;
    }
    node.counters.operation("remove_podsandbox", begun, true);

    let dir = node.volumes_dir(&desired.uid);
    if let Ok(Err(error)) = spawn_blocking(move || volumes::remove(&dir)).await {
        tracing::warn!(uid = desired.uid, %error, "cannot remove the volumes of a pod");
    }
    node.storage.unpublish(&desired.pod).await;

    node.report(&desired.uid, Report::SandboxRemoved);
}

pub async fn tear_down(node: &Arc<Node>, desired: &Desired, link: Option<ShimClient>) {
    let uid = &desired.uid;
    if let Some(link @ ShimClient::Own(_)) = link {
        let _ = timeout(SHUTDOWN_TIMEOUT, link.call(Request::Shutdown)).await;
    }
    if let Err(error) = clear_remains(node, uid).await {
        tracing::warn!(uid, %error, "cannot remove everything of a pod");
    }
    if let Some(network) = &node.network {
        network.pod_down(uid);
    }
    node.images.release(uid);
}

/// Ends the pod's shim with its containers, and removes what is outside of their namespaces. Volumes remain for the
/// next sandbox.
pub async fn clear_remains(node: &Arc<Node>, uid: &str) -> io::Result<()> {
    let keeper = node.keepers.of(uid);
    if let Some(keeper) = &keeper {
        dormant::remove(node, uid, keeper).await?;
    }

    let node = node.clone();
    let uid = uid.to_owned();
    let work = move || {
        let uid = uid.as_str();
        let shim_dir = node.shim_dir(uid);
        if let Some(info) = runtime::alive(&shim_dir) {
            end_shim(info)?;
        }
        if node.config.rootless || keeper.is_some() {
            return remove_dirs(&node, uid);
        }

        sampan_shim::sweep_cgroups(&node.cgroup(uid))?;
        node.runtime_cgroup.remove();
        node.veth(uid, Ipv4Addr::UNSPECIFIED.into())
            .disconnect()
            .map_err(io::Error::other)?;
        remove_dirs(&node, uid)
    };
    spawn_blocking(work).await.map_err(io::Error::other)?
}

fn remove_dirs(node: &Node, uid: &str) -> io::Result<()> {
    for dir in [node.shim_dir(uid), node.rootfs_dir(uid), node.termination_dir(uid)] {
        ignoring(io::ErrorKind::NotFound, fs::remove_dir_all(dir))?;
    }
    Ok(())
}
