//! The controller `endpoints`: maintains the EndpointSlices of Services, with up to a hundred endpoints each. A Service
//! with a selector has its pods as endpoints, and gets an Endpoints object, too. A Service without one has the
//! endpoints of the Endpoints object that a user writes.
//!
//! A changed pod triggers the Services whose selector matches it, or matched it before. If many pods of a Service
//! change at once, the Service is reconciled once.
mod endpoint;
mod hints;
mod mirroring;
mod slices;
mod subsets;
mod trials;

use endpoint::Endpoint;
use sampan_sdk::{
    Value,
    controller::{Controller, Description, Key, Object, Plan, Predicate, Query, Snapshot, Watch, description},
    pod_model::well_known::{SERVICE_NAME, SLICE_MANAGED_BY as MANAGED_BY, ZONE},
    views::{PodSpec, ServiceSpec},
};
use std::collections::BTreeMap;
use trials::{REPLICA_SETS, Trials};

/// The resource of EndpointSlices.
const SLICES: &str = "endpointslices.discovery.k8s.io";

/// The resource of Endpoints objects.
const ENDPOINTS: &str = "endpoints";

/// Kubernetes' values of [`MANAGED_BY`], for the slices of pods and for mirrored ones. Clients select by them.
const OF_PODS: &str = "endpointslice-controller.k8s.io";
const MIRRORED: &str = "endpointslicemirroring-controller.k8s.io";

/// All values that mark this controller's slices. Stored slices may have the last one.
const OWN_NAMES: [&str; 3] = [OF_PODS, MIRRORED, "endpoints.sampan.dev"];

/// The fields to read of each pod.
const POD: &[&str] = &[
    "metadata",
    "spec.nodeName",
    "spec.hostname",
    "spec.subdomain",
    "spec.containers",
    "spec.initContainers",
    "status",
];

#[derive(Default)]
pub struct Endpoints;

impl Controller for Endpoints {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        let summary = "Keeps the EndpointSlices and Endpoints of Services.";
        description("endpoints", env!("CARGO_PKG_VERSION"), summary)
    }

    fn watches() -> Vec<Watch> {
        vec![
            Watch::For("services"),
            Watch::Owns(SLICES),
            Watch::Owns(ENDPOINTS),
            Watch::For(ENDPOINTS),
            Watch::Selected("pods"),
            Watch::Selected(REPLICA_SETS),
        ]
    }

    fn predicates() -> Vec<Predicate> {
        vec![Predicate::labels(REPLICA_SETS, rollout_model::TRIAL)]
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, _now_ms: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        if key.resource == ENDPOINTS {
            // Only the reconciliation of the Service writes, so that no call writes an object twice. `Owns` already triggers it
            // for owned Endpoints.
            let key_of_service = Key::new("services", &key.namespace, &key.name);
            if let Some(service) = snapshot.get(&key_of_service)
                && snapshot.count(&Query::owned(ENDPOINTS, &service)) == 0
            {
                plan.requeue_after(&key_of_service, 0);
            }
        } else if let Some(service) = snapshot.get(key)
            && ServiceSpec::new(service.spec()).type_() != "ExternalName"
            && !service.is_deleting()
        {
            reconcile(&mut plan, &service, snapshot);
        }
        Ok(plan)
    }
}

/// A group of endpoints that may share slices: they have the same address family and ports.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct GroupKey {
    family: &'static str,
    /// The ports of the slices, as JSON.
    ports: String,
}

/// The endpoints of a Service.
type Groups = BTreeMap<GroupKey, Vec<Endpoint>>;

fn reconcile(plan: &mut Plan, service: &Object, snapshot: &dyn Snapshot) {
    let object = snapshot.get(&Key::new(ENDPOINTS, &service.key.namespace, service.name()));
    let selector = ServiceSpec::new(service.spec()).selector();
    let mut trials = Trials::default();
    let (wanted, manager) = if !selector.is_empty() {
        let pods = selected_pods(service, snapshot);
        trials = Trials::of(&service.key.namespace, &pods, snapshot);
        let mut wanted = of_pods(service, &pods, snapshot);
        subsets::write(plan, service, &wanted, object.as_ref());
        hints::assign(plan, service, &mut wanted, snapshot);
        add_placeholders(service, &mut wanted);
        (wanted, OF_PODS)
    } else {
        (object.as_ref().map(mirroring::endpoints).unwrap_or_default(), MIRRORED)
    };

    let mut existing = snapshot.list(&Query::owned(SLICES, service));
    let is_own = |by: &Value| OWN_NAMES.iter().any(|own| by == *own);
    existing.retain(|slice| slice.labels().get(MANAGED_BY).is_some_and(is_own) && !slice.is_deleting());
    slices::arrange(plan, service, manager, &trials, wanted, existing);
}

/// Adds an empty group for each address family without endpoints. Its slice tells clients that the Service has been handled.
fn add_placeholders(service: &Object, wanted: &mut Groups) {
    let mut families = endpoint::families(service);
    if families.is_empty() && wanted.is_empty() {
        families.push("IPv4");
    }
    for family in families {
        if wanted.keys().all(|group_key| group_key.family != family) {
            let ports = "[]".to_owned();
            wanted.insert(GroupKey { family, ports }, Vec::new());
        }
    }
}

/// Returns the pods that are endpoints of a Service.
fn selected_pods(service: &Object, snapshot: &dyn Snapshot) -> Vec<Object> {
    let selector = ServiceSpec::new(service.spec()).selector();
    let taken = Query::in_namespace("pods", &service.key.namespace).matching_labels(selector.json());
    let mut pods = snapshot.list(&taken.only(POD));
    pods.retain(endpoint::belongs);
    pods
}

/// Returns the endpoints of a Service's pods.
fn of_pods(service: &Object, pods: &[Object], snapshot: &dyn Snapshot) -> Groups {
    let mut zones = BTreeMap::new();
    let mut wanted = Groups::new();
    for pod in pods {
        let ports = endpoint::ports(service, pod).to_string();
        let node = PodSpec::new(pod.spec()).node_name();
        let zone = zones.entry(node.to_owned()).or_insert_with(|| zone_of(node, snapshot));
        for (family, address) in endpoint::addresses(service, pod) {
            let endpoint = Endpoint::new(service, pod, address, zone.as_deref());
            let ports = ports.clone();
            wanted.entry(GroupKey { family, ports }).or_default().push(endpoint);
        }
    }
    wanted
}

fn zone_of(node: &str, snapshot: &dyn Snapshot) -> Option<String> {
    let node = snapshot.get(&Key::new("nodes", "", node))?;
    Some(node.labels().get(ZONE)?.as_str()?.to_owned())
}

sampan_sdk::export_controller!(Endpoints);

#[cfg(test)]
mod tests {
    #[test]
    fn golden() {
        sampan_sdk::testing::golden::<super::Endpoints>(concat!(env!("CARGO_MANIFEST_DIR"), "/golden"));
    }
}
