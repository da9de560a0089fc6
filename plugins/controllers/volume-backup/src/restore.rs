//! The steps of a VolumeRestore. restic fills a volume of its own, and only a complete volume is bound to the claim.
use crate::steps::{self, CLAIMS, Done, JOBS, Next, Progress, Stays, Step, VOLUMES, text};
use backup_model::{
    GROUP,
    job::{self, Repository},
};
use sampan_sdk::{
    Value,
    controller::{Key, Object},
    serde_json::json,
};
use serde::Deserialize;

const RESERVE: &str = "reserve";
const RESTORE: &str = "restore";
const BIND: &str = "bind";

/// The arguments are the id of the backup, and the owner and the mode of the top directory.
const SCRIPT: &str = r#"must_exist
restic --no-lock restore "$1" --target /data --verify $(restic restore --help | grep -o -m1 -e --sparse)
if [ -n "$2" ] && [ "$(id -u)" = 0 ]; then
    chown "${2%:*}" /data
    chmod "${2##*:}" /data
fi
sync -f /data 2>/dev/null || sync
"#;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    claim_name: String,
    /// The metadata and the spec of the claim.
    claim_template: Value,
    /// The uid of a claim with another volume that may be replaced.
    replaces_uid: String,
    repository: Repository,
    source: String,
    backup: String,
    root: String,
    node_name: Option<String>,
}

impl Spec {
    fn claim(&self) -> Value {
        let mut claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim",
            "metadata": self.claim_template["metadata"], "spec": self.claim_template["spec"]});
        claim["metadata"]["name"] = self.claim_name.as_str().into();
        claim
    }
}

pub fn advance(step: &mut Step<'_>) -> Result<Progress, String> {
    let spec: Spec = steps::spec(step.object)?;
    let (claim, restored) = (
        step.get(CLAIMS, &spec.claim_name),
        text(&step.object.status()["volumeName"]),
    );
    if let Some(claim) = &claim
        && !["", restored].contains(&text(&claim.spec()["volumeName"]))
        && claim.uid() != spec.replaces_uid
    {
        return Err(format!(
            "the claim {} has another volume, and stays as it is",
            claim.name()
        ));
    }
    match step.name() {
        "" => Ok(Next(RESERVE)),
        RESERVE => reserve(step, &spec, claim.is_some()),
        RESTORE => restore(step, &spec),
        _ => bind(step, &spec, claim, restored),
    }
}

/// Creates the claim that restic fills. It also takes the final name, or a StatefulSet would create an empty claim meanwhile.
fn reserve(step: &mut Step<'_>, spec: &Spec, has_claim: bool) -> Result<Progress, String> {
    let name = step.child("data");
    if step.get(CLAIMS, &name).is_some() {
        return Ok(Next(RESTORE));
    }
    let mut filled = spec.claim();
    filled["metadata"] = json!({ "name": name });
    let progress = step.create(filled)?;
    if !has_claim {
        let mut claim = spec.claim();
        claim["spec"]["dataSourceRef"] =
            json!({"apiGroup": GROUP, "kind": "VolumeRestore", "name": step.object.name()});
        step.plan.create(CLAIMS, &step.object.key.namespace, claim);
    }
    Ok(progress)
}

fn restore(step: &mut Step<'_>, spec: &Spec) -> Result<Progress, String> {
    let pod = |step: &Step<'_>| {
        let mut pod = spec
            .repository
            .pod(&spec.source, SCRIPT, &[spec.backup.clone(), spec.root.clone()]);
        job::mount(&mut pod, &step.child("data"), false);
        if let Some(node) = &spec.node_name {
            let term = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]});
            pod["affinity"] = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}});
            pod["tolerations"] = json!([{"operator": "Exists", "effect": "NoSchedule"}]);
        }
        pod["securityContext"] = json!({"fsGroup": spec.repository.run_as_group.or(spec.repository.run_as_user)});
        Ok(pod)
    };
    if let Stays(message) = step.run("restic", pod)? {
        return Ok(Stays(message));
    }
    let filled = step
        .get(CLAIMS, &step.child("data"))
        .and_then(|claim| step.volume_of(&claim));
    step.status["volumeName"] = filled.ok_or("the restored volume is gone")?.name().into();
    Ok(Next(BIND))
}

fn bind(step: &mut Step<'_>, spec: &Spec, claim: Option<Object>, restored: &str) -> Result<Progress, String> {
    let volume = step.snapshot.get(&Key::new(VOLUMES, "", restored));
    let volume = volume.ok_or("the restored volume is gone")?;
    // The status is not proof enough: whoever may write it could name the volume of another namespace.
    let holder = &volume.spec()["claimRef"];
    let is_handed_over = holder["name"] == spec.claim_name;
    if holder["namespace"] != step.object.key.namespace || !(is_handed_over || holder["name"] == step.child("data")) {
        return Err(format!("the volume {restored} belongs to another claim"));
    }
    if let Some(old) = claim
        .as_ref()
        .filter(|claim| !["", restored].contains(&text(&claim.spec()["volumeName"])))
    {
        if let Some(pod) = step.users(old.name()).first() {
            // A swap at some later restart of the pod would be a surprise.
            return step.wait(format!(
                "the data is restored, and waits until the pod {} is deleted",
                pod.name()
            ));
        }
        if let Some(kept) = step.volume_of(old) {
            step.plan
                .patch(&kept, json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}}));
            step.status["previousVolumeName"] = kept.name().into();
        }
        if !old.is_deleting() {
            step.plan.delete(old);
        }
    }
    // Without a uid, the volume waits for any claim of this name, also for one that a StatefulSet creates first.
    if !is_handed_over {
        let holder = json!({"name": spec.claim_name, "uid": null, "resourceVersion": null});
        step.plan.patch(&volume, json!({"spec": {"claimRef": holder}}));
    }
    for (resource, role) in [(JOBS, RESTORE), (CLAIMS, "data")] {
        if let Some(done) = step
            .get(resource, &step.child(role))
            .filter(|done| is_handed_over && !done.is_deleting())
        {
            step.plan.delete(&done);
        }
    }
    match claim {
        Some(claim) if claim.phase() == "Bound" && claim.spec()["volumeName"] == restored => {
            return Ok(Done(format!("restored from the backup {}", spec.backup)));
        }
        Some(_) => {}
        None => {
            let mut claim = spec.claim();
            claim["spec"]["volumeName"] = restored.into();
            step.plan.create(CLAIMS, &step.object.key.namespace, claim);
        }
    }
    Ok(Stays(format!(
        "binding the volume {restored} to the claim {}",
        spec.claim_name
    )))
}
