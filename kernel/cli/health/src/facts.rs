//! The little that the rules need of an object, so that the objects of a large cluster need not be kept.
use super::{Problem, status, volume_backups};
use crate::capacity;
use network_annotations::service::EXCLUDED_NODE;
use sampan_api::{failures::Failure, pod_model::well_known, quantity::Resources, service_account::NODE_ANNOTATION};
use sampan_manifests::doc::{Doc, list, number, text, text_map};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

pub type Labels = BTreeMap<String, String>;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Reference {
    pub namespace: String,
    pub kind: String,
    pub name: String,
    pub api_version: String,
}

pub struct Facts {
    pub object: Reference,
    pub uid: String,
    /// The object's controller. For a pod of a Deployment it is the Deployment.
    pub owner: Option<Reference>,
    /// The problem that its own status shows.
    pub problem: Option<Problem>,
    pub detail: Detail,
    /// The allocatable resources of a node, or the requests of a pod on one.
    pub resources: Resources,
}

pub struct NodeFacts {
    pub is_ready: bool,
    /// Its agent runs without root.
    pub is_rootless: bool,
    pub may_announce: bool,
    pub certificate_expiry: String,
    pub failures: Vec<Failure>,
}

pub enum Detail {
    None,
    Node(NodeFacts),
    /// A pod with a problem.
    Pod {
        node: String,
        labels: Labels,
        /// The start of the last run that has ended, of any container.
        last_start: String,
    },
    /// `labels` are those of its template.
    Workload {
        labels: Labels,
        wants_pods: bool,
    },
    CronJob {
        labels: Labels,
        is_suspended: bool,
        last_start: String,
        last_success: String,
    },
    /// A Service that needs endpoints, with the names of the ports that need them.
    Service {
        selector: Labels,
        ports: Vec<String>,
    },
    /// An EndpointSlice with a ready endpoint.
    Endpoints {
        service: String,
        ports: Vec<String>,
    },
    Ingress {
        services: Vec<String>,
        filter: String,
    },
    /// An object that makes the servers call Services, which are given by namespace and name.
    Webhooks {
        services: Vec<(String, String)>,
    },
    ActivePlugin {
        slot: String,
    },
    Cluster {
        level: i64,
    },
    /// A claim for which no node is selected.
    UnusedClaim {
        class: String,
    },
    Volume(volume_backups::NodeVolume),
    /// A StorageClass whose claims wait for their first pod.
    WaitingClass,
    /// An object that has this problem once the time in its `since` has come.
    Deadline(Problem),
    Event {
        about_uid: String,
        revision: u64,
        message: String,
    },
}

impl Facts {
    pub fn of(doc: &Doc) -> Self {
        let mut facts = Facts::new(&doc.value, status::of(doc));
        facts.detail = detail(doc, facts.problem.is_some());
        facts.resources = capacity::of(doc);
        // The Deployment reports for its ReplicaSets, of which the old ones have outdated templates.
        if doc.built_in_kind() == "ReplicaSet" && facts.owner.as_ref().is_some_and(|owner| owner.kind == "Deployment") {
            (facts.problem, facts.detail) = (None, Detail::None);
        }
        facts
    }

    pub fn of_custom(value: &Value) -> Self {
        Facts {
            detail: volume_backups::overdue(value).map_or(Detail::None, Detail::Deadline),
            ..Facts::new(value, status::of_custom(value))
        }
    }

    pub fn new(value: &Value, problem: Option<Problem>) -> Self {
        let field = |pointer| text(value, pointer).to_owned();
        let object = Reference {
            namespace: field("/metadata/namespace"),
            kind: field("/kind"),
            name: field("/metadata/name"),
            api_version: field("/apiVersion"),
        };
        Facts {
            object,
            uid: field("/metadata/uid"),
            owner: controller(value),
            problem,
            detail: Detail::None,
            resources: Resources::default(),
        }
    }
}

fn controller(object: &Value) -> Option<Reference> {
    let owner = list(object, "/metadata/ownerReferences")
        .iter()
        .find(|owner| owner["controller"] == true)?;
    let (kind, name) = (text(owner, "/kind"), text(owner, "/name"));
    let suffix = format!("-{}", text(object, "/metadata/labels/pod-template-hash"));
    let (kind, name) = match name.strip_suffix(suffix.as_str()) {
        Some(name) if kind == "ReplicaSet" => ("Deployment", name),
        _ => (kind, name),
    };
    Some(Reference {
        namespace: text(object, "/metadata/namespace").to_owned(),
        kind: kind.to_owned(),
        name: name.to_owned(),
        api_version: text(owner, "/apiVersion").to_owned(),
    })
}

fn detail(doc: &Doc, has_problem: bool) -> Detail {
    let (value, field) = (&doc.value, |pointer| doc.text(pointer).to_owned());
    let metadata = |map: &str, key: &str| value["metadata"][map][key].as_str().unwrap_or_default().to_owned();
    let is_ready = |endpoint: &Value| endpoint["conditions"]["ready"] != false;
    match doc.built_in_kind() {
        "Pod" if has_problem => Detail::Pod {
            node: field("/spec/nodeName"),
            labels: text_map(value, "/metadata/labels"),
            last_start: last_start(value),
        },
        "Node" => node(doc),
        "Deployment" | "ReplicaSet" | "ReplicationController" | "StatefulSet" | "DaemonSet" | "Job" => {
            Detail::Workload {
                labels: text_map(value, "/spec/template/metadata/labels"),
                wants_pods: status::wanted_pods(doc) > 0,
            }
        }
        "CronJob" => Detail::CronJob {
            labels: text_map(value, "/spec/jobTemplate/spec/template/metadata/labels"),
            is_suspended: doc.at("/spec/suspend") == true,
            last_start: field("/status/lastScheduleTime"),
            last_success: field("/status/lastSuccessfulTime"),
        },
        "Service" => service(doc),
        "EndpointSlice" if list(value, "/endpoints").iter().any(is_ready) => Detail::Endpoints {
            service: metadata("labels", well_known::SERVICE_NAME),
            ports: names(value, "/ports"),
        },
        "Ingress" => Detail::Ingress {
            services: backends(value),
            filter: metadata("annotations", well_known::FILTER),
        },
        "MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration" => webhooks(list(value, "/webhooks")),
        "CustomResourceDefinition" => webhooks(std::slice::from_ref(doc.at("/spec/conversion/webhook"))),
        "Plugin" if doc.text("/spec/mode") == "Active" => Detail::ActivePlugin {
            slot: field("/spec/slot"),
        },
        "Cluster" => Detail::Cluster {
            level: number(value, "/status/level"),
        },
        "PersistentVolumeClaim" if metadata("annotations", well_known::SELECTED_NODE).is_empty() => {
            Detail::UnusedClaim {
                class: field("/spec/storageClassName"),
            }
        }
        "PersistentVolume" => volume_backups::NodeVolume::of(doc).map_or(Detail::None, Detail::Volume),
        "StorageClass" if doc.text("/volumeBindingMode") == "WaitForFirstConsumer" => Detail::WaitingClass,
        "Event" => Detail::Event {
            about_uid: field("/involvedObject/uid"),
            revision: doc.revision(),
            message: field("/message"),
        },
        _ => Detail::None,
    }
}

fn last_start(pod: &Value) -> String {
    let containers = list(pod, "/status/containerStatuses").iter();
    let starts = containers
        .flat_map(|one| ["/state/terminated/startedAt", "/lastState/terminated/startedAt"].map(|at| text(one, at)));
    starts.max().unwrap_or_default().to_owned()
}

fn node(node: &Doc) -> Detail {
    let (metadata, has_range) = (&node.value["metadata"], !node.text("/spec/podCIDR").is_empty());
    let has_agent = !metadata["annotations"][NODE_ANNOTATION].is_null();
    Detail::Node(NodeFacts {
        is_ready: node.condition("Ready")["status"] == "True",
        is_rootless: has_agent && !has_range,
        may_announce: has_agent && has_range && metadata["labels"][EXCLUDED_NODE].is_null(),
        certificate_expiry: node.text("/status/certificateExpiry").to_owned(),
        failures: Vec::deserialize(node.at("/status/failures")).unwrap_or_default(),
    })
}

fn webhooks(all: &[Value]) -> Detail {
    let services = all
        .iter()
        .filter_map(|webhook| webhook.pointer("/clientConfig/service"));
    let name = |service| {
        (
            text(service, "/namespace").to_owned(),
            text(service, "/name").to_owned(),
        )
    };
    Detail::Webhooks {
        services: services.filter(|service| service.is_object()).map(name).collect(),
    }
}

fn names(value: &Value, pointer: &str) -> Vec<String> {
    list(value, pointer)
        .iter()
        .map(|item| text(item, "/name").to_owned())
        .collect()
}

fn service(service: &Doc) -> Detail {
    let selector = text_map(&service.value, "/spec/selector");
    let is_headless = service.text("/spec/clusterIP") == "None";
    // The Kubernetes API may be turned off, and operators keep headless Services only for their names.
    let is_api = (service.namespace(), service.name()) == (sampan_api::DEFAULT_NAMESPACE, "kubernetes");
    // Each node is the endpoint of these Services for itself, without an EndpointSlice.
    let is_dns = (service.namespace(), service.name()) == ("kube-system", "kube-dns");
    let is_proxy = text_map(&service.value, "/metadata/annotations").contains_key(well_known::PROXY);
    if is_api
        || is_proxy
        || ((is_headless || is_dns) && selector.is_empty())
        || service.text("/spec/type") == "ExternalName"
    {
        return Detail::None;
    }
    let ports = if is_headless {
        Vec::new()
    } else {
        names(&service.value, "/spec/ports")
    };
    Detail::Service { selector, ports }
}

fn backends(ingress: &Value) -> Vec<String> {
    let paths = list(ingress, "/spec/rules")
        .iter()
        .flat_map(|rule| list(rule, "/http/paths"));
    let backends = paths
        .map(|path| &path["backend"])
        .chain([&ingress["spec"]["defaultBackend"]]);
    backends
        .filter_map(|backend| Some(backend["service"]["name"].as_str()?.to_owned()))
        .collect()
}
