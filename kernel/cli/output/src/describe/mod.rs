//! Descriptions of objects for `describe`, in kubectl's layout, with the events at the end.
mod access;
mod autoscaling;
mod certificate;
mod configuration;
mod endpoints;
mod environment;
mod events;
mod generic;
mod limits;
mod network;
mod network_policy;
mod node;
mod page;
mod plugin;
mod pod;
mod scheduling;
mod storage;
mod template;
mod volumes;
mod workload;

pub use access::{RULE_HEADERS, bracketed, rule_rows};

use page::Page;
use sampan_api::{rpc::PluginFigures, views::ReplicaSet};
use sampan_manifests::doc::Doc;
use sampan_printers::Moment;

/// Related objects that a description includes.
#[derive(Default)]
pub struct Related {
    /// `None` if events are not requested.
    pub events: Option<Vec<Doc>>,
    /// The pods of a replica set, a job, a deployment or a node.
    pub pods: Vec<Doc>,
    /// The replica sets of a deployment.
    pub sets: Vec<Doc>,
    /// The Services of an Ingress' namespace.
    pub services: Vec<Doc>,
    /// The EndpointSlices of a Service, or of the Ingress' Services.
    pub slices: Vec<Doc>,
    /// The ResourceQuotas and LimitRanges of a namespace.
    pub limits: Vec<Doc>,
    /// The ResourceSlices of a node.
    pub resource_slices: Vec<Doc>,
    /// The Secrets that a ServiceAccount names, and its tokens.
    pub secrets: Vec<Doc>,
    /// The Lease of a node.
    pub lease: Option<Doc>,
    /// The resources that the user may not read.
    pub forbidden: Vec<&'static str>,
    pub figures: Option<PluginFigures>,
}

/// Formats the description of an object.
pub fn describe(doc: &Doc, related: &Related, now: Moment) -> String {
    let mut page = Page::default();
    match doc.built_in_kind() {
        "Pod" => pod::describe(doc, now, &mut page),
        "Deployment" => workload::deployment(doc, related, &mut page),
        "ReplicaSet" | "ReplicationController" => workload::replica_set(doc, related, &mut page),
        "StatefulSet" => workload::stateful_set(doc, related, &mut page),
        "DaemonSet" => workload::daemon_set(doc, related, &mut page),
        "CronJob" => workload::cron_job(doc, &mut page),
        "LimitRange" => limits::limit_range(0, doc, &mut page),
        "ResourceQuota" => limits::quota(0, doc, &mut page),
        "Job" => workload::job(doc, related, &mut page),
        "Node" => node::describe(doc, related, now, &mut page),
        "Service" => network::service(doc, related, &mut page),
        "Ingress" => network::ingress(doc, related, &mut page),
        "IngressClass" => network::ingress_class(doc, &mut page),
        "ServiceCIDR" => network::service_cidr(doc, &mut page),
        "IPAddress" => network::ip_address(doc, &mut page),
        "NetworkPolicy" => network_policy::describe(doc, &mut page),
        "ConfigMap" => configuration::config_map(doc, &mut page),
        "Secret" => configuration::secret(doc, &mut page),
        "Namespace" => configuration::namespace(doc, related, &mut page),
        "ServiceAccount" => access::account(doc, related, &mut page),
        "CertificateSigningRequest" => certificate::describe(doc, &mut page),
        "Endpoints" => endpoints::endpoints(doc, &mut page),
        "EndpointSlice" => endpoints::slice(doc, &mut page),
        "Role" | "ClusterRole" => access::role(doc, &mut page),
        "RoleBinding" | "ClusterRoleBinding" => access::binding(doc, &mut page),
        "PriorityClass" => scheduling::priority_class(doc, &mut page),
        "HorizontalPodAutoscaler" => autoscaling::describe(doc, &mut page),
        "PodDisruptionBudget" => scheduling::disruption_budget(doc, &mut page),
        "PersistentVolume" => storage::volume(doc, now, &mut page),
        "PersistentVolumeClaim" => storage::claim(doc, related, now, &mut page),
        "StorageClass" => storage::class(doc, &mut page),
        "VolumeAttributesClass" => storage::attributes_class(doc, &mut page),
        "CSINode" => storage::csi_node(doc, &mut page),
        "Plugin" => plugin::describe(doc, related, &mut page),
        _ => generic::describe(doc, &mut page),
    }

    page.field_if(0, "Not authorized to read", &related.forbidden.join(", "));
    if let Some(events) = &related.events
        && !matches!(doc.built_in_kind(), "Event" | "Secret")
    {
        events::describe(events, now, &mut page);
    }
    page.to_text()
}

/// Formats the pod template of an object, for `rollout history`.
pub fn template(doc: &Doc) -> String {
    let mut page = Page::default();
    template::describe(ReplicaSet::new(&doc.value).spec().template(), &mut page);
    page.to_text()
}

#[cfg(test)]
mod tests;
