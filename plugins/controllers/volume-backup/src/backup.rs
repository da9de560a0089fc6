//! The steps of a VolumeBackup: the user's command, a snapshot, a claim with a copy of that, and restic.
use crate::{
    command,
    steps::{self, CLAIMS, CLASSES, Done, Next, Progress, SNAPSHOT_CLASSES, SNAPSHOTS, Stays, Step, items, text},
};
use backup_model::{
    job::{self, Repository},
    tags,
};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Query},
    pod_model::well_known::STORAGE_NODE,
    serde_json::json,
};
use serde::Deserialize;
use std::collections::BTreeMap;

const COMMAND: &str = "command";
const SNAPSHOT: &str = "snapshot";
const COPY: &str = "copy";
pub const SAVE: &str = "save";

/// The only built-in driver that takes snapshots.
const IMAGE_DRIVER: &str = "image";

/// The VolumeAttributesClass of copies whose StorageClass would archive each of them.
const NOT_ARCHIVED: &str = "backup-copy";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    claim_name: String,
    claim_uid: String,
    schedule_name: String,
    repository: Repository,
    keep: BTreeMap<String, u32>,
    before: Option<command::Before>,
    use_snapshot: String,
    timeout_seconds: u64,
}

pub fn advance(step: &mut Step<'_>) -> Result<Progress, String> {
    let spec: Spec = steps::spec(step.object)?;
    let claim = step.get(CLAIMS, &spec.claim_name);
    let claim = claim.filter(|claim| claim.uid() == spec.claim_uid && !claim.is_deleting());
    let claim = claim.ok_or("the claim was deleted")?;
    let volume = step.volume_of(&claim).ok_or("the claim has lost its volume")?;
    if step.now_ms > step.object.created_ms() + spec.timeout_seconds * 1000 {
        let state = text(&step.object.status()["message"]);
        return Err(format!("the timeout of {} s has passed: {state}", spec.timeout_seconds));
    }
    if claim.spec()["volumeMode"] == "Block" {
        return Err("restic reads files, and the claim is a block device".to_owned());
    }
    let mut users = step.users(claim.name());
    users.retain(|pod| !pod.is_finished());
    let first_read = |step: &Step<'_>| {
        let has_snapshots = volume.spec()["csi"]["driver"] == IMAGE_DRIVER || snapshot_class(step, &volume).is_some();
        let uses_snapshot = spec.use_snapshot == "Always" || (spec.use_snapshot != "Never" && has_snapshots);
        Next(if uses_snapshot { SNAPSHOT } else { SAVE })
    };
    match step.name() {
        "" if spec.before.is_some() && !users.is_empty() => Ok(Next(COMMAND)),
        "" => Ok(first_read(step)),
        COMMAND => {
            let pod = |_: &Step<'_>| {
                let before = spec.before.as_ref().zip(users.first());
                let (before, user) = before.ok_or("the claim's pod has ended before the command")?;
                check_sharing(&claim, user)?;
                command::pod(before, user, claim.name())
            };
            if let Stays(message) = step.run("the command", pod)? {
                return Ok(Stays(message));
            }
            step.status["commandRan"] = true.into();
            Ok(first_read(step))
        }
        SNAPSHOT => take_snapshot(step, &claim, &volume),
        COPY => copy(step, &claim),
        _ => save(step, &spec, &claim, &volume, users.first()),
    }
}

/// Checks that a second pod can mount a claim.
fn check_sharing(claim: &Object, user: &Object) -> Result<(), String> {
    if items(&claim.spec()["accessModes"])
        .iter()
        .any(|mode| mode == "ReadWriteOncePod")
    {
        let name = user.name();
        return Err(format!(
            "the claim is ReadWriteOncePod, and the pod {name} uses it: only a snapshot can be read, without a command"
        ));
    }
    Ok(())
}

/// Returns the VolumeSnapshotClass for the volume of a CSI driver.
fn snapshot_class(step: &Step<'_>, volume: &Object) -> Option<String> {
    let driver = volume.spec()["csi"]["driver"].as_str();
    let driver = driver.filter(|_| !volume.labels().contains_key(STORAGE_NODE))?;
    let classes = step.snapshot.list(&Query::all(SNAPSHOT_CLASSES)).into_iter();
    // With the policy Retain, each backup would leave a snapshot behind.
    let fitting = classes.filter(|class| class.json["driver"] == driver && class.json["deletionPolicy"] == "Delete");
    let is_default =
        |class: &Object| class.annotation("snapshot.storage.kubernetes.io/is-default-class") == Some("true");
    fitting.max_by_key(is_default).map(|class| class.key.name)
}

fn take_snapshot(step: &mut Step<'_>, claim: &Object, volume: &Object) -> Result<Progress, String> {
    let name = step.child(SNAPSHOT);
    let Some(taken) = step.get(SNAPSHOTS, &name) else {
        let spec = json!({"source": {"persistentVolumeClaimName": claim.name()}, "volumeSnapshotClassName": snapshot_class(step, volume)});
        return step.create(
            json!({"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshot", "metadata": {"name": name}, "spec": spec}),
        );
    };
    match taken.status()["error"]["message"].as_str() {
        _ if taken.status()["readyToUse"] == true => Ok(Next(COPY)),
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
    let class = text(&claim.spec()["storageClassName"]);
    let source = json!({"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": step.child(SNAPSHOT)});
    let mut spec = json!({"storageClassName": class, "accessModes": claim.spec()["accessModes"], "dataSource": source,
        "resources": {"requests": {"storage": claim.status()["capacity"]["storage"]}}});
    let class = step.snapshot.get(&Key::new(CLASSES, "", class));
    if class.is_some_and(|class| {
        class.json["provisioner"] == IMAGE_DRIVER && class.json["parameters"]["onDelete"] == "archive"
    }) {
        let attributes = json!({"apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttributesClass",
            "metadata": {"name": NOT_ARCHIVED}, "driverName": IMAGE_DRIVER, "parameters": {"onDelete": "delete"}});
        step.plan.apply(step.snapshot, attributes)?;
        spec["volumeAttributesClassName"] = NOT_ARCHIVED.into();
    }
    step.create(json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}))
}

/// Keeps a class with the policy Retain from leaving a volume behind with each backup. Returns the message of a node that still copies.
fn settle_copy(step: &mut Step<'_>) -> Option<String> {
    let copy = step.get(CLAIMS, &step.child(COPY))?;
    let volume = step
        .snapshot
        .get(&Key::new(steps::VOLUMES, "", &format!("pvc-{}", copy.uid())));
    let volume = volume.or_else(|| step.volume_of(&copy))?;
    if copy.spec()["dataSource"]["name"] == step.child(SNAPSHOT) {
        step.plan
            .patch(&volume, json!({"spec": {"persistentVolumeReclaimPolicy": "Delete"}}));
    }
    let is_copying = volume.labels().contains_key(STORAGE_NODE) && volume.status()["data"].is_null();
    is_copying.then(|| format!("copying the snapshot into the claim {}", copy.name()))
}

fn save(
    step: &mut Step<'_>,
    spec: &Spec,
    claim: &Object,
    volume: &Object,
    user: Option<&Object>,
) -> Result<Progress, String> {
    let is_copy = step.object.status()["fromSnapshot"] == true;
    // The copy of a large volume may take any time, so the time for the Job's start begins after it.
    if let Some(message) = settle_copy(step) {
        step.status["copying"] = true.into();
        return Ok(Stays(message));
    }
    if step.object.status()["copying"] == true {
        step.status["copying"] = Value::Null;
        return Ok(Next(SAVE));
    }
    let pod = |step: &Step<'_>| {
        let mut pod = restic_pod(spec, claim);
        job::mount(
            &mut pod,
            &if is_copy {
                step.child(COPY)
            } else {
                claim.name().to_owned()
            },
            true,
        );
        if let Some(user) = user {
            if !is_copy {
                check_sharing(claim, user)?;
            }
            pod["tolerations"] = user.spec()["tolerations"].clone();
            if !is_copy || volume.labels().contains_key(STORAGE_NODE) {
                pod["nodeName"] = user.spec()["nodeName"].clone();
            }
        }
        Ok(pod)
    };
    let result = match step.run("restic", pod)? {
        Done(result) => result,
        other => return Ok(other),
    };
    let (id, of_retention) = result.split_once('\n').unwrap_or((&result, ""));
    if id == "empty" {
        return Ok(Done("the volume is empty, so nothing was saved".to_owned()));
    }
    if id.is_empty() {
        return Err("restic has named no backup".to_owned());
    }
    step.status["backup"] = id.into();
    if !of_retention.trim().is_empty() {
        return Err(format!(
            "the backup {id} is saved, but older ones were not removed: {}",
            job::last_words(of_retention)
        ));
    }
    let source = if is_copy { "a snapshot" } else { "the volume" };
    let command = match spec.before {
        Some(_) if step.object.status()["commandRan"] != true => ", without the command, since no pod used the claim",
        _ => "",
    };
    Ok(Done(format!("saved as {id} from {source}{command}")))
}

fn restic_pod(spec: &Spec, claim: &Object) -> Value {
    let schedule = format!("{}{}", tags::SCHEDULE, spec.schedule_name);
    let own_tags = format!("{}{},{schedule}", tags::CLAIM, claim.uid());
    let all = tags::of(&claim.json).into_iter().chain([schedule]);
    let arguments = Vec::from_iter(all.map(|tag| format!("--tag={tag}")));
    let source = format!("{}/{}", claim.key.namespace, claim.name());
    let mut pod = spec.repository.pod(&source, include_str!("backup.sh"), &arguments);
    let keep = spec.keep.iter().map(|(unit, count)| format!("--keep-{unit}={count}"));
    if let Some(variables) = pod["containers"][0]["env"].as_array_mut() {
        variables.push(json!({"name": "KEEP", "value": Vec::from_iter(keep).join(" ")}));
        variables.push(json!({"name": "OWN_TAGS", "value": own_tags}));
    }
    pod
}
