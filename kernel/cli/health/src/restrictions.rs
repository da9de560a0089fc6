//! Finds stored restrictions that cannot work, by the rule with which the servers refuse new ones.
use super::Problem;
use sampan_api::{pod_model::eviction::BUDGETS, views::Pod};
use sampan_kinds::schema;
use sampan_manifests::doc::Doc;

/// The resources that are read only for this rule.
pub const RESOURCES: &[&str] = &[
    "networkpolicies.networking.k8s.io",
    BUDGETS,
    "clusterroles.rbac.authorization.k8s.io",
    "mutatingadmissionpolicies.admissionregistration.k8s.io",
    "mutatingadmissionpolicybindings.admissionregistration.k8s.io",
    "validatingadmissionpolicies.admissionregistration.k8s.io",
    "validatingadmissionpolicybindings.admissionregistration.k8s.io",
];

/// - Problem of any object: An invalid selector weakens a restriction (`InvalidSelector`). It is sought in NetworkPolicies,
///   PodDisruptionBudgets, ClusterRoles, admission webhooks, admission policies and their bindings, workloads and CronJobs except
///   completed Jobs, and pods without a controller that have not succeeded.
pub fn failing_open(doc: &Doc) -> Option<Problem> {
    let matters = match doc.built_in_kind() {
        // A workload reports for its pods, since its template has to change.
        "Pod" => doc.object().controller().is_none() && Pod::new(&doc.value).status().phase() != "Succeeded",
        "Job" => doc.object().condition("Complete").status() != "True",
        "Deployment"
        | "ReplicaSet"
        | "ReplicationController"
        | "StatefulSet"
        | "DaemonSet"
        | "CronJob"
        | "MutatingWebhookConfiguration"
        | "ValidatingWebhookConfiguration" => true,
        _ => RESOURCES.contains(&doc.kind.resource),
    };

    let report = matters.then(|| schema::check(doc.kind, &doc.value))?;
    let cause = report.failing_open.first()?;
    Some(Problem::wrong(
        "InvalidSelector",
        &format!("{}: {}", cause.field, cause.message),
    ))
}
