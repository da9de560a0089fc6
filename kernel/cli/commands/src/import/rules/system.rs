//! Leaves out the objects that Kubernetes makes for itself. Sampan has its own.
use crate::import::{
    item::{Fate, Item, Mode},
    plan::{ImportPlan, Section},
};
use sampan_api::views::{APIServiceSpec, Role, RoleBinding, Secret, ServiceSpec, Subject};
use std::collections::HashSet;

const KUBERNETES: &str = "Kubernetes";

/// These describe running machines and processes, or past events.
const RECORDS: [&str; 11] = [
    "Event",
    "Lease",
    "ComponentStatus",
    "ControllerRevision",
    "CSINode",
    "CSIStorageCapacity",
    "VolumeAttachment",
    "CertificateSigningRequest",
    "IPAddress",
    "ResourceSlice",
    "LeaseCandidate",
];

const SYSTEM_MAPS: [&str; 5] = [
    "extension-apiserver-authentication",
    "kube-apiserver-legacy-service-account-token-tracking",
    "kubeadm-config",
    "kubelet-config",
    "cluster-info",
];

/// The beginnings of the names of the static pods that Kubernetes itself consists of.
const STATIC_PODS: [&str; 6] = [
    "etcd-",
    "kube-apiserver-",
    "kube-controller-manager-",
    "kube-scheduler-",
    "kube-proxy-",
    "cloud-controller-manager-",
];

fn is_static(item: &Item) -> bool {
    item.kind() == "Pod" && !item.annotation("kubernetes.io/config.mirror").is_empty()
}

fn is_default_rbac(item: &Item) -> bool {
    item.label("kubernetes.io/bootstrapping") == "rbac-defaults" || item.name().starts_with("kubeadm:")
}

/// Returns whether a subject of one of Kubernetes' bindings is from a user.
fn is_added(subject: &Subject<'_>) -> bool {
    let is_own = ["system:", "kubeadm:", "kube-apiserver"]
        .iter()
        .any(|prefix| subject.name().starts_with(prefix));
    !is_own && subject.namespace() != "kube-system"
}

fn is_own(item: &Item, accounts: &HashSet<String>) -> bool {
    let name = item.name();
    let is_system = ["kube-system", "kube-public"].contains(&item.namespace());
    match item.kind() {
        "ServiceCIDR" => name == "kubernetes",
        "APIService" => !APIServiceSpec::new(item.spec()).service().is_set(),
        "FlowSchema" | "PriorityLevelConfiguration" => item.annotation("apf.kubernetes.io/autoupdate-spec") == "true",
        "PriorityClass" => name.starts_with("system-"),
        "Role" | "ClusterRole" | "RoleBinding" | "ClusterRoleBinding" => is_default_rbac(item),
        "ServiceAccount" => is_system && accounts.contains(name),
        "ConfigMap" => name == "kube-root-ca.crt" || (is_system && SYSTEM_MAPS.contains(&name)),
        "Secret" => {
            Secret::new(&item.object).type_() == "bootstrap.kubernetes.io/token"
                || (is_system && (name == "k3s-serving" || name.ends_with(".node-password.k3s")))
        }
        "Service" | "Endpoints" | "EndpointSlice" => name == "kubernetes" && item.namespace() == "default",
        "Pod" => is_static(item) && is_system && STATIC_PODS.iter().any(|start| name.starts_with(start)),
        _ => item.group() == "sampan.dev" || item.group() == "metrics.k8s.io",
    }
}

fn is_derived(item: &Item, plan: &ImportPlan) -> bool {
    match item.kind() {
        "EndpointSlice" => item
            .label("endpointslice.kubernetes.io/managed-by")
            .ends_with("-controller.k8s.io"),
        "Endpoints" => {
            let service = plan.find(&format!("service/{}/{}", item.namespace(), item.name()));
            service.is_some_and(|service| ServiceSpec::new(service.spec()).selector().json().is_object())
        }
        _ => RECORDS.contains(&item.any_kind()) && (!item.is_custom() || item.group().ends_with(".k8s.io")),
    }
}

pub fn leave_out(plan: &mut ImportPlan) {
    let bindings = plan.items.iter().filter(|item| is_default_rbac(item));
    let subjects = bindings.flat_map(|binding| RoleBinding::new(&binding.object).subjects());
    let accounts = subjects.filter(|subject| subject.kind() == "ServiceAccount");
    let accounts = accounts.map(|account| account.name().to_owned()).collect();

    for at in 0..plan.items.len() {
        let item = &plan.items[at];
        if is_default_rbac(item) && item.annotation("rbac.authorization.kubernetes.io/autoupdate") == "false" {
            let field = if item.kind().ends_with("Binding") {
                RoleBinding::SUBJECTS.name
            } else {
                Role::RULES.name
            };
            let own = item.object[field].as_array().cloned().unwrap_or_default();
            plan.items[at].set(&[field], own);
            plan.items[at].mode = Mode::Patch;
            plan.translated(
                at,
                "Sampan's role or binding of this name gets the changes that were made to Kubernetes' own.",
                "",
            );
        } else if is_own(item, &accounts) {
            let subjects = RoleBinding::new(&item.object).subjects();
            let added = Vec::from_iter(subjects.iter().filter(is_added).map(Subject::name));
            if !added.is_empty() {
                let message = format!("Sampan's binding of this name lacks {}.", added.join(", "));
                plan.note(Section::Attention, at, &message, "Create a binding of your own.");
            }
            plan.items[at].fate = Fate::Replaced(KUBERNETES);
            plan.note(
                Section::Replaced,
                at,
                "Kubernetes' own roles, accounts, classes and records: Sampan has its own.",
                "",
            );
        } else if is_static(item) {
            let message = "A static pod comes from a file on its node, which the import does not read.";
            plan.fails(at, message, "Write a Deployment or a DaemonSet for it.");
        } else if is_derived(item, plan) {
            plan.items[at].fate = Fate::Derived;
        } else if item.group() == "snapshot.storage.k8s.io" && item.any_kind() != "VolumeSnapshotClass" {
            let message = "Snapshots of volumes are not copied: the copy would take a new snapshot. Their data stays where it is.";
            plan.fails(
                at,
                message,
                "Restore the snapshots that you need into claims before the move.",
            );
        }
    }
}
