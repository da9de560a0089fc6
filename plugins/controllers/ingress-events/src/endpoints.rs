//! Finds the endpoints to which the proxy sends no requests.
use crate::problem::Problem;
use network_annotations::ingress::may_be_backend;
use sampan_sdk::{
    controller::{Object, Query, Snapshot},
    pod_model::well_known,
    serde_json::json,
    views::{EndpointSlice, ServiceSpec},
};

pub const SLICES: &str = "endpointslices.discovery.k8s.io";

/// Selects the slices that may list other addresses than those of pods.
pub const NOT_OF_PODS: &str = "endpointslice.kubernetes.io/managed-by!=endpointslice-controller.k8s.io";

/// Returns the first address of a Service without a selector that no backend may have.
pub fn forbidden(service: &Object, snapshot: &dyn Snapshot) -> Option<Problem> {
    if !ServiceSpec::new(service.spec()).selector().is_empty() {
        return None;
    }

    let labels = json!({well_known::SERVICE_NAME: service.name()});
    let slices = snapshot.list(&Query::in_namespace(SLICES, &service.key.namespace).matching_labels(&labels));
    let endpoints = slices
        .iter()
        .flat_map(|slice| EndpointSlice::new(&slice.json).endpoints());
    // The node of such an endpoint reaches it at another address.
    let endpoints =
        endpoints.filter(|one| !(one.addresses().first() == Some("127.0.0.1") && one.node_name().is_some()));
    let mut addresses = endpoints.filter_map(|endpoint| endpoint.addresses().first());
    let address = addresses.find(|text| text.parse().is_ok_and(|address| !may_be_backend(address)))?;
    Some(Problem {
        reason: "EndpointUnsupported",
        message: format!(
            "the endpoint {address} of Service \"{}\" gets no requests, because the proxy connects to no loopback, \
             link-local, multicast or metadata address: use an address at which other machines reach it",
            service.name()
        ),
    })
}
