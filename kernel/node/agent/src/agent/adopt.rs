//! Adopts the pods of an earlier agent when the agent starts.
//!
//! Keeps the invariants N1 and N42 of `docs/internals/node.md`.
use super::{
    actions,
    pod_entry::PodEntry,
    resources::pinning,
    sandbox::{self, addresses, dormant, shim_process},
};
use crate::{
    node::{Node, ipam_pod, record::PodRecord},
    pod::sources::volumes_of,
    reconcile::{Desired, Hold, RestoredContainer, must_run_once, restore},
    runtime,
};
use sampan_api::key::is_uid;
use sampan_network::interfaces;
use sampan_shim::ContainerState;
use sampan_storage::ClaimedVolume;
use std::{collections::HashMap, fs, sync::Arc};
use tracing::Instrument;

/// Returns the pods that have a directory. Invalid and incomplete directories are removed.
pub async fn adopt(node: &Arc<Node>) -> HashMap<String, PodEntry> {
    let mut pods = HashMap::new();
    let entries = fs::read_dir(node.config.pods_dir()).into_iter().flatten().flatten();
    let uids = entries.filter_map(|entry| entry.file_name().into_string().ok());
    for uid in uids.collect::<Vec<_>>() {
        let record =
            PodRecord::read(&node.pod_dir(&uid)).filter(|record| record.pod.metadata.uid.as_deref() == Some(&uid));
        match record {
            Some(record) if is_uid(&uid) => {
                let desired = Desired::compact(record.pod);
                let span = desired.span();
                let mut entry = adopt_one(node, &uid, desired, &record.manifests).instrument(span).await;
                let mut images = record.images.into_iter();
                for (container, spec) in entry.actual.containers.iter_mut().zip(&entry.desired.containers) {
                    container.spec_image = images.next().flatten().or_else(|| Some(spec.image.clone()));
                }
                entry.may_be_avoided = true;
                pods.insert(uid, entry);
            }
            _ => clear(node, &uid).await,
        }
    }

    pinning::adopt(node, &pods);

    // The pods that still run have their addresses by now, and take precedence.
    for pod in pods
        .values()
        .filter(|pod| pod.link.is_none() && pod.actual.stop.is_none())
    {
        addresses::reserve(node, &pod.desired);
    }

    // Also remove interfaces of incomplete pods and of pods whose shim does not answer: their addresses may be unknown,
    // and be given to other pods.
    let is_known = |uid: &str| pods.get(uid).is_some_and(|pod| pod.link.is_some());
    let keepers = dormant::sweep(node, is_known).await;
    if !node.config.rootless
        && let Err(error) = interfaces::sweep(&node.interface_owner(), |id| is_known(id) || keepers.contains(id))
    {
        tracing::warn!(%error, "cannot remove interfaces of former pods");
    }
    pods
}

async fn adopt_one(node: &Arc<Node>, uid: &str, desired: Desired, manifests: &[String]) -> PodEntry {
    let status = desired.pod.status.clone().unwrap_or_default();
    let shim_dir = node.shim_dir(uid);
    // A shim is useless if its pod never got a network.
    let whole = status.pod_ip.as_deref().is_some_and(|ip| !ip.is_empty());
    let found = if whole && (node.keepers.of(uid).is_some() || runtime::alive(&shim_dir).is_some()) {
        shim_process::connect(node, uid).await.inspect_err(|error| {
            tracing::warn!(uid, %error, "a pod's {} is alive but does not answer", desired.supervisor());
        })
    } else {
        Err(std::io::Error::other("it is gone"))
    };
    let (link, states) = match found {
        Ok((link, states)) => (Some(link), states),
        Err(_) => (None, read_exit_states(&desired, &shim_dir)),
    };

    node.network.iter().for_each(|network| network.restored(uid));
    let survivors = survivors(&desired, &states);
    let actual = restore(&desired, &status, survivors, link.is_some(), node.clock.now());
    if link.is_some() {
        node.images
            .keep(uid, manifests.iter().filter_map(|digest| digest.parse().ok()));
        if let Some(addresses) = interfaces::Addresses::of_texts(&actual.ips) {
            node.addresses.lock().keep(uid, addresses.v4);
            if let Some(network) = node.network.as_ref().filter(|_| !desired.is_on_host()) {
                network.found(node.local_pod(&desired, addresses), ipam_pod(&desired));
            }
        }
    }

    tracing::info!(uid, alive = link.is_some(), "adopted a pod");
    if link.is_some() && runtime::is_outdated(&shim_dir) {
        node.warn(uid, None, "OutdatedShim", runtime::OUTDATED.to_owned());
    }

    let may_be_replaced = link.is_none() && actual.stop.is_none() && may_be_replaced(node, &desired);
    if may_be_replaced {
        tracing::info!("the pod waits for a server, since another node may run its replacement");
    }
    PodEntry {
        needs_server: may_be_replaced || Hold::is_in(&status),
        ..PodEntry::new(desired, actual, link)
    }
}

/// Returns whether a pod must not run twice, and its replacement could run on another node.
fn may_be_replaced(node: &Node, desired: &Desired) -> bool {
    let dir = node.volumes_dir(&desired.uid);
    // The replacement of a pod with an ephemeral volume gets a new one.
    let mut claims = volumes_of(&desired.pod).filter(|volume| volume.persistent_volume_claim.is_some());
    must_run_once(&desired.pod)
        && !claims.any(|volume| ClaimedVolume::find(&dir, &volume.name).is_ok_and(|record| record.ties_to_node()))
}

pub fn survivors(desired: &Desired, states: &[ContainerState]) -> Vec<RestoredContainer> {
    let known = states
        .iter()
        .filter_map(|state| Some((desired.index_of(&state.name)?, state)));
    known
        .map(|(index, state)| runtime::survivor(index, &desired.uid, state))
        .collect()
}

/// Returns how the containers ended if the shim is gone too.
fn read_exit_states(desired: &Desired, shim_dir: &std::path::Path) -> Vec<ContainerState> {
    let read = |name: &str| sampan_shim::read_exit(shim_dir, name).ok().flatten();
    desired.containers.iter().filter_map(|spec| read(&spec.name)).collect()
}

/// Removes the directory of an invalid or incomplete pod.
async fn clear(node: &Arc<Node>, uid: &str) {
    tracing::info!(uid, "removing an incomplete pod");
    if is_uid(uid) {
        sandbox::clear_remains(node, uid).await.unwrap_or_else(|error| {
            tracing::warn!(uid, %error, "cannot remove everything of a pod");
        });
    }
    let volumes = node.volumes_dir(uid);
    let dir = node.pod_dir(uid);
    let work = move || actions::remove_pod_dir(&dir, &volumes);
    if let Ok(Err(error)) = sampan_tasks::spawn_blocking(work).await {
        tracing::warn!(uid, %error, "cannot remove a pod's directory");
    }
}
