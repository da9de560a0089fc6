//! Table columns of each kind, as in kubectl.
mod admission;
pub mod autoscaling;
mod certificates;
mod custom;
mod drivers;
mod gateway;
mod limits;
mod network;
mod pod;
mod rbac;
pub mod scheduling;
pub mod storage;
mod workload;

pub use custom::CustomColumns;
pub use network::first;
pub use pod::status as pod_status;

use super::{Moment, age};
use crate::json::{at, condition, entries, is_true, list, number, plain, text};
use sampan_api::KindInfo;
use serde_json::Value;

/// A column, and the function that formats its cells.
pub struct Column {
    pub name: &'static str,
    /// Whether it is only shown with `-o wide`.
    pub wide: bool,
    pub cell: fn(&Value, Moment) -> String,
}

const fn standard(name: &'static str, cell: fn(&Value, Moment) -> String) -> Column {
    Column {
        name,
        wide: false,
        cell,
    }
}

const fn wide(name: &'static str, cell: fn(&Value, Moment) -> String) -> Column {
    Column { name, wide: true, cell }
}

const NAME: Column = standard("NAME", |o, _| text(o, "/metadata/name").to_owned());
const AGE: Column = standard("AGE", |o, now| now.age(o));

static PODS: &[Column] = &[
    NAME,
    standard("READY", |o, _| pod::ready(o)),
    standard("STATUS", |o, _| pod::status(o)),
    standard("RESTARTS", pod::restarts),
    AGE,
    wide("IP", |o, _| or_none(text(o, "/status/podIP"))),
    wide("NODE", |o, _| or_none(text(o, "/spec/nodeName"))),
    wide("NOMINATED NODE", |o, _| or_none(text(o, "/status/nominatedNodeName"))),
    wide("READINESS GATES", |o, _| pod::gates(o)),
];

static DEPLOYMENTS: &[Column] = &[
    NAME,
    standard("READY", |o, _| {
        format!("{}/{}", number(o, "/status/readyReplicas"), workload::wanted(o))
    }),
    standard("UP-TO-DATE", |o, _| number(o, "/status/updatedReplicas").to_string()),
    standard("AVAILABLE", |o, _| number(o, "/status/availableReplicas").to_string()),
    AGE,
    wide("CONTAINERS", |o, _| workload::containers(o)),
    wide("IMAGES", |o, _| workload::images(o)),
    wide("SELECTOR", |o, _| selector(at(o, "/spec/selector"))),
];

static REPLICA_SETS: &[Column] = &[
    NAME,
    standard("DESIRED", |o, _| workload::wanted(o).to_string()),
    standard("CURRENT", |o, _| number(o, "/status/replicas").to_string()),
    standard("READY", |o, _| number(o, "/status/readyReplicas").to_string()),
    AGE,
    wide("CONTAINERS", |o, _| workload::containers(o)),
    wide("IMAGES", |o, _| workload::images(o)),
    wide("SELECTOR", |o, _| selector(at(o, "/spec/selector"))),
];

static JOBS: &[Column] = &[
    NAME,
    standard("STATUS", |o, _| workload::job_status(o)),
    standard("COMPLETIONS", |o, _| workload::completions(o)),
    standard("DURATION", workload::duration),
    AGE,
    wide("CONTAINERS", |o, _| workload::containers(o)),
    wide("IMAGES", |o, _| workload::images(o)),
    wide("SELECTOR", |o, _| selector(at(o, "/spec/selector"))),
];

static NODES: &[Column] = &[
    NAME,
    standard("STATUS", |o, _| node_status(o)),
    standard("ROLES", |o, _| roles(o)),
    AGE,
    standard("VERSION", |o, _| or_none(text(o, "/status/nodeInfo/kubeletVersion"))),
    wide("INTERNAL-IP", |o, _| address(o, "InternalIP")),
    wide("EXTERNAL-IP", |o, _| address(o, "ExternalIP")),
    wide("OS-IMAGE", |o, _| or_unknown(text(o, "/status/nodeInfo/osImage"))),
    wide("KERNEL-VERSION", |o, _| {
        or_unknown(text(o, "/status/nodeInfo/kernelVersion"))
    }),
    wide("CONTAINER-RUNTIME", |o, _| {
        or_unknown(text(o, "/status/nodeInfo/containerRuntimeVersion"))
    }),
];

static CONFIG_MAPS: &[Column] = &[
    NAME,
    standard("DATA", |o, _| {
        (entries(o, "/data").count() + entries(o, "/binaryData").count()).to_string()
    }),
    AGE,
];

static SECRETS: &[Column] = &[
    NAME,
    standard("TYPE", |o, _| or_else(text(o, "/type"), "Opaque")),
    standard("DATA", |o, _| entries(o, "/data").count().to_string()),
    AGE,
];

static NAMESPACES: &[Column] = &[NAME, standard("STATUS", |o, _| namespace_status(o)), AGE];

static SERVICE_ACCOUNTS: &[Column] = &[
    NAME,
    standard("SECRETS", |o, _| list(o, "/secrets").len().to_string()),
    AGE,
];

static LEASES: &[Column] = &[
    NAME,
    standard("HOLDER", |o, _| text(o, "/spec/holderIdentity").to_owned()),
    AGE,
];

static EVENTS: &[Column] = &[
    standard("LAST SEEN", |o, now| now.since(last_seen(o))),
    standard("TYPE", |o, _| text(o, "/type").to_owned()),
    standard("REASON", |o, _| text(o, "/reason").to_owned()),
    standard("OBJECT", |o, _| about(o)),
    wide("SUBOBJECT", |o, _| text(o, "/involvedObject/fieldPath").to_owned()),
    wide("SOURCE", |o, _| source(o)),
    standard("MESSAGE", |o, _| text(o, "/message").trim().to_owned()),
    wide("FIRST SEEN", |o, now| now.since(first_seen(o))),
    wide("COUNT", |o, _| count(o).to_string()),
    wide("NAME", |o, _| text(o, "/metadata/name").to_owned()),
];

static PLUGINS: &[Column] = &[
    NAME,
    standard("WORLD", |o, _| text(o, "/spec/world").to_owned()),
    standard("SLOT", |o, _| text(o, "/spec/slot").to_owned()),
    standard("MODE", |o, _| text(o, "/spec/mode").to_owned()),
    standard("PHASE", |o, _| or_else(text(o, "/status/phase"), "Pending")),
    standard("DIGEST", |o, _| short_digest(text(o, "/spec/digest"))),
    AGE,
    wide("VERSION", |o, _| or_none(text(o, "/status/version"))),
    wide("SIZE", |o, _| crate::size(at(o, "/status/size").as_u64().unwrap_or(0))),
    wide("SUMMARY", |o, _| or_none(text(o, "/status/summary"))),
];

static DEFINITIONS: &[Column] = &[
    NAME,
    standard("CREATED AT", |o, _| text(o, "/metadata/creationTimestamp").to_owned()),
];

static OTHERS: &[Column] = &[NAME, AGE];

/// Returns all columns of a kind.
pub fn of(kind: &KindInfo) -> &'static [Column] {
    match kind.kind {
        "Pod" => PODS,
        "Deployment" => DEPLOYMENTS,
        "ReplicaSet" => REPLICA_SETS,
        "ReplicationController" => workload::REPLICATION_CONTROLLERS,
        "StatefulSet" => workload::STATEFUL_SETS,
        "DaemonSet" => workload::DAEMON_SETS,
        "ControllerRevision" => workload::REVISIONS,
        "CronJob" => workload::CRON_JOBS,
        "PodTemplate" => workload::POD_TEMPLATES,
        "RuntimeClass" => drivers::RUNTIME_CLASSES,
        "ResourceQuota" => limits::QUOTAS,
        "Job" => JOBS,
        "Node" => NODES,
        "Service" => network::SERVICES,
        "Endpoints" => network::ENDPOINTS,
        "EndpointSlice" => network::ENDPOINT_SLICES,
        "ServiceCIDR" => network::SERVICE_CIDRS,
        "IPAddress" => network::ADDRESSES,
        "NetworkPolicy" => network::POLICIES,
        "Ingress" => network::INGRESSES,
        "IngressClass" => network::INGRESS_CLASSES,
        "MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration" => admission::WEBHOOKS,
        "MutatingAdmissionPolicy" => admission::MUTATING_POLICIES,
        "ValidatingAdmissionPolicy" => admission::VALIDATING_POLICIES,
        "MutatingAdmissionPolicyBinding" | "ValidatingAdmissionPolicyBinding" => admission::BINDINGS,
        "PriorityClass" => scheduling::PRIORITY_CLASSES,
        "PersistentVolume" => storage::VOLUMES,
        "PersistentVolumeClaim" => storage::CLAIMS,
        "StorageClass" => storage::CLASSES,
        "VolumeAttributesClass" => storage::ATTRIBUTES_CLASSES,
        "VolumeSnapshot" => storage::SNAPSHOTS,
        "CSIDriver" => drivers::CSI_DRIVERS,
        "CSINode" => drivers::CSI_NODES,
        "CSIStorageCapacity" => drivers::CAPACITIES,
        "VolumeAttachment" => drivers::ATTACHMENTS,
        "ResourceClaim" => drivers::CLAIMS,
        "ResourceSlice" => drivers::SLICES,
        "HorizontalPodAutoscaler" => autoscaling::AUTOSCALERS,
        "PodMetrics" | "NodeMetrics" => autoscaling::METRICS,
        "PodGroup" => scheduling::POD_GROUPS,
        "PodDisruptionBudget" => scheduling::DISRUPTION_BUDGETS,
        "CustomResourceDefinition" => DEFINITIONS,
        "APIService" => gateway::API_SERVICES,
        "FlowSchema" => gateway::FLOW_SCHEMAS,
        "PriorityLevelConfiguration" => gateway::PRIORITY_LEVELS,
        "ConfigMap" => CONFIG_MAPS,
        "Secret" => SECRETS,
        "Namespace" => NAMESPACES,
        "ServiceAccount" => SERVICE_ACCOUNTS,
        "Role" | "ClusterRole" => rbac::ROLES,
        "RoleBinding" | "ClusterRoleBinding" => rbac::BINDINGS,
        "CertificateSigningRequest" => certificates::SIGNING_REQUESTS,
        "Lease" => LEASES,
        "Event" => EVENTS,
        "Plugin" => PLUGINS,
        _ => OTHERS,
    }
}

/// Returns the columns to show, with or without those of `-o wide`.
pub fn shown(kind: &KindInfo, wide: bool) -> impl Iterator<Item = &'static Column> {
    of(kind).iter().filter(move |column| wide || !column.wide)
}

/// Returns the text, or `other` if it is empty.
pub fn or_else(text: &str, other: &str) -> String {
    if text.is_empty() {
        other.to_owned()
    } else {
        text.to_owned()
    }
}

/// Returns the text, or `<none>` if it is empty.
pub fn or_none(text: &str) -> String {
    or_else(text, "<none>")
}

fn or_unknown(text: &str) -> String {
    or_else(text, "<unknown>")
}

/// Formats labels as `a=1,b=2`, or `<none>`.
pub fn joined(labels: &Value) -> String {
    let pairs: Vec<String> = entries(labels, "")
        .map(|(key, value)| format!("{key}={}", plain(value)))
        .collect();
    or_none(&pairs.join(","))
}

/// Formats a label selector in the syntax of `-l`.
pub fn selector(selector: &Value) -> String {
    let equal = entries(selector, "/matchLabels").map(|(key, value)| format!("{key}={}", plain(value)));
    let expressions = list(selector, "/matchExpressions").iter().map(|expression| {
        let key = text(expression, "/key");
        let values: Vec<_> = list(expression, "/values").iter().map(plain).collect();
        match text(expression, "/operator") {
            "In" => format!("{key} in ({})", values.join(",")),
            "NotIn" => format!("{key} notin ({})", values.join(",")),
            "DoesNotExist" => format!("!{key}"),
            _ => key.to_owned(),
        }
    });
    or_none(&equal.chain(expressions).collect::<Vec<_>>().join(","))
}

fn node_status(node: &Value) -> String {
    let ready = match condition(node, "Ready")["status"].as_str() {
        Some("True") => "Ready",
        Some(_) => "NotReady",
        None => "Unknown",
    };
    let cordoned = at(node, "/spec/unschedulable") == &Value::Bool(true);
    if cordoned {
        format!("{ready},SchedulingDisabled")
    } else {
        ready.to_owned()
    }
}

/// Returns the roles from the node's labels: `control-plane,worker`.
pub fn roles(node: &Value) -> String {
    let labels = entries(node, "/metadata/labels").filter_map(|(key, value)| match key.as_str() {
        "kubernetes.io/role" => Some(plain(value)),
        _ => key.strip_prefix("node-role.kubernetes.io/").map(str::to_owned),
    });
    or_none(&labels.filter(|role| !role.is_empty()).collect::<Vec<_>>().join(","))
}

fn address(node: &Value, which: &str) -> String {
    let found = list(node, "/status/addresses")
        .iter()
        .find(|address| address["type"] == which);
    or_none(found.map(|address| text(address, "/address")).unwrap_or_default())
}

fn namespace_status(namespace: &Value) -> String {
    if !at(namespace, "/metadata/deletionTimestamp").is_null() {
        return "Terminating".to_owned();
    }
    or_else(text(namespace, "/status/phase"), "Active")
}

/// Returns the time when an event was last seen, in RFC 3339.
pub fn last_seen(event: &Value) -> &str {
    let places = [
        "/series/lastObservedTime",
        "/lastTimestamp",
        "/eventTime",
        "/metadata/creationTimestamp",
    ];
    places
        .into_iter()
        .map(|place| text(event, place))
        .find(|time| !time.is_empty())
        .unwrap_or_default()
}

/// Sort key of events: the time, which is in seconds, then the revision.
pub fn chronology(event: &Value) -> (String, u64) {
    let revision = text(event, "/metadata/resourceVersion").parse().unwrap_or(0);
    (last_seen(event).to_owned(), revision)
}

/// Returns the time when an event was first seen, in RFC 3339.
pub fn first_seen(event: &Value) -> &str {
    let places = ["/firstTimestamp", "/eventTime", "/metadata/creationTimestamp"];
    places
        .into_iter()
        .map(|place| text(event, place))
        .find(|time| !time.is_empty())
        .unwrap_or_default()
}

/// Formats the age of an event, and for a repeated one the count and period: `3m (x5 over 10m)`.
pub fn seen(event: &Value, now: Moment) -> String {
    let last = now.since(last_seen(event));
    match count(event) {
        1 => last,
        times => format!("{last} (x{times} over {})", now.since(first_seen(event))),
    }
}

/// Returns the number of occurrences of an event.
pub fn count(event: &Value) -> i64 {
    number(event, "/series/count").max(number(event, "/count")).max(1)
}

/// Returns the component and host that reported an event.
pub fn source(event: &Value) -> String {
    let component = or_else(text(event, "/source/component"), text(event, "/reportingComponent"));
    match text(event, "/source/host") {
        "" => component,
        host => format!("{component}, {host}"),
    }
}

fn about(event: &Value) -> String {
    let object = at(event, "/involvedObject");
    format!("{}/{}", text(object, "/kind").to_lowercase(), text(object, "/name"))
}

/// Returns the first twelve digits of a digest.
pub fn short_digest(digest: &str) -> String {
    digest
        .strip_prefix("sha256:")
        .unwrap_or(digest)
        .chars()
        .take(12)
        .collect()
}

/// Reports whether a pod is ready.
pub fn pod_is_ready(pod: &Value) -> bool {
    is_true(pod, "Ready")
}

/// Returns the time from start to end, or to now if there is no end.
fn elapsed(start: &str, end: &str, now: Moment) -> String {
    match age::between(start, end) {
        Some(duration) => duration,
        None if start.is_empty() => String::new(),
        None => now.since(start),
    }
}
