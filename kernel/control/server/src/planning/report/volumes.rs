//! The data that a change erases, or that it leaves on a node that is gone.
use super::{
    deletions,
    finding::{Finding, claim_of, named},
};
use crate::planning::simulation::Simulation;
use sampan_api::{
    Key, Object, Selection, storage,
    views::{PersistentVolumeSpec, PersistentVolumeStatus},
};
use sampan_state::Snapshot;
use std::collections::BTreeSet;

/// The attribute of a volume that says whether its driver keeps the data.
const ON_DELETE: &str = "onDelete";

pub fn effects(run: &Simulation<'_>, deleted: &BTreeSet<Key>, state: &Snapshot) -> Vec<Finding> {
    let real = &run.trace.base;
    let mut effects = Vec::new();
    let is_lost = |node: &String| run.steps.lost_nodes.contains(node) || deleted.contains(&Key::new("nodes", "", node));
    for resource in [storage::VOLUMES, storage::SNAPSHOTS] {
        for (key, before) in real.list(&Selection::of(resource)) {
            let last = run.trace.changed.get(&key).unwrap_or(&before);
            let claim = claim_of(&before).filter(|claim| is_bound_to(&before, claim, real));
            let node = before.metadata.labels.get(storage::NODE_LABEL);
            let erased = erasure(&key, [&before, last], claim.as_ref(), deleted, state);
            let erased = erased.map(|what| what.to_owned() + &reprieve(&before, real).unwrap_or_default());
            if let Some(words) = erased {
                let root = deletions::root(&key, deleted, real);
                let root = root.or_else(|| deletions::root(claim.as_ref()?, deleted, real));
                let root = root.or_else(|| claim.clone().filter(|claim| deleted.contains(claim)));
                effects.push(data_deleted(&key, claim, root, &words));
            } else if let Some(node) = node.filter(|node| is_lost(node) && !storage::is_remote(&before)) {
                effects.push(data_unavailable(&key, claim, node));
            }
        }
    }
    effects
}

/// `root` is the object whose deletion takes the data along.
fn data_deleted(volume: &Key, claim: Option<Key>, root: Option<Key>, words: &str) -> Finding {
    let mut what = words.to_owned();
    what.extend(root.as_ref().map(|root| format!(", with {}", named(root))));
    // A user knows the volume by its claim.
    what.extend(claim.as_ref().map(|claim| format!("; its claim is {}", claim.path())));

    let mut finding = Finding::harm(volume, "DataDeleted", what);
    finding.substitute = claim.map(|claim| Box::new(Finding::harm(&claim, "DataDeleted", words)));
    finding.mentions.extend(root);
    finding
}

/// The claim stays, so the effect is its own, except for a caller who may get only the volume.
fn data_unavailable(volume: &Key, claim: Option<Key>, node: &str) -> Finding {
    let of = |key| Finding::harm(key, "DataUnavailable", format!("its data is only on the node {node}"));
    let mut finding = of(claim.as_ref().unwrap_or(volume));
    finding.substitute = Some(Box::new(of(volume)));
    finding
}

/// Returns the words for the time in which the deletion of a volume can be undone.
fn reprieve(volume: &Object, state: &Snapshot) -> Option<String> {
    let spec = volume.field_value("spec");
    let class = PersistentVolumeSpec::new(&spec).storage_class_name();
    let class = state.get(&Key::new(storage::CLASSES, "", class));
    let time = match storage::keep_time(volume, class.as_deref()).as_secs() {
        0 => return None,
        seconds if seconds.is_multiple_of(3600) => format!("{}h", seconds / 3600),
        seconds if seconds.is_multiple_of(60) => format!("{}m", seconds / 60),
        seconds => format!("{seconds}s"),
    };
    let is_kept = volume.kind == "PersistentVolume" && !storage::is_archived(volume);
    is_kept.then(|| format!(" (kept for up to {time}, if its node has the space)"))
}

fn is_bound_to(volume: &Object, claim: &Key, state: &Snapshot) -> bool {
    let spec = volume.field_value("spec");
    let uid = PersistentVolumeSpec::new(&spec).claim_ref().uid();
    state.get(claim).is_some_and(|claim| claim.metadata.uid == uid)
}

/// Returns the words for the end of the data of a volume or snapshot, given its versions before and after the change.
fn erasure(
    key: &Key,
    [before, last]: [&Object; 2],
    claim: Option<&Key>,
    deleted: &BTreeSet<Key>,
    state: &Snapshot,
) -> Option<&'static str> {
    let spec = last.field_value("spec");
    let csi = PersistentVolumeSpec::new(&spec).csi();
    let is_discarded = |object: &Object| object.metadata.annotations.contains_key(storage::DELETE_DATA);
    let is_released =
        |object: &Object| PersistentVolumeStatus::new(&object.field_value("status")).phase() == "Released";
    let is_reclaimed = |object: &Object| {
        PersistentVolumeSpec::new(&object.field_value("spec")).persistent_volume_reclaim_policy() == "Delete"
    };
    let is_own = last.metadata.labels.contains_key(storage::NODE_LABEL);
    let has_provisioner = last
        .metadata
        .annotations
        .contains_key("pv.kubernetes.io/provisioned-by")
        || csi.is_set();

    if is_discarded(last) && !is_discarded(before) {
        let is_archived = csi.volume_attributes().get(ON_DELETE) == Some("archive");
        Some(if is_archived {
            "DATA ARCHIVED on its node"
        } else {
            "DATA DELETED"
        })
    } else if key.resource == storage::SNAPSHOTS && deleted.contains(key) {
        Some(if is_own {
            "DATA DELETED"
        } else {
            "DATA DELETED by its driver, unless its content is retained"
        })
    } else if !is_reclaimed(last) || !has_provisioner {
        None
    } else if !is_own && is_released(last) && !(is_released(before) && is_reclaimed(before)) {
        Some("DATA DELETED by its driver")
    } else {
        // The deletion of the claim waits, for example for a pod, and cannot be taken back.
        let is_doomed = claim.is_some_and(|claim| deleted.contains(claim)) && state.get(key).is_some();
        is_doomed.then_some("DATA DELETED later")
    }
}
