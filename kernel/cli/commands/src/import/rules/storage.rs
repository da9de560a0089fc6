//! Keeps volumes with their claims, and keeps workloads from starting without their data.
use crate::import::{
    item::{Fate, Item, Mode},
    plan::{Plan, Section},
};
use sampan_manifests::doc::{list, text};
use serde_json::{Value, json};

const LOCAL_PATH: &str = "rancher.io/local-path";
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
const IS_DEFAULT: &str = "storageclass.kubernetes.io/is-default-class";

/// What is below these belongs to the machine, and is no application's data.
const SYSTEM_PATHS: [&str; 13] = [
    "/dev",
    "/proc",
    "/sys",
    "/run",
    "/var/run",
    "/var/log",
    "/etc",
    "/lib",
    "/usr",
    "/boot",
    "/tmp",
    "/var/lib/kubelet",
    "/opt/cni",
];

pub fn apply(plan: &mut Plan) {
    for at in plan.moving("StorageClass") {
        class(plan, at);
    }
    for at in plan.moving("PersistentVolume") {
        volume(plan, at);
    }
    for at in plan.moving("PersistentVolumeClaim") {
        claim(plan, at);
    }
    for at in plan.select(|item| item.moves() && item.is_workload()) {
        missing_claims(plan, at);
        host_paths(plan, at);
    }
}

fn class(plan: &mut Plan, at: usize) {
    let class = &mut plan.items[at];
    let is_other_default = class.annotation(IS_DEFAULT) == "true" && class.name() != "local";
    if class.text("/provisioner") == LOCAL_PATH || class.text("/provisioner").ends_with("local-path-provisioner") {
        class.set("/provisioner", "local");
        class.remove("", |field| field == "parameters");
        class.remove("/metadata/annotations", |key| key == "defaultVolumeType");
        plan.translated(
            at,
            "The class gets the provisioner `local`. Its new volumes are directories in the node's data directory.",
            "",
        );
    }
    if is_other_default && plan.find("storageclass/local").is_none() {
        let own = json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "local", "annotations": {IS_DEFAULT: "false"}}});
        let own = plan.add(own, Mode::Patch);
        plan.translated(
            own,
            "Sampan's class `local` stops being the default, since the source has its own.",
            "",
        );
    }
}

fn volume(plan: &mut Plan, at: usize) {
    let volume = &mut plan.items[at];
    if !volume.label(sampan_api::storage::NODE_LABEL).is_empty() && volume.at("/spec/csi").is_object() {
        return plan.fails(
            at,
            "The files of this volume are in the data directory of another Sampan cluster.",
            "Bring them with `sampan volume backup` and `sampan volume restore`.",
        );
    }
    // A released volume keeps the uid, so that no new claim of the old name gets its data.
    if volume.text("/status/phase") != "Released" {
        volume.remove("/spec/claimRef", |field| field == "uid");
    }
    volume.remove("/spec/claimRef", |field| field == "resourceVersion");
    if volume.annotation(PROVISIONED_BY).contains("local-path") {
        volume.remove("/metadata/annotations", |key| key == PROVISIONED_BY);
    }
    volume.set("/spec/persistentVolumeReclaimPolicy", "Retain");
    let creates = volume.at("/spec/hostPath").is_object()
        && ["", "DirectoryOrCreate"].contains(&volume.text("/spec/hostPath/type"));
    let is_in_k3s = ["/spec/hostPath/path", "/spec/local/path"]
        .iter()
        .any(|path| volume.text(path).starts_with("/var/lib/rancher/"));
    if creates && volume.release().is_some() {
        let users = users_of(
            plan,
            plan.items[at].text("/spec/claimRef/namespace"),
            plan.items[at].text("/spec/claimRef/name"),
        );
        plan.hold(
            at,
            &users,
            "A node that lacks the volume's hostPath would create it empty, and Helm owns that field.",
            "Make sure that the files are on the node.",
        );
    } else if creates {
        volume.set("/spec/hostPath/type", "Directory");
        plan.translated(
            at,
            "The volume's hostPath gets the type Directory, so that no pod starts on a node that lacks it.",
            "",
        );
    }
    plan.translated(
        at,
        "The volume gets the reclaim policy Retain, and stays bound to its claim. Its files are not copied.",
        "",
    );
    if is_in_k3s {
        plan.note(
            Section::Attention,
            at,
            "The volume's files are in k3s' directory, which k3s-uninstall.sh deletes.",
            "Stop k3s with k3s-killall.sh, and do not uninstall it while these volumes are in use.",
        );
    }
}

fn claims_of(workload: &Item) -> Vec<String> {
    let volumes = list(workload.pod(), "/spec/volumes").iter();
    let mut names = Vec::from_iter(
        volumes.filter_map(|volume| Some(volume["persistentVolumeClaim"]["claimName"].as_str()?.to_owned())),
    );
    let first = workload.at("/spec/ordinals/start").as_u64().unwrap_or(0);
    let replicas = workload.at("/spec/replicas").as_u64().unwrap_or(1).min(10_000);
    for template in workload.list("/spec/volumeClaimTemplates") {
        names.extend((0..replicas).map(|at| {
            format!(
                "{}-{}-{}",
                text(template, "/metadata/name"),
                workload.name(),
                first.saturating_add(at)
            )
        }));
    }
    names
}

/// Returns the workloads that use a claim.
pub fn users_of(plan: &Plan, namespace: &str, claim: &str) -> Vec<usize> {
    plan.workloads(|workload| workload.namespace() == namespace && claims_of(workload).iter().any(|name| name == claim))
}

fn claim(plan: &mut Plan, at: usize) {
    let claim = &mut plan.items[at];
    claim.remove("/metadata/annotations", |key| {
        key.starts_with("pv.kubernetes.io/")
            || key.ends_with("/storage-provisioner")
            || key == "volume.kubernetes.io/selected-node"
    });
    let claim = &plan.items[at];
    let name = claim.text("/spec/volumeName");
    let is_new = name.is_empty() && claim.text("/status/phase") == "Pending";
    if is_new || plan.find(&format!("persistentvolume/{name}")).is_some_and(Item::moves) {
        return;
    }
    let mut protected = users_of(plan, claim.namespace(), claim.name());
    protected.push(at);
    let message = "No volume moves with this claim, so its workloads would start on an empty one.";
    plan.hold(at, &protected, message, "Export the PersistentVolumes too. Or create the claim with its files, by `sampan volume restore` or `sampan volume import`, and then accept.");
    plan.items[at].remove("/spec", |field| field == "volumeName");
}

/// A pod waits for a missing claim, but a StatefulSet creates it.
fn missing_claims(plan: &mut Plan, at: usize) {
    let set = &plan.items[at];
    let is_missing = |name: &String| {
        plan.find(&format!("persistentvolumeclaim/{}/{name}", set.namespace()))
            .is_none()
    };
    if !set.list("/spec/volumeClaimTemplates").is_empty() && claims_of(set).iter().any(is_missing) {
        let protected = plan.with_controllers([at]);
        plan.hold(
            at,
            &protected,
            "The source lacks claims of this StatefulSet, which would get empty volumes.",
            "Export the claims and their volumes too.",
        );
    }
}

fn host_paths(plan: &mut Plan, at: usize) {
    let workload = &plan.items[at];
    let is_written = |volume: &Value| {
        let mut mounts = workload
            .containers()
            .flat_map(|container| list(container, "/volumeMounts"));
        mounts.any(|mount| mount["name"] == volume["name"] && mount["readOnly"] != true)
    };
    let may_be_data = |volume: &&Value| {
        let path = std::path::Path::new(text(volume, "/hostPath/path"));
        let creates = ["", "DirectoryOrCreate", "FileOrCreate"].contains(&text(volume, "/hostPath/type"));
        creates
            && path.parent().is_some()
            && !SYSTEM_PATHS.iter().any(|system| path.starts_with(system))
            && is_written(volume)
    };
    let paths = Vec::from_iter(
        list(workload.pod(), "/spec/volumes")
            .iter()
            .filter(may_be_data)
            .map(|volume| text(volume, "/hostPath/path")),
    );
    if !paths.is_empty() && workload.fate != Fate::Derived {
        let message = format!(
            "The workload writes to {} of its node, and would start empty on a node that lacks the files.",
            paths.join(" and ")
        );
        let protected = plan.with_controllers([at]);
        plan.hold(
            at,
            &protected,
            &message,
            "Make sure that the files are on each node where it can run.",
        );
    }
}
