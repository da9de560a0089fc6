//! The order in which objects are copied. Restrictions come before what they protect, and workloads after all that they use.
use crate::import::{
    item::{Item, Mode},
    plan::ImportPlan,
};
use sampan_api::views::{
    APIServiceSpec, CustomResourceDefinitionSpec, ServiceReference, ServiceSpec, ValidatingWebhookConfiguration,
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// Namespaces, kinds, classes and the cluster's settings.
    Foundations,
    /// The Secrets with tokens need these.
    Accounts,
    /// What keeps the held objects closed. It is released only after the NetworkPolicies that take its place.
    Guards,
    /// A volume comes before its claim, which would otherwise get a new one.
    Volumes,
    /// A Service with a fixed address or port comes before any that gets a free one.
    FixedServices,
    Others,
    Custom,
    /// Of two routes for one path the older wins, so they are created one by one, in their old order.
    Routes,
    /// The objects of the stages before have passed these policies once, and may predate them.
    Policies,
    WebhookReplicaSets,
    /// The workloads that serve webhooks or extend the API.
    WebhookPods,
    Webhooks,
    /// A Deployment must find the ReplicaSets that move with it.
    ReplicaSets,
    Workloads,
}

/// Returns the namespaces and names of the Services that the API server calls for an object.
pub fn services_of(item: &Item) -> BTreeSet<(String, String)> {
    let webhooks = ValidatingWebhookConfiguration::new(&item.object).webhooks().iter();
    let webhooks = webhooks.map(|webhook| webhook.client_config().service().json());
    let other = match item.kind() {
        "APIService" => Some(APIServiceSpec::new(item.spec()).service().json()),
        "CustomResourceDefinition" => {
            let webhook = CustomResourceDefinitionSpec::new(item.spec()).conversion().webhook();
            Some(webhook.client_config().service().json())
        }
        _ => None,
    };

    // The references of all these kinds have the same fields.
    let services = webhooks.chain(other).filter(|service| service.is_object());
    services
        .map(ServiceReference::new)
        .map(|service| (service.namespace().to_owned(), service.name().to_owned()))
        .collect()
}

fn stage(item: &Item) -> Stage {
    match item.kind() {
        "Namespace"
        | "CustomResourceDefinition"
        | "ServiceCIDR"
        | "Plugin"
        | "Node"
        | "PriorityClass"
        | "RuntimeClass"
        | "StorageClass"
        | "CSIDriver"
        | "VolumeAttributesClass"
        | "IngressClass" => Stage::Foundations,
        "ServiceAccount" | "NetworkPolicy" | "Role" | "ClusterRole" => Stage::Accounts,
        "PersistentVolume" => Stage::Volumes,
        "Service" if !ServiceSpec::new(item.spec()).cluster_ip().is_empty() => Stage::FixedServices,
        "Ingress" => Stage::Routes,
        "" if item.group() == "gateway.networking.k8s.io" && item.any_kind().ends_with("Route") => Stage::Routes,
        "" => Stage::Custom,
        // These stand for the settings of an ingress controller, which no route may be served without.
        kind if kind.contains("AdmissionPolicy") && item.is_added => Stage::Foundations,
        "ResourceQuota" | "LimitRange" => Stage::Policies,
        kind if kind.contains("AdmissionPolicy") => Stage::Policies,
        "ValidatingWebhookConfiguration" | "MutatingWebhookConfiguration" | "APIService" => Stage::Webhooks,
        _ if item.is_workload() => Stage::Workloads,
        _ => Stage::Others,
    }
}

/// Returns the positions of the items that move, by stage.
pub fn of(plan: &ImportPlan) -> BTreeMap<Stage, Vec<usize>> {
    let called = plan.items.iter().filter(|item| item.moves()).flat_map(services_of);
    let mut early = BTreeSet::new();
    for (namespace, name) in BTreeSet::from_iter(called) {
        let service = plan.find(&format!("service/{namespace}/{name}"));
        early.extend(
            service
                .map(|service| plan.workloads(|workload| service.selects(workload)))
                .unwrap_or_default(),
        );
    }

    let mut stages = BTreeMap::from([(Stage::Guards, Vec::new())]);
    for at in plan.select(Item::moves) {
        let is_ahead = plan.items[at].mode == Mode::BeforeOwner;
        let stage = match stage(&plan.items[at]) {
            Stage::Workloads if early.contains(&at) && is_ahead => Stage::WebhookReplicaSets,
            Stage::Workloads if early.contains(&at) => Stage::WebhookPods,
            Stage::Workloads if is_ahead => Stage::ReplicaSets,
            stage => stage,
        };
        stages.entry(stage).or_default().push(at);
    }

    if let Some(routes) = stages.get_mut(&Stage::Routes) {
        routes.sort_by_key(|at| plan.items[*at].metadata().creation_timestamp().unwrap_or_default());
    }
    stages
}
