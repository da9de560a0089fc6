//! The steps of a VolumeBackup: the user's command, the snapshot of a CSI driver with a claim for it, and the wait for restic.
//!
//! The claim's BackupRepository runs restic, and ends the VolumeBackup with the result.
use crate::{
    command, nodes,
    settings::Settings,
    steps::{CLAIMS, Next, Progress, SNAPSHOT_CLASSES, SNAPSHOTS, Stays, Step, users, volume_of},
};
use backup_model::{
    LIVE, SCHEDULES,
    views::{VolumeBackupSpec, VolumeBackupStatus},
};
use sampan_sdk::{
    controller::{Object, Query},
    pod_model::well_known::{MOVE_TO, STORAGE_NODE},
    serde_json::json,
    views::{
        PersistentVolumeClaim, PersistentVolumeClaimSpec, PersistentVolumeSpec, PodSpec, Volume, VolumeSnapshotError,
        VolumeSnapshotStatus,
    },
};
use std::collections::BTreeSet;

const COMMAND: &str = "command";
const SNAPSHOT: &str = "snapshot";
pub const COPY: &str = "copy";
pub const SAVE: &str = "save";

/// The claim of a backup, and what uses it.
struct SourceClaim {
    claim: Object,
    volume: Object,
    users: Vec<Object>,
}

pub fn advance(step: &mut Step<'_>) -> Result<Progress, String> {
    let spec = VolumeBackupSpec::checked(step.object.spec()).map_err(|error| format!("spec: {error}"))?;
    let schedule = step
        .get(SCHEDULES, spec.schedule_name())
        .ok_or("the schedule was deleted")?;
    let settings = Settings::of(&schedule, step.snapshot)?;
    if step.now_ms > step.object.created_ms() + settings.timeout_seconds * 1000 {
        return Err(format!("the timeout of {} s has passed", settings.timeout_seconds));
    }
    let source = source(step, spec)?;

    match (step.name(), &settings.before) {
        ("", _) if source.volume.annotation(MOVE_TO).is_some() => Ok(Stays("waiting for the volume's move".to_owned())),
        ("", Some(_)) if !source.users.is_empty() => Ok(Next(COMMAND)),
        ("", before) => {
            step.status["commandSkipped"] = before.is_some().into();
            choose_way(step, &settings, &source)
        }
        (COMMAND, before) => {
            let pod = |_: &Step<'_>| {
                let (before, user) = before
                    .as_ref()
                    .zip(source.users.first())
                    .ok_or("the claim's pod has ended before the command")?;
                command::pod(before, user, source.claim.name())
            };
            match step.run("the command", step.object, pod)? {
                Stays(message) => Ok(Stays(message)),
                _ => choose_way(step, &settings, &source),
            }
        }
        (SNAPSHOT, _) => take_snapshot(step, &source),
        (COPY, _) => copy(step, &source.claim),
        _ => await_restic(step, &source),
    }
}

fn source(step: &Step<'_>, spec: VolumeBackupSpec<'_>) -> Result<SourceClaim, String> {
    let claim = step.get(CLAIMS, spec.claim_name());
    let claim = claim.filter(|claim| claim.uid() == spec.claim_uid() && !claim.is_deleting());
    let claim = claim.ok_or("the claim was deleted")?;
    if PersistentVolumeClaimSpec::new(claim.spec()).volume_mode() == "Block" {
        return Err("restic reads files, and the claim is a block device".to_owned());
    }

    let volume = volume_of(&claim, step.snapshot).ok_or("the claim has lost its volume")?;
    let mut users = users(&claim, step.snapshot);
    users.retain(|pod| !pod.is_finished());
    Ok(SourceClaim { claim, volume, users })
}

/// Decides whether restic reads the snapshot of a CSI driver, a copy that the node makes, or the files in use.
fn choose_way(step: &mut Step<'_>, settings: &Settings, source: &SourceClaim) -> Result<Progress, String> {
    let SourceClaim { claim, volume, users } = source;
    let is_live = settings.use_snapshot == "Never" || claim.annotation(LIVE) == Some("true");
    if !is_live && snapshot_class(step, volume).is_some() {
        return Ok(Next(SNAPSHOT));
    }

    let writes = |pod: &&Object| {
        let volumes = PodSpec::new(pod.spec()).volumes();
        let mut sources = volumes.iter().map(Volume::persistent_volume_claim);
        sources.any(|source| source.claim_name() == claim.name() && !source.read_only())
    };
    let node_of = |pod: &Object| PodSpec::new(pod.spec()).node_name().to_owned();
    let mut writing_nodes = BTreeSet::from_iter(users.iter().filter(writes).map(node_of));
    if writing_nodes.len() > 1 && !is_live {
        return Err(choices(
            "pods on several nodes write to the volume, so no copy is of one moment",
            &claim.key.namespace,
            claim.name(),
        ));
    }

    let node = writing_nodes
        .pop_first()
        .or_else(|| users.first().map(node_of))
        .or_else(|| nodes::node_of(volume));
    if let Some(node) = node.as_ref().filter(|node| !nodes::is_ready(node, step.snapshot)) {
        return Err(format!("its node {node} is not ready"));
    }
    if let Some(node) = node
        .as_ref()
        .filter(|node| !is_live && nodes::makes_no_copies(node, step.snapshot))
    {
        return Err(format!(
            "its node {node} cannot make a copy of one moment: upgrade that node"
        ));
    }

    step.status["nodeName"] = node.into();
    step.status["live"] = is_live.into();
    Ok(Next(SAVE))
}

/// Returns the message for a backup that cannot be of one moment.
pub fn choices(why: &str, namespace: &str, claim: &str) -> String {
    let remedy = match why {
        _ if why.contains("longest pause") => "Set the schedule with a longer --max-pause",
        _ if why.contains("no room") => "Free as much of the node's disk as the volume has data",
        _ => "Stop its writers for the backup",
    };
    format!(
        "{why}. {remedy}, or use a CSI driver with snapshots. Or accept backups of the files in use, from which a database may not \
         recover: `sampan annotate pvc {claim} -n {namespace} {LIVE}=true`"
    )
}

/// Returns how a backup was read, as the end of a sentence.
pub fn manner(backup: &Object) -> String {
    let status = VolumeBackupStatus::new(backup.status());
    let source = match () {
        () if status.from_snapshot() => " from a snapshot",
        () if status.live() => " from the files in use",
        () => " from a copy of one moment",
    };
    let command = if status.command_skipped() {
        ", without the command, since no pod used the claim"
    } else {
        ""
    };
    format!("{source}{command}")
}

/// Returns the VolumeSnapshotClass for the volume of a CSI driver.
fn snapshot_class(step: &Step<'_>, volume: &Object) -> Option<String> {
    let csi = PersistentVolumeSpec::new(volume.spec()).csi();
    let driver = (csi.is_set() && !volume.labels().contains_key(STORAGE_NODE)).then(|| csi.driver())?;
    let classes = step.snapshot.list(&Query::all(SNAPSHOT_CLASSES)).into_iter();
    // With the policy Retain, each backup would leave a snapshot behind.
    let fitting = classes.filter(|class| class.json["driver"] == driver && class.json["deletionPolicy"] == "Delete");
    let is_default =
        |class: &Object| class.annotation("snapshot.storage.kubernetes.io/is-default-class") == Some("true");
    fitting.max_by_key(is_default).map(|class| class.key.name)
}

fn take_snapshot(step: &mut Step<'_>, source: &SourceClaim) -> Result<Progress, String> {
    let name = step.child(SNAPSHOT);
    let Some(taken) = step.get(SNAPSHOTS, &name) else {
        let spec = json!({"source": {"persistentVolumeClaimName": source.claim.name()}, "volumeSnapshotClassName": snapshot_class(step, &source.volume)});
        let snapshot = json!({"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshot", "metadata": {"name": name}, "spec": spec});
        return step.create(step.object, snapshot);
    };

    let status = VolumeSnapshotStatus::new(taken.status());
    let error = status.error();
    match error.has(VolumeSnapshotError::MESSAGE).then(|| error.message()) {
        _ if status.ready_to_use() == Some(true) => Ok(Next(COPY)),
        Some(error) => step.wait(format!("the snapshot {name} fails ({error})")),
        None => Ok(Stays(format!("taking the snapshot {name}"))),
    }
}

/// Creates a claim with the snapshot's data. A CSI driver may fill it only when restic's pod needs it.
fn copy(step: &mut Step<'_>, claim: &Object) -> Result<Progress, String> {
    let name = step.child(COPY);
    if step.get(CLAIMS, &name).is_some() {
        step.status["fromSnapshot"] = true.into();
        return Ok(Next(SAVE));
    }

    let claim = PersistentVolumeClaim::new(&claim.json);
    let source = json!({"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": step.child(SNAPSHOT)});
    let spec = json!({
        "storageClassName": claim.spec().storage_class_name(), "accessModes": claim.spec().access_modes().json(),
        "dataSource": source, "resources": {"requests": {"storage": claim.status().capacity().get("storage")}},
    });
    step.create(
        step.object,
        json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}),
    )
}

fn await_restic(step: &mut Step<'_>, source: &SourceClaim) -> Result<Progress, String> {
    // A class with the policy Retain would leave a volume behind with each backup.
    let copy = step
        .get(CLAIMS, &step.child(COPY))
        .filter(|copy| PersistentVolumeClaimSpec::new(copy.spec()).data_source().name() == step.child(SNAPSHOT));
    if let Some(volume) = copy.and_then(|copy| volume_of(&copy, step.snapshot)) {
        step.plan
            .patch(&volume, json!({"spec": {"persistentVolumeReclaimPolicy": "Delete"}}));
    }

    // restic's pod would wait for ever on the node that the volume has left.
    let status = VolumeBackupStatus::new(step.object.status());
    if source.volume.annotation(MOVE_TO).is_some() && status.running_step() != SAVE {
        return Err("the volume has begun to move".to_owned());
    }
    Ok(Stays("waiting for the repository".to_owned()))
}
