//! Keeps volumes with their claims, and keeps workloads from starting without their data.
use crate::{
    any_object::SPEC,
    import::{
        item::{ANNOTATIONS, Fate, Item, Mode},
        plan::{ImportPlan, Section},
    },
};
use sampan_api::views::{
    Container, HostPathVolumeSource, ObjectReference, PersistentVolume, PersistentVolumeClaim,
    PersistentVolumeClaimSpec, PersistentVolumeClaimVolumeSource, PersistentVolumeSpec, StatefulSetSpec, StorageClass,
    Volume,
};
use serde_json::json;
use std::collections::HashMap;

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

pub fn apply(plan: &mut ImportPlan) {
    for at in plan.moving("StorageClass") {
        class(plan, at);
    }
    let users = ClaimUsers::new(plan);
    for at in plan.moving("PersistentVolume") {
        volume(plan, at, &users);
    }
    for at in plan.moving("PersistentVolumeClaim") {
        claim(plan, at, &users);
    }
    for at in plan.select(|item| item.moves() && item.is_workload()) {
        missing_claims(plan, at);
        host_paths(plan, at);
    }
}

fn class(plan: &mut ImportPlan, at: usize) {
    let class = &mut plan.items[at];
    let is_other_default = class.annotation(IS_DEFAULT) == "true" && class.name() != "local";
    let provisioner = StorageClass::new(&class.object).provisioner();
    if provisioner == LOCAL_PATH || provisioner.ends_with("local-path-provisioner") {
        class.set(&[StorageClass::PROVISIONER.name], "local");
        class.remove(&[StorageClass::PARAMETERS.name]);
        class.remove_where(ANNOTATIONS, |key| key == "defaultVolumeType");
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

fn volume(plan: &mut ImportPlan, at: usize, users: &ClaimUsers) {
    let volume = &mut plan.items[at];
    let has_driver = PersistentVolumeSpec::new(volume.spec()).csi().json().is_object();
    if !volume.label(sampan_api::storage::NODE_LABEL).is_empty() && has_driver {
        return plan.fails(
            at,
            "The files of this volume are in the data directory of another Sampan cluster.",
            "Bring them with `sampan volume backup` and `sampan volume restore`.",
        );
    }

    // A released volume keeps the uid, so that no new claim of the old name gets its data.
    let claim_ref = PersistentVolumeSpec::CLAIM_REF.name;
    if PersistentVolume::new(&volume.object).status().phase() != "Released" {
        volume.remove(&[SPEC, claim_ref, ObjectReference::UID.name]);
    }
    volume.remove(&[SPEC, claim_ref, ObjectReference::RESOURCE_VERSION.name]);

    if volume.annotation(PROVISIONED_BY).contains("local-path") {
        volume.remove_where(ANNOTATIONS, |key| key == PROVISIONED_BY);
    }
    volume.set(
        &[SPEC, PersistentVolumeSpec::PERSISTENT_VOLUME_RECLAIM_POLICY.name],
        "Retain",
    );

    let spec = PersistentVolumeSpec::new(volume.spec());
    let paths = [spec.host_path().path(), spec.local().path()];
    let is_in_k3s = paths.iter().any(|path| path.starts_with("/var/lib/rancher/"));

    require_host_path(plan, at, users);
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

/// Keeps a node that lacks the hostPath of a volume from creating it empty.
fn require_host_path(plan: &mut ImportPlan, at: usize, users: &ClaimUsers) {
    let spec = PersistentVolumeSpec::new(plan.items[at].spec());
    let host_path = spec.host_path();
    let creates = host_path.json().is_object() && ["", "DirectoryOrCreate"].contains(&host_path.type_());
    if !creates {
        return;
    }

    if plan.items[at].release().is_some() {
        let users = users.of(plan, spec.claim_ref().namespace(), spec.claim_ref().name());
        let message = "A node that lacks the volume's hostPath would create it empty, and Helm owns that field.";
        plan.hold(at, &users, message, "Make sure that the files are on the node.");
    } else {
        let path = [
            SPEC,
            PersistentVolumeSpec::HOST_PATH.name,
            HostPathVolumeSource::TYPE.name,
        ];
        plan.items[at].set(&path, HostPathVolumeSource::TYPE_DIRECTORY);
        let message = "The volume's hostPath gets the type Directory, so that no pod starts on a node that lacks it.";
        plan.translated(at, message, "");
    }
}

fn claims_of(workload: &Item) -> Vec<String> {
    let volumes = workload.pod().spec().volumes().iter();
    let claims = volumes
        .map(Volume::persistent_volume_claim)
        .filter(|claim| claim.has(PersistentVolumeClaimVolumeSource::CLAIM_NAME));
    let mut names = Vec::from_iter(claims.map(|claim| claim.claim_name().to_owned()));

    let set = StatefulSetSpec::new(workload.spec());
    let first = u64::try_from(set.ordinals().start()).unwrap_or(0);
    let replicas = u64::try_from(set.replicas()).unwrap_or(1).min(10_000);
    for template in set.volume_claim_templates() {
        let prefix = format!("{}-{}", template.metadata().name(), workload.name());
        names.extend((0..replicas).map(|at| format!("{prefix}-{}", first.saturating_add(at))));
    }
    names
}

/// The positions of workloads, by the namespace and name of each claim that they use.
pub struct ClaimUsers(HashMap<(String, String), Vec<usize>>);

impl ClaimUsers {
    pub fn new(plan: &ImportPlan) -> Self {
        let mut users: HashMap<_, Vec<usize>> = HashMap::new();
        for at in plan.select_workloads(|_| true) {
            let workload = &plan.items[at];
            for claim in claims_of(workload) {
                users
                    .entry((workload.namespace().to_owned(), claim))
                    .or_default()
                    .push(at);
            }
        }
        ClaimUsers(users)
    }

    /// Returns the workloads that use a claim, and their controllers.
    pub fn of(&self, plan: &ImportPlan, namespace: &str, claim: &str) -> Vec<usize> {
        let users = self.0.get(&(namespace.to_owned(), claim.to_owned()));
        plan.with_controllers(users.into_iter().flatten().copied())
    }
}

fn claim(plan: &mut ImportPlan, at: usize, users: &ClaimUsers) {
    let claim = &mut plan.items[at];
    claim.remove_where(ANNOTATIONS, |key| {
        key.starts_with("pv.kubernetes.io/")
            || key.ends_with("/storage-provisioner")
            || key == "volume.kubernetes.io/selected-node"
    });

    let claim = PersistentVolumeClaim::new(&plan.items[at].object);
    let name = claim.spec().volume_name();
    let is_new = name.is_empty() && claim.status().phase() == "Pending";
    if is_new || plan.find(&format!("persistentvolume/{name}")).is_some_and(Item::moves) {
        return;
    }

    let mut protected = users.of(plan, claim.metadata().namespace(), claim.metadata().name());
    protected.push(at);
    let message = "No volume moves with this claim, so its workloads would start on an empty one.";
    plan.hold(at, &protected, message, "Export the PersistentVolumes too. Or create the claim with its files, by `sampan volume restore` or `sampan volume import`, and then accept.");
    plan.items[at].remove(&[SPEC, PersistentVolumeClaimSpec::VOLUME_NAME.name]);
}

/// A pod waits for a missing claim, but a StatefulSet creates it.
fn missing_claims(plan: &mut ImportPlan, at: usize) {
    let set = &plan.items[at];
    let is_missing = |name: &String| {
        plan.find(&format!("persistentvolumeclaim/{}/{name}", set.namespace()))
            .is_none()
    };
    if !StatefulSetSpec::new(set.spec()).volume_claim_templates().is_empty() && claims_of(set).iter().any(is_missing) {
        let protected = plan.with_controllers([at]);
        plan.hold(
            at,
            &protected,
            "The source lacks claims of this StatefulSet, which would get empty volumes.",
            "Export the claims and their volumes too.",
        );
    }
}

fn host_paths(plan: &mut ImportPlan, at: usize) {
    let workload = &plan.items[at];
    let is_written = |volume: &Volume<'_>| {
        let mut mounts = workload.containers().flat_map(Container::volume_mounts);
        mounts.any(|mount| mount.name() == volume.name() && !mount.read_only())
    };
    let may_be_data = |volume: &Volume<'_>| {
        let path = std::path::Path::new(volume.host_path().path());
        let creates = ["", "DirectoryOrCreate", "FileOrCreate"].contains(&volume.host_path().type_());
        creates
            && path.parent().is_some()
            && !SYSTEM_PATHS.iter().any(|system| path.starts_with(system))
            && is_written(volume)
    };

    let volumes = workload.pod().spec().volumes().iter().filter(may_be_data);
    let paths = Vec::from_iter(volumes.map(|volume| volume.host_path().path()));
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
