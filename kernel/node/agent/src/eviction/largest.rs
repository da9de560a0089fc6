//! Names the pod or claim that takes most of a full disk, since no eviction may be able to help.
use super::victim;
use crate::{node::Node, pressure::Signal, reconcile::Desired};
use sampan_api::{failures::Failure, quantity::format_bytes};
use std::sync::Arc;

/// Returns the failure for the node's status; `None` if no pod or claim uses a hundredth of the disk.
pub(super) async fn user(node: &Arc<Node>, pods: Vec<Desired>) -> Option<Failure> {
    // A claim with a file system of its own takes no more of the disk when it fills up.
    let claims = node
        .storage
        .stats()
        .await
        .into_iter()
        .filter(|(_, stats)| stats.capacity == node.identity.disk);
    let mut users =
        Vec::from_iter(claims.map(|((namespace, name), stats)| (stats.used, format!("the claim {namespace}/{name}"))));
    let measuring = node.clone();
    let of_pods = sampan_tasks::spawn_blocking(move || {
        let names = pods.iter().map(|pod| format!("the pod {}/{}", pod.namespace, pod.name));
        Vec::from_iter(victim::usage(&measuring, &pods, Signal::Space).into_iter().zip(names))
    });
    users.extend(of_pods.await.ok()?);
    let (used, user) = users
        .into_iter()
        .max()
        .filter(|(used, _)| *used >= node.identity.disk / 100)?;
    let size = format_bytes(used >> 20 << 20);
    Some(Failure::new(
        "DiskPressure",
        format!("the largest user of the disk is {user}, with {size}"),
    ))
}
