//! Finds the endpoints outside of the cluster, to which the proxy sends no requests.
use crate::problems::{Problem, items};
use sampan_sdk::{
    controller::{Object, Query, Snapshot},
    serde_json::json,
};
use std::net::IpAddr;

pub const SLICES: &str = "endpointslices.discovery.k8s.io";

/// Selects the slices that may list other addresses than those of pods.
pub const NOT_OF_PODS: &str = "endpointslice.kubernetes.io/managed-by!=endpointslice-controller.k8s.io";

/// Returns the first endpoint of a Service without a selector that is neither a pod nor a node.
pub fn outside(service: &Object, snapshot: &dyn Snapshot) -> Option<Problem> {
    if service.spec()["selector"]
        .as_object()
        .is_some_and(|labels| !labels.is_empty())
    {
        return None;
    }
    let labels = json!({"kubernetes.io/service-name": service.name()});
    let slices = snapshot.list(&Query::in_namespace(SLICES, &service.key.namespace).matching_labels(&labels));
    let endpoints = slices.iter().flat_map(|slice| items(&slice.json["endpoints"]));
    let mut addresses = endpoints
        .filter_map(|endpoint| endpoint["addresses"][0].as_str())
        .peekable();
    addresses.peek()?;
    let nodes = snapshot.list(&Query::all("nodes").only(&["spec", "status.addresses"]));
    let address = addresses.find(|address| !nodes.iter().any(|node| has(node, address)))?;
    Some(Problem {
        reason: "EndpointUnsupported",
        message: format!(
            "the endpoint {address} of Service \"{}\" gets no requests, because it is neither a pod nor a node: run a proxy to \
             it in a pod",
            service.name()
        ),
    })
}

/// Returns whether an address is that of a node, or in the range of its pods.
fn has(node: &Object, address: &str) -> bool {
    let mut ranges = items(&node.spec()["podCIDRs"]).chain([&node.spec()["podCIDR"]]);
    items(&node.status()["addresses"]).any(|own| own["type"] == "InternalIP" && own["address"] == address)
        || ranges.any(|range| range.as_str().and_then(|range| contains(range, address)) == Some(true))
}

fn contains(range: &str, address: &str) -> Option<bool> {
    let (start, prefix) = range.split_once('/')?;
    let equal_bits = match (start.parse().ok()?, address.parse().ok()?) {
        (IpAddr::V4(start), IpAddr::V4(address)) => (start.to_bits() ^ address.to_bits()).leading_zeros(),
        (IpAddr::V6(start), IpAddr::V6(address)) => (start.to_bits() ^ address.to_bits()).leading_zeros(),
        _ => return None,
    };
    Some(equal_bits >= prefix.parse::<u32>().ok()?)
}
