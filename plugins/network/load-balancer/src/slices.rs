//! Lists the nodes as the endpoints of a proxy's Service. MetalLB announces no Service without a ready endpoint.
use crate::{SLICES, address_of, families, nodes::SERVICE_NAME, takes_traffic};
use sampan_sdk::{
    Value,
    controller::{Object, Plan, Query, Snapshot},
    pod_model::well_known::SLICE_MANAGED_BY as MANAGED_BY,
    serde_json::json,
    views::EndpointSlice,
};

const MANAGER: &str = "load-balancer.sampan.dev";

/// The API's limit for one slice.
const MAX_ENDPOINTS: usize = 1000;

/// Keeps one slice for each address family of a Service if `is_wanted`, and none otherwise.
pub fn reconcile(plan: &mut Plan, service: &Object, is_wanted: bool, nodes: &[Object], snapshot: &dyn Snapshot) {
    let mut existing = snapshot.list(&Query::owned(SLICES, service).matching_labels(&json!({MANAGED_BY: MANAGER})));
    existing.retain(|slice| !slice.is_deleting());
    for is_v6 in families(service).into_iter().filter(|_| is_wanted) {
        let endpoints = endpoints(is_v6, nodes);
        if endpoints.is_empty() {
            continue;
        }

        let family = if is_v6 { "IPv6" } else { "IPv4" };
        if let Some(index) = existing
            .iter()
            .position(|slice| EndpointSlice::new(&slice.json).address_type() == family)
        {
            plan.patch(&existing.remove(index), json!({"endpoints": endpoints}));
        } else {
            let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
                "metadata": {"generateName": format!("{}-", service.name()), "namespace": service.key.namespace,
                    "labels": {SERVICE_NAME: service.name(), MANAGED_BY: MANAGER},
                    "ownerReferences": [service.controller_owner_ref()]},
                "addressType": family, "ports": [], "endpoints": endpoints});
            plan.create(SLICES, &service.key.namespace, slice);
        }
    }
    existing.iter().for_each(|slice| plan.delete(slice));
}

fn endpoints(is_v6: bool, nodes: &[Object]) -> Vec<Value> {
    let endpoint = |node: &Object| {
        let address = address_of(node, is_v6)?.to_string();
        Some(json!({"addresses": [address], "nodeName": node.name(), "conditions": {"ready": true}}))
    };
    let serving = nodes.iter().filter(|node| takes_traffic(node));
    serving.filter_map(endpoint).take(MAX_ENDPOINTS).collect()
}
