//! Finds the ready endpoints of a Service's port, for the connections that a server makes itself.
use sampan_api::{
    LabelSelector, Object, Selection,
    views::{EndpointPort, EndpointSlice, ServicePort, ServiceSpec},
};
use sampan_state::Snapshot;
use serde_json::Value;

/// A ready endpoint.
pub struct Endpoint {
    /// The name of its pod, if that is in the Service's namespace.
    pub pod: Option<String>,
    pub address: String,
    pub port: u16,
}

/// Returns the ready endpoints of the first TCP port of a Service that `is_wanted` accepts by its name and number; `None` if
/// there is no such port.
pub fn ready(state: &Snapshot, service: &Object, is_wanted: impl Fn(&str, u16) -> bool) -> Option<Vec<Endpoint>> {
    let spec = service.field_value("spec");
    let ports = ServiceSpec::new(&spec).ports().iter();
    let served = ports
        .filter(|port| port.protocol() == ServicePort::PROTOCOL_TCP)
        .find(|port| number(&port.json()[ServicePort::PORT]).is_some_and(|number| is_wanted(port.name(), number)))?;

    let meta = &service.metadata;
    let slices = Selection {
        namespace: meta.namespace.clone(),
        labels: LabelSelector::parse(&format!("kubernetes.io/service-name={}", meta.name)).ok()?,
        ..Selection::of("endpointslices.discovery.k8s.io")
    };

    let mut found = Vec::new();
    for (_, slice) in state.list(&slices) {
        let ports = slice.field_value(EndpointSlice::PORTS.name);
        let port = EndpointSlice::PORTS
            .read(&ports)
            .iter()
            .find(|port| port.name() == served.name());
        let Some(port) = port.and_then(|port| number(&port.json()[EndpointPort::PORT])) else {
            continue;
        };

        let endpoints = slice.field_value(EndpointSlice::ENDPOINTS.name);
        let endpoints = EndpointSlice::ENDPOINTS.read(&endpoints).iter();
        for endpoint in endpoints.filter(|endpoint| endpoint.conditions().ready() != Some(false)) {
            let target = endpoint.target_ref();
            let is_own_pod = target.kind() == "Pod" && ["", &meta.namespace].contains(&target.namespace());
            found.push(Endpoint {
                pod: is_own_pod.then(|| target.name().to_owned()),
                address: endpoint.addresses().first().unwrap_or_default().to_owned(),
                port,
            });
        }
    }
    Some(found)
}

/// Returns `None` for an absent port, and for one out of range.
fn number(port: &Value) -> Option<u16> {
    port.as_u64()?.try_into().ok()
}
