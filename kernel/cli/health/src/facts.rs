//! The little that the rules need of an object, so that the objects of a large cluster need not be kept.
mod network;

use super::{Problem, capacity, status, volume_backups};
use network::{conversion_webhook, endpoints, ingress, service, webhooks};
use network_annotations::service::EXCLUDED_NODE;
use sampan_api::{
    LabelSelector,
    failures::Failure,
    pod_model::{is_finished, well_known},
    quantity::Resources,
    service_account::NODE_ANNOTATION,
    storage::PodClaim,
    views::{
        Cluster, CronJob, CustomResourceDefinition, EndpointSlice, Event, Ingress, Node, PersistentVolume,
        PersistentVolumeClaim, Plugin, Pod, PodDisruptionBudget, ReplicaSet, Service, StorageClass,
        ValidatingWebhookConfiguration,
    },
};
use sampan_manifests::doc::{AnyObject, Doc, owned_texts};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// The label of a Deployment's pods that has the end of their ReplicaSet's name.
const TEMPLATE_HASH: &str = "pod-template-hash";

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
    /// The names of the claims of a pod that has not ended.
    pub claims: Vec<String>,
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
    /// A PodDisruptionBudget with a valid selector.
    Budget(LabelSelector),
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
        facts.claims = claims(doc);

        // The Deployment reports for its ReplicaSets, of which the old ones have outdated templates.
        if doc.built_in_kind() == "ReplicaSet" && facts.owner.as_ref().is_some_and(|owner| owner.kind == "Deployment") {
            facts.problem = None;
            facts.detail = Detail::None;
        }
        facts
    }

    pub fn of_custom(value: &Value) -> Self {
        Facts {
            detail: volume_backups::overdue(AnyObject::new(value)).map_or(Detail::None, Detail::Deadline),
            ..Facts::new(value, status::of_custom(value))
        }
    }

    pub fn new(value: &Value, problem: Option<Problem>) -> Self {
        let object = AnyObject::new(value);
        let metadata = object.metadata();
        Facts {
            object: Reference {
                namespace: metadata.namespace().to_owned(),
                kind: object.kind().to_owned(),
                name: metadata.name().to_owned(),
                api_version: object.api_version().to_owned(),
            },
            uid: metadata.uid().to_owned(),
            owner: controller(object),
            problem,
            detail: Detail::None,
            resources: Resources::default(),
            claims: Vec::new(),
        }
    }
}

fn controller(object: AnyObject<'_>) -> Option<Reference> {
    let owner = object.controller()?;
    let hash = object.metadata().labels().get(TEMPLATE_HASH).unwrap_or_default();
    let (kind, name) = match owner.name().strip_suffix(&format!("-{hash}")) {
        Some(name) if owner.kind() == "ReplicaSet" => ("Deployment", name),
        _ => (owner.kind(), owner.name()),
    };

    Some(Reference {
        namespace: object.metadata().namespace().to_owned(),
        kind: kind.to_owned(),
        name: name.to_owned(),
        api_version: owner.api_version().to_owned(),
    })
}

fn claims(doc: &Doc) -> Vec<String> {
    let pod = Pod::new(&doc.value);
    if doc.built_in_kind() != "Pod" || is_finished(pod.status().phase()) {
        return Vec::new();
    }
    let all = PodClaim::among(pod.spec().volumes().json(), doc.namespace(), doc.name());
    all.iter().map(|claim| claim.key.name.to_string()).collect()
}

fn owned(text: Option<&str>) -> String {
    text.unwrap_or_default().to_owned()
}

fn detail(doc: &Doc, has_problem: bool) -> Detail {
    let value = &doc.value;
    match doc.built_in_kind() {
        "Pod" if has_problem => pod(Pod::new(value)),
        "Node" => node(doc),
        // All of them have their template where a ReplicaSet has.
        "Deployment" | "ReplicaSet" | "ReplicationController" | "StatefulSet" | "DaemonSet" | "Job" => {
            Detail::Workload {
                labels: owned_texts(ReplicaSet::new(value).spec().template().metadata().labels()),
                wants_pods: status::wanted_pods(doc) > 0,
            }
        }
        "CronJob" => cron_job(CronJob::new(value)),
        "PodDisruptionBudget" => budget(PodDisruptionBudget::new(value)).map_or(Detail::None, Detail::Budget),
        "Service" => service(Service::new(value)),
        "EndpointSlice" => endpoints(EndpointSlice::new(value)),
        "Ingress" => ingress(Ingress::new(value)),
        // Both kinds name their Services in the same fields.
        "MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration" => {
            webhooks(ValidatingWebhookConfiguration::new(value))
        }
        "CustomResourceDefinition" => conversion_webhook(CustomResourceDefinition::new(value)),
        "Plugin" => plugin(Plugin::new(value)),
        "Cluster" => Detail::Cluster {
            level: Cluster::new(value).status().level().unwrap_or(0),
        },
        "PersistentVolumeClaim" => claim(PersistentVolumeClaim::new(value)),
        "PersistentVolume" => {
            volume_backups::NodeVolume::of(PersistentVolume::new(value)).map_or(Detail::None, Detail::Volume)
        }
        "StorageClass" => class(StorageClass::new(value)),
        "Event" => {
            let event = Event::new(value);
            Detail::Event {
                about_uid: event.involved_object().uid().to_owned(),
                revision: doc.revision(),
                message: event.message().to_owned(),
            }
        }
        _ => Detail::None,
    }
}

fn pod(pod: Pod<'_>) -> Detail {
    let containers = pod.status().container_statuses().iter();
    let states = containers.flat_map(|container| [container.state(), container.last_state()]);
    let starts = states.filter_map(|state| state.terminated().started_at());

    Detail::Pod {
        node: pod.spec().node_name().to_owned(),
        labels: owned_texts(pod.metadata().labels()),
        last_start: owned(starts.max()),
    }
}

fn node(doc: &Doc) -> Detail {
    let node = Node::new(&doc.value);
    let has_range = !node.spec().pod_cidr().is_empty();
    let has_agent = node.metadata().annotations().contains_key(NODE_ANNOTATION);

    Detail::Node(NodeFacts {
        is_ready: doc.object().condition("Ready").status() == "True",
        is_rootless: has_agent && !has_range,
        may_announce: has_agent && has_range && !node.metadata().labels().contains_key(EXCLUDED_NODE),
        certificate_expiry: owned(node.status().certificate_expiry()),
        failures: Vec::deserialize(node.status().failures().json()).unwrap_or_default(),
    })
}

fn cron_job(cron: CronJob<'_>) -> Detail {
    let template = cron.spec().job_template().spec().template();
    Detail::CronJob {
        labels: owned_texts(template.metadata().labels()),
        is_suspended: cron.spec().suspend(),
        last_start: owned(cron.status().last_schedule_time()),
        last_success: owned(cron.status().last_successful_time()),
    }
}

fn budget(budget: PodDisruptionBudget<'_>) -> Option<LabelSelector> {
    let selector = Deserialize::deserialize(budget.spec().selector().json()).ok()?;
    LabelSelector::from_json(&selector).ok()
}

fn plugin(plugin: Plugin<'_>) -> Detail {
    match plugin.spec().mode() {
        "Active" => Detail::ActivePlugin {
            slot: plugin.spec().slot().to_owned(),
        },
        _ => Detail::None,
    }
}

fn claim(claim: PersistentVolumeClaim<'_>) -> Detail {
    match claim.metadata().annotations().get(well_known::SELECTED_NODE) {
        None | Some("") => Detail::UnusedClaim {
            class: owned(claim.spec().storage_class_name()),
        },
        Some(_) => Detail::None,
    }
}

fn class(class: StorageClass<'_>) -> Detail {
    match class.volume_binding_mode() {
        StorageClass::VOLUME_BINDING_MODE_WAIT_FOR_FIRST_CONSUMER => Detail::WaitingClass,
        _ => Detail::None,
    }
}
