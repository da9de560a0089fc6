//! The tasks that run beside the main loop.
use super::{
    resources::{devices, pinning},
    watches::{self, trust::follow_trust},
};
use crate::{
    control::{keep_address_certified, keep_certificate, keep_overlay_certificate, keep_registered},
    node::{Node, event::AgentEvent},
    serve,
};
use sampan_client::WatchEvent;
use sampan_network::{Network, ReadyUids};
use sampan_tasks::supervision::spawn_loop;
use sampan_tls::RenewalRequests;
use std::{collections::HashSet, sync::Arc};
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
};

/// Starts the tasks that communicate with the control plane. The channel says whether the node is registered.
pub fn spawn_control_plane_tasks(
    node: &Arc<Node>,
    asks: RenewalRequests,
) -> (Vec<JoinHandle<()>>, watch::Receiver<bool>) {
    let (ready, registered) = watch::channel(false);
    let node_address = &node.node_address;
    let endpoints = node.network.as_ref().map(Network::ready_pods);
    let endpoints = endpoints.map(|ready| spawn_loop(follow_endpoints(ready, node.inputs.clone())));

    let mut tasks = vec![
        spawn_loop(follow_trust(node.clone())),
        spawn_loop(follow_until_deleted(node.clone(), ready)),
        spawn_loop(node_address.clone().follow(node.plane.clone())),
        spawn_loop(keep_certificate(
            node.plane.clone(),
            node.credentials.clone(),
            node.config.clone(),
            node_address.clone(),
            asks,
            node.counters.failed_renewals.clone(),
        )),
        spawn_loop(keep_address_certified(
            node.credentials.clone(),
            node_address.clone(),
            node.renewer.clone(),
        )),
    ];
    tasks.extend(endpoints);

    if node.network.is_some() {
        tasks.push(spawn_loop(keep_overlay_certificate(
            node.plane.clone(),
            node.credentials.clone(),
            node.config.clone(),
            node.writer.failures.clone(),
        )));
    }
    tasks.extend(node.pinning.clone().map(|shared| spawn_loop(pinning::follow(shared))));
    tasks.extend((!node.config.rootless).then(|| spawn_loop(devices::serve(node.clone()))));
    (tasks, registered)
}

/// Keeps the node registered, and follows its pods, its volumes and the requests for tunnels. Once the node is deleted its name
/// may be given to another machine, so the agent stops all pods and follows nothing by that name.
async fn follow_until_deleted(node: Arc<Node>, ready: watch::Sender<bool>) {
    let plane = &node.plane;
    let pods = watches::pods::follow(plane.clone(), node.config.name.clone(), node.inputs.clone());
    tokio::select! {
        () = keep_registered(plane.clone(), node.identity.clone(), node.node_address.clone(), ready) => {}
        _ = futures::future::join3(pods, node.storage.clone().follow(), serve::offer_tunnels(&node)) => return,
    }

    // The control plane deletes the pods without a grace period, and their replacements may start at once.
    let _ = node.inputs.send(AgentEvent::Change(WatchEvent::Synced(HashSet::new())));
    node.storage.keep_detaching().await;
}

/// Tells the pod controller which pods are ready endpoints of Services.
pub async fn follow_endpoints(mut ready: watch::Receiver<ReadyUids>, inputs: mpsc::UnboundedSender<AgentEvent>) {
    while ready.changed().await.is_ok() {
        let pods = ready.borrow_and_update().clone();
        if inputs.send(AgentEvent::Endpoints(pods)).is_err() {
            return;
        }
    }
}

/// Removes remains of abandoned pulls, and images that no name and no pod uses.
pub async fn collect_images(node: Arc<Node>) {
    match node.images.store.collect_unless_pulling(&node.images.used()).await {
        Ok(removed) if removed.freed_bytes > 0 => {
            tracing::info!(bytes = removed.freed_bytes, "removed unused images");
        }
        Ok(_) => {}
        Err(error) => tracing::warn!(%error, "cannot remove unused images"),
    }
}
