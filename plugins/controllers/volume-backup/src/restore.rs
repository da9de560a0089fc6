//! The steps of a VolumeRestore. restic fills a volume of its own, and only a complete volume is bound to the claim.
use crate::{
    jobs::JOBS,
    placement,
    settings::{self, Settings},
    steps::{self, CLAIMS, Done, Next, Progress, Stays, Step, VOLUMES, has_ended, users, volume_name, volume_of},
};
use backup_model::{
    GROUP, NAMESPACE, PERMITS, REPOSITORIES, RESTORES,
    job::{self, Repository},
    memory::{Memory, TaskKind},
    permit, permit_name, repository_name,
    views::VolumeRestoreStatus,
};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Plan, Query, Snapshot},
    items,
    serde_json::json,
    views::{
        ObjectMeta, PersistentVolumeClaim, PersistentVolumeClaimSpec, PersistentVolumeClaimTemplate,
        PersistentVolumeSpec, PodSpec,
    },
};
use serde::Deserialize;

const RESERVE: &str = "reserve";
const RESTORE: &str = "restore";
const BIND: &str = "bind";

/// The annotation of a restored claim with the id of its backup, and the field manager of that.
const RESTORED_FROM: &str = "backup.sampan.dev/restored-from";
const MANAGER: &str = "plugin/volume-backup";

/// The role of the claim that restic fills.
const DATA: &str = "data";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    claim_name: String,
    /// The metadata and the spec of the claim.
    claim_template: Value,
    /// The uid of a claim with another volume that may be replaced.
    replaces_uid: String,
    repository: Repository,
    /// A ClusterBackupSchedule, whose repository counts in place of the one above.
    cluster_schedule: Option<String>,
    /// An administrator has put the repository's Secret into the namespace of backups, and creates the permit.
    has_permit: bool,
    source: String,
    backup: String,
    root: String,
    node_name: Option<String>,
}

impl Spec {
    fn claim(&self) -> Value {
        let template = PersistentVolumeClaimTemplate::new(&self.claim_template);
        let mut claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim",
            "metadata": template.metadata().json(), "spec": template.spec().json()});
        let metadata = &mut claim[PersistentVolumeClaim::METADATA];
        metadata[ObjectMeta::NAME] = self.claim_name.as_str().into();
        metadata[ObjectMeta::ANNOTATIONS][RESTORED_FROM] = self.backup.as_str().into();

        // A claim keeps its managers only beside one of a plugin. Without any, the next server-side apply would give all its
        // fields to a manager that is in conflict with Helm.
        let own = json!({"manager": MANAGER, "operation": "Apply", "apiVersion": "v1", "fieldsType": "FieldsV1",
            "fieldsV1": {"f:metadata": {"f:annotations": {format!("f:{RESTORED_FROM}"): {}}}}});
        let earlier = items(ObjectMeta::new(metadata).managed_fields())
            .iter()
            .filter(|entry| entry["manager"] != MANAGER);
        metadata[ObjectMeta::MANAGED_FIELDS] = earlier.cloned().chain([own]).collect();
        claim
    }
}

pub fn reconcile(restore: Option<&Object>, snapshot: &dyn Snapshot, now_ms: u64) -> Plan {
    if let Some(restore) = restore.filter(|restore| !restore.is_deleting() && !has_ended(restore)) {
        return Step::reconcile(restore, snapshot, now_ms, advance);
    }

    // An owner must be in the namespace of its objects, so the garbage collector cannot delete the permits.
    let mut plan = Plan::default();
    for permit in snapshot.list(&Query::in_namespace("configmaps", NAMESPACE)) {
        let Some((namespace, name)) = permit.annotation(PERMITS).and_then(|restore| restore.split_once('/')) else {
            continue;
        };
        let restore = snapshot.get(&Key::new(RESTORES, namespace, name));
        if !restore.is_some_and(|restore| permit_name(restore.uid()) == permit.name() && !has_ended(&restore)) {
            plan.delete(&permit);
        }
    }
    plan
}

fn advance(step: &mut Step<'_>) -> Result<Progress, String> {
    let mut spec: Spec = steps::spec(step.object)?;
    let claim = step.get(CLAIMS, &spec.claim_name);
    let restored = VolumeRestoreStatus::new(step.object.status()).volume_name();
    if let Some(claim) = &claim
        && !["", restored].contains(&volume_name(claim))
        && claim.uid() != spec.replaces_uid
    {
        return Err(format!(
            "the claim {} has another volume, and stays as it is",
            claim.name()
        ));
    }
    if let Some(old) = claim
        .as_ref()
        .filter(|claim| claim.uid() == spec.replaces_uid && !claim.is_deleting())
    {
        check_unused(old, step.snapshot)?;
    }
    if step.name().is_empty() {
        return Ok(Next(RESERVE));
    }

    let Some(owner) = owner(step, &mut spec)? else {
        return step.wait(format!("waiting for its permit in the namespace {NAMESPACE}"));
    };
    match step.name() {
        RESERVE => reserve(step, &spec, &owner, claim.is_some()),
        RESTORE => restore(step, &spec, &owner, claim.as_ref()),
        _ => bind(step, &spec, &owner, claim, restored),
    }
}

/// Checks that no pod has started on the volume that is to be replaced. The swap would take away what that pod has written.
fn check_unused(claim: &Object, snapshot: &dyn Snapshot) -> Result<(), String> {
    let has_node = |pod: &&Object| {
        snapshot
            .get(&Key::new("nodes", "", PodSpec::new(pod.spec()).node_name()))
            .is_some()
    };
    match users(claim, snapshot)
        .iter()
        .filter(has_node)
        .find(|pod| !pod.is_deleting())
    {
        Some(pod) => Err(format!(
            "the pod {} has started on the old volume, which stays: stop its workload",
            pod.name()
        )),
        None => Ok(()),
    }
}

/// Returns the owner of the restore's Job and claim, which are in its namespace. Sets the repository of a ClusterBackupSchedule.
fn owner(step: &mut Step<'_>, spec: &mut Spec) -> Result<Option<Object>, String> {
    let restore = step.object;
    if spec.cluster_schedule.is_none() && !spec.has_permit {
        return Ok(Some(restore.clone()));
    }
    let found = step
        .snapshot
        .get(&Key::new("configmaps", NAMESPACE, &permit_name(restore.uid())));

    if let Some(name) = &spec.cluster_schedule {
        let namespace = &restore.key.namespace;
        let source = spec
            .source
            .split_once('/')
            .filter(|(of, claim)| of == namespace && settings::is_name(claim));
        source.ok_or("a schedule opens only the backups of the restore's own namespace")?;
        spec.repository = Settings::of_cluster(name, namespace, step.snapshot)?.repository;
        if found.is_none() {
            step.plan.create(
                "configmaps",
                NAMESPACE,
                permit(namespace, restore.name(), restore.uid()),
            );
        }
    }
    Ok(found)
}

fn filled_key(step: &Step<'_>, owner: &Object) -> Key {
    Key::new(CLAIMS, &owner.key.namespace, &step.child(DATA))
}

/// Creates the claim that restic fills. It also takes the final name, or a StatefulSet would create an empty claim meanwhile.
fn reserve(step: &mut Step<'_>, spec: &Spec, owner: &Object, has_claim: bool) -> Result<Progress, String> {
    let key = filled_key(step, owner);
    if step.snapshot.get(&key).is_some() {
        return Ok(if is_being_pruned(spec, step.snapshot) {
            Stays("waiting for the cleanup of the repository".to_owned())
        } else {
            Next(RESTORE)
        });
    }

    // Other fields could name the volumes of other restores.
    let wanted = PersistentVolumeClaimTemplate::new(&spec.claim_template).spec();
    let filled = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": key.name},
        "spec": {"accessModes": wanted.access_modes().json(), "storageClassName": wanted.storage_class_name(),
            "resources": wanted.resources().json()}});
    let progress = step.create(owner, filled)?;
    if !has_claim {
        let mut claim = spec.claim();
        claim[PersistentVolumeClaim::SPEC][PersistentVolumeClaimSpec::DATA_SOURCE_REF] =
            json!({"apiGroup": GROUP, "kind": "VolumeRestore", "name": step.object.name()});
        step.plan.create(CLAIMS, &step.object.key.namespace, claim);
    }
    Ok(progress)
}

fn is_being_pruned(spec: &Spec, snapshot: &dyn Snapshot) -> bool {
    let (namespace, claim) = spec.source.split_once('/').unwrap_or_default();
    let repository = snapshot.get(&Key::new(
        REPOSITORIES,
        namespace,
        &repository_name(&spec.repository.url, claim),
    ));
    let task = repository.and_then(|repository| Memory::of(&repository.json).ok()?.task);
    task.is_some_and(|task| task.kind == TaskKind::Prune)
}

fn restore(step: &mut Step<'_>, spec: &Spec, owner: &Object, claim: Option<&Object>) -> Result<Progress, String> {
    let key = filled_key(step, owner);
    let pod = |step: &Step<'_>| {
        let mut pod = spec.repository.pod(
            &spec.source,
            include_str!("restore.sh"),
            &[spec.backup.clone(), spec.root.clone()],
        );
        job::mount(&mut pod, &key.name, false);
        pod[PodSpec::SECURITY_CONTEXT] =
            json!({"fsGroup": spec.repository.run_as_group.or(spec.repository.run_as_user)});
        let target = Key::new(CLAIMS, &step.object.key.namespace, &spec.claim_name);
        placement::constrain(&mut pod, spec.node_name.as_deref(), &target, claim, step.snapshot);
        Ok(pod)
    };
    match step.run("restic", owner, pod)? {
        Done(owners) => step.status["changedOwners"] = owners.trim().into(),
        waiting => return Ok(waiting),
    }

    let filled = step
        .snapshot
        .get(&key)
        .and_then(|claim| volume_of(&claim, step.snapshot));
    step.status["volumeName"] = filled.ok_or("the restored volume is gone")?.name().into();
    Ok(Next(BIND))
}

fn bind(
    step: &mut Step<'_>,
    spec: &Spec,
    owner: &Object,
    claim: Option<Object>,
    restored: &str,
) -> Result<Progress, String> {
    let volume = step.snapshot.get(&Key::new(VOLUMES, "", restored));
    let volume = volume.ok_or("the restored volume is gone")?;
    let namespace = &step.object.key.namespace;
    let filled = filled_key(step, owner);

    // The status is not proof enough: whoever may write it could name the volume of another namespace.
    let holder = PersistentVolumeSpec::new(volume.spec()).claim_ref();
    let is_held_by = |namespace: &str, name: &str| holder.namespace() == namespace && holder.name() == name;
    let is_handed_over = is_held_by(namespace, &spec.claim_name);
    if !is_handed_over && !is_held_by(&filled.namespace, &filled.name) {
        return Err(format!("the volume {restored} belongs to another claim"));
    }

    if let Some(old) = claim
        .as_ref()
        .filter(|claim| !["", restored].contains(&volume_name(claim)))
    {
        if let Some(pod) = users(old, step.snapshot).first() {
            return step.wait(format!(
                "the data is restored, and waits until the pod {} is deleted",
                pod.name()
            ));
        }
        retire(step, old);
    }
    // Without a uid, the volume waits for any claim of this name, also for one that a StatefulSet creates first.
    if !is_handed_over {
        let holder = json!({"namespace": namespace, "name": spec.claim_name, "uid": null, "resourceVersion": null});
        step.plan.patch(&volume, json!({"spec": {"claimRef": holder}}));
    } else {
        clean_up(step, filled);
    }

    match claim {
        Some(claim) if claim.phase() == "Bound" && volume_name(&claim) == restored => {
            return Ok(Done(format!("restored from the backup {}", spec.backup)));
        }
        Some(_) => {}
        None => {
            let mut claim = spec.claim();
            claim[PersistentVolumeClaim::SPEC][PersistentVolumeClaimSpec::VOLUME_NAME] = restored.into();
            step.plan.create(CLAIMS, &step.object.key.namespace, claim);
        }
    }
    Ok(Stays(format!(
        "binding the volume {restored} to the claim {}",
        spec.claim_name
    )))
}

/// Deletes the claim that is replaced, and keeps its volume.
fn retire(step: &mut Step<'_>, old: &Object) {
    if let Some(kept) = volume_of(old, step.snapshot) {
        step.plan
            .patch(&kept, json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}}));
        step.status["previousVolumeName"] = kept.name().into();
    }
    if !old.is_deleting() {
        step.plan.delete(old);
    }
}

/// Deletes restic's Job, and the claim that it has filled.
fn clean_up(step: &mut Step<'_>, filled: Key) {
    for key in [Key::new(JOBS, &filled.namespace, &step.child(RESTORE)), filled] {
        if let Some(done) = step.snapshot.get(&key).filter(|done| !done.is_deleting()) {
            step.plan.delete(&done);
        }
    }
}
