//! Writes the Endpoints object of a Service with a selector. It is for users and their tools: nodes read the slices.
use crate::{
    ENDPOINTS, Groups,
    endpoint::with_shared_fields,
    slices::{inherited_labels, replacing},
};
use sampan_sdk::{
    Value,
    controller::{Object, Plan},
    serde_json::{self, Map, json},
    views::{Endpoint, EndpointSubset, Endpoints, ObjectMeta, ServiceSpec},
};
use std::collections::BTreeMap;

/// Kubernetes' limit of the addresses in an object, and the annotation of one that lacks some.
const MAX_ADDRESSES: usize = 1000;
const OVER_CAPACITY: &str = "endpoints.kubernetes.io/over-capacity";

pub fn write(plan: &mut Plan, service: &Object, wanted: &Groups, stored: Option<&Object>) {
    let mut listed = listed(service, wanted);
    let truncated = (listed.len() > MAX_ADDRESSES).then_some("truncated");
    listed.truncate(MAX_ADDRESSES);
    let subsets = (!listed.is_empty()).then(|| subsets(&listed));
    let labels = inherited_labels(service);
    let owners = [service.controller_owner_ref()];
    if let Some(stored) = stored {
        let metadata = json!({"labels": replacing(stored, labels), "annotations": {OVER_CAPACITY: truncated},
            "ownerReferences": owners});
        return plan.patch(stored, json!({"metadata": metadata, "subsets": subsets}));
    }

    let namespace = &service.key.namespace;
    let mut object = json!({"apiVersion": "v1", "kind": "Endpoints",
        "metadata": {"name": service.name(), "namespace": namespace, "labels": labels, "ownerReferences": owners}});
    if truncated.is_some() {
        object[Endpoints::METADATA][ObjectMeta::ANNOTATIONS] = json!({OVER_CAPACITY: truncated});
    }
    if let Some(subsets) = subsets {
        object[Endpoints::SUBSETS] = subsets;
    }
    plan.create(ENDPOINTS, namespace, object);
}

fn is_ready(endpoint: Endpoint<'_>) -> bool {
    endpoint.conditions().ready() == Some(true)
}

/// Returns the endpoints of the Service's first family with their ports, the ready ones first. As in Kubernetes,
/// terminating pods and pods without any of the Service's ports are left out.
fn listed<'a>(service: &Object, wanted: &'a Groups) -> Vec<(&'a str, Endpoint<'a>)> {
    let spec = ServiceSpec::new(service.spec());
    let family = spec.ip_families().first().unwrap_or("IPv4");
    let needs_ports = !spec.ports().is_empty();
    let mut listed: Vec<_> = wanted
        .iter()
        .filter(|(group_key, _)| group_key.family == family && !(needs_ports && group_key.ports == "[]"))
        .flat_map(|(group_key, endpoints)| {
            endpoints
                .iter()
                .map(|one| (group_key.ports.as_str(), Endpoint::new(&one.json)))
        })
        .filter(|(_, one)| is_ready(*one) || one.conditions().terminating() != Some(true))
        .collect();
    listed.sort_by_cached_key(|&(_, one)| (!is_ready(one), one.addresses().first()));
    listed
}

fn subsets(listed: &[(&str, Endpoint<'_>)]) -> Value {
    let mut by_ports: BTreeMap<&str, BTreeMap<&str, Vec<Value>>> = BTreeMap::new();
    for &(ports, endpoint) in listed {
        let field = if is_ready(endpoint) {
            EndpointSubset::ADDRESSES.name
        } else {
            EndpointSubset::NOT_READY_ADDRESSES.name
        };
        let address = with_shared_fields(json!({"ip": endpoint.addresses().first()}), endpoint.json());
        by_ports
            .entry(ports)
            .or_default()
            .entry(field)
            .or_default()
            .push(address);
    }

    let subsets = by_ports.into_iter().map(|(ports, mut subset)| {
        for mut port in serde_json::from_str::<Vec<Map<String, Value>>>(ports).unwrap_or_default() {
            port.retain(|_, value| value != "");
            subset.entry(EndpointSubset::PORTS.name).or_default().push(port.into());
        }
        subset.into_iter().collect::<Value>()
    });
    subsets.collect()
}
