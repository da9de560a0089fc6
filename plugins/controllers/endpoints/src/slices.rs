//! Distributes endpoints over slices with few writes. Endpoints stay in their slice; new ones are added to slices that
//! change anyway, then to those with space, then to new ones. A slice whose ports are no longer wanted serves as a new one.
use crate::{GroupKey, Groups, MANAGED_BY, SERVICE_NAME, SLICES, endpoint::Endpoint, trials::Trials};
use sampan_sdk::{
    Value,
    controller::{Object, Plan},
    serde_json::{self, Map, json},
    views::{self, EndpointSlice, ServiceSpec},
};
use std::collections::BTreeMap;

/// The maximum number of endpoints in a slice.
const MAX_ENDPOINTS: usize = 100;

/// The label of the slices of headless Services.
const HEADLESS: &str = "service.kubernetes.io/headless";

/// A slice, and its desired endpoints.
struct Held {
    slice: Object,
    endpoints: Vec<Value>,
    changed: bool,
}

/// The source of the labels and annotations of a Service's slices.
struct Metadata<'a> {
    labels: Map<String, Value>,
    trials: &'a Trials,
}

impl Metadata<'_> {
    /// Returns the patch of the metadata of a slice that gets these endpoints.
    fn patch(&self, slice: &Object, endpoints: &[Value]) -> Value {
        let mut patch = json!({"labels": replacing(slice, self.labels.clone())});
        self.trials.annotate(&mut patch, endpoints, Some(slice));
        patch
    }
}

/// Brings the slices of a Service to the desired state.
pub fn arrange(
    plan: &mut Plan,
    service: &Object,
    manager: &str,
    trials: &Trials,
    mut wanted: Groups,
    existing: Vec<Object>,
) {
    let mut held: BTreeMap<GroupKey, Vec<Object>> = BTreeMap::new();
    let mut spare = Vec::new();
    for slice in existing {
        match group_key(&slice).filter(|group_key| wanted.contains_key(group_key)) {
            Some(group_key) => held.entry(group_key).or_default().push(slice),
            None => spare.push(slice),
        }
    }

    let labels = labels(service, manager);
    let metadata = Metadata { labels, trials };
    while let Some((group_key, endpoints)) = wanted.pop_first() {
        let slices = held.remove(&group_key).unwrap_or_default();
        let unplaced = if endpoints.is_empty() {
            keep_placeholder(plan, &metadata, &slices)
        } else {
            fill(plan, &metadata, endpoints, slices)
        };
        for endpoints in unplaced {
            let reused = spare
                .iter()
                .position(|slice| EndpointSlice::new(&slice.json).address_type() == group_key.family);
            match reused.map(|at| spare.remove(at)) {
                Some(slice) => reuse(plan, &slice, &metadata, &group_key, &endpoints),
                None => create(plan, service, &metadata, &group_key, &endpoints),
            }
        }
    }
    spare.iter().for_each(|slice| plan.delete(slice));
}

/// Leaves exactly one slice, without endpoints. Returns the endpoints of each slice that is missing.
fn keep_placeholder(plan: &mut Plan, metadata: &Metadata<'_>, slices: &[Object]) -> Vec<Vec<Value>> {
    let Some((kept, others)) = slices.split_first() else {
        return vec![Vec::new()];
    };
    plan.patch(kept, json!({"metadata": metadata.patch(kept, &[]), "endpoints": []}));
    others.iter().for_each(|slice| plan.delete(slice));
    Vec::new()
}

/// Returns the group of a slice's endpoints.
fn group_key(slice: &Object) -> Option<GroupKey> {
    let family = ["IPv4", "IPv6"]
        .into_iter()
        .find(|family| EndpointSlice::new(&slice.json).address_type() == *family)?;
    let ports = match EndpointSlice::new(&slice.json).ports().json() {
        Value::Null => json!([]).to_string(),
        ports => ports.to_string(),
    };
    Some(GroupKey { family, ports })
}

/// Brings the slices of a group of endpoints to the desired state. Returns the endpoints of each slice that is missing.
fn fill(plan: &mut Plan, metadata: &Metadata<'_>, wanted: Vec<Endpoint>, slices: Vec<Object>) -> Vec<Vec<Value>> {
    let needed = wanted.len().div_ceil(MAX_ENDPOINTS);
    let order: Vec<String> = wanted.iter().map(|endpoint| identity(&endpoint.json)).collect();
    let mut missing: BTreeMap<String, Value> = wanted.into_iter().map(|one| (identity(&one.json), one.json)).collect();
    let mut held: Vec<Held> = slices.into_iter().map(|slice| hold(slice, &mut missing)).collect();

    // The fullest slices come first. If many are nearly empty, only as many as necessary are kept.
    held.sort_by_key(|held| {
        (
            MAX_ENDPOINTS - held.endpoints.len().min(MAX_ENDPOINTS),
            held.slice.key.name.clone(),
        )
    });
    if held.len() > 2 * needed {
        for sparse in held.split_off(needed) {
            missing.extend(
                sparse
                    .endpoints
                    .iter()
                    .map(|endpoint| (identity(endpoint), endpoint.clone())),
            );
            plan.delete(&sparse.slice);
        }
    }

    let mut rest = order.iter().filter_map(|one| missing.remove(one)).peekable();
    held.sort_by_key(|held| !held.changed);
    for held in &mut held {
        while held.endpoints.len() < MAX_ENDPOINTS
            && let Some(endpoint) = rest.next()
        {
            held.endpoints.push(endpoint);
        }
    }
    held.iter().for_each(|held| update(plan, held, metadata));

    let mut unplaced = Vec::new();
    while rest.peek().is_some() {
        unplaced.push(rest.by_ref().take(MAX_ENDPOINTS).collect());
    }
    unplaced
}

fn reuse(plan: &mut Plan, slice: &Object, metadata: &Metadata<'_>, group_key: &GroupKey, endpoints: &[Value]) {
    let ports: Value = serde_json::from_str(&group_key.ports).unwrap_or_default();
    plan.patch(
        slice,
        json!({"metadata": metadata.patch(slice, endpoints), "endpoints": endpoints, "ports": ports}),
    );
}

fn create(plan: &mut Plan, service: &Object, metadata: &Metadata<'_>, group_key: &GroupKey, endpoints: &[Value]) {
    let ports: Value = serde_json::from_str(&group_key.ports).unwrap_or_default();
    let namespace = &service.key.namespace;
    let mut slice = json!({
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {"generateName": format!("{}-", service.name()), "namespace": namespace, "labels": metadata.labels,
            "ownerReferences": [service.controller_owner_ref()]},
        "addressType": group_key.family,
        "endpoints": endpoints,
        "ports": ports,
    });
    metadata
        .trials
        .annotate(&mut slice[EndpointSlice::METADATA], endpoints, None);
    plan.create(SLICES, namespace, slice);
}

/// Writes the endpoints and labels of a slice, or deletes the slice if it has no endpoints left.
fn update(plan: &mut Plan, held: &Held, metadata: &Metadata<'_>) {
    if held.endpoints.is_empty() {
        return plan.delete(&held.slice);
    }
    plan.patch(
        &held.slice,
        json!({"metadata": metadata.patch(&held.slice, &held.endpoints), "endpoints": held.endpoints}),
    );
}

/// Returns a slice with those of its endpoints that are still wanted, in their new state, and removes these from
/// `missing`.
fn hold(slice: Object, missing: &mut BTreeMap<String, Value>) -> Held {
    let before = EndpointSlice::new(&slice.json).endpoints().as_slice();
    let endpoints: Vec<Value> = before
        .iter()
        .filter_map(|endpoint| missing.remove(&identity(endpoint)))
        .collect();
    Held {
        changed: endpoints != before,
        slice,
        endpoints,
    }
}

/// Returns what distinguishes an endpoint from others: its pod, if it has one, and its address.
fn identity(endpoint: &Value) -> String {
    let endpoint = views::Endpoint::new(endpoint);
    [
        endpoint.target_ref().uid(),
        endpoint.addresses().first().unwrap_or_default(),
    ]
    .join(" ")
}

/// Returns the labels for a slice: the Service's own, and those that identify the slice.
fn labels(service: &Object, manager: &str) -> Map<String, Value> {
    let mut labels = inherited_labels(service);
    labels.insert(SERVICE_NAME.to_owned(), json!(service.name()));
    labels.insert(MANAGED_BY.to_owned(), json!(manager));
    labels
}

/// Returns the merge patch that replaces the labels of an object with these.
pub fn replacing(object: &Object, mut labels: Map<String, Value>) -> Map<String, Value> {
    for name in object.labels().keys() {
        labels.entry(name.clone()).or_insert(Value::Null);
    }
    labels
}

/// Returns the labels that slices and Endpoints have from their Service.
pub fn inherited_labels(service: &Object) -> Map<String, Value> {
    let mut labels = service.labels().clone();
    labels.remove(HEADLESS);
    if ServiceSpec::new(service.spec()).cluster_ip() == "None" {
        labels.insert(HEADLESS.to_owned(), json!(""));
    }
    labels
}
