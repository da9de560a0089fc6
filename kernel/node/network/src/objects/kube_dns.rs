//! Makes the Service `kube-dns` lead to this node's DNS server.
//!
//! Its endpoint differs on each node, so the cluster has no EndpointSlice for it. The node adds one to its own copy of the
//! objects, and every network plugin, also an older one, serves the Service like any other.
use super::endpoints;
use sampan_api::{
    Key, Object,
    views::{EndpointPort, IntOrString, ServicePort, ServiceSpec},
};
use sampan_client::WatchEvent;
use serde_json::{Value, json};
use std::net::{IpAddr, SocketAddr};

/// Of the Service, and of the ConfigMap with the settings.
pub const NAMESPACE: &str = "kube-system";
pub const NAME: &str = "kube-dns";

/// The label that the servers give to the Service. One without it, or with a selector, is a user's.
const LABEL: &str = "sampan.dev/node-dns";

/// The uid of the node's own slices.
const UID: &str = "this-node";

pub const PORT: u16 = 53;

/// Returns the Service after an event of the Services, if the event concerns it: `Some(None)` if it does not lead to the
/// node's DNS server.
fn after(event: &WatchEvent) -> Option<Option<&Object>> {
    let is_named = |service: &Object| service.metadata.name == NAME && service.metadata.namespace == NAMESPACE;
    match event {
        WatchEvent::Applied(service) if is_named(service) => {
            let has_selector = !ServiceSpec::new(&service.field_value("spec")).selector().is_empty();
            let is_marked = service.metadata.labels.get(LABEL).is_some_and(|value| value == "true");
            Some((is_marked && !has_selector).then_some(&**service))
        }
        WatchEvent::Deleted(service) if is_named(service) => Some(None),
        _ => None,
    }
}

/// Returns the ports of a Service that lead to the port of DNS.
fn ports(spec: ServiceSpec<'_>) -> impl Iterator<Item = ServicePort<'_>> {
    let target = Some(IntOrString::Int(PORT.into()));
    spec.ports().iter().filter(move |port| port.target_port() == target)
}

/// Returns the port of an EndpointSlice that serves a port of its Service at this number.
pub fn slice_port(port: ServicePort<'_>, number: i64) -> Value {
    json!({
        EndpointPort::NAME: port.name(),
        EndpointPort::PROTOCOL: port.json()[ServicePort::PROTOCOL],
        EndpointPort::PORT: number,
    })
}

/// Returns the addresses at which the Service leads to the node's DNS server, if these events of the Services concern it.
pub fn addresses(events: &[WatchEvent]) -> Option<Vec<SocketAddr>> {
    let service = events.iter().rev().find_map(after)?;
    let spec = service.map(|service| service.field_value("spec")).unwrap_or_default();
    let spec = ServiceSpec::new(&spec);

    let mut all = Vec::new();
    for address in spec.cluster_ips().iter().filter_map(|text| text.parse::<IpAddr>().ok()) {
        let numbers = ports(spec).filter_map(|port| u16::try_from(port.port()).ok());
        all.extend(numbers.map(|number| SocketAddr::new(address, number)));
    }
    all.dedup();
    Some(all)
}

/// This node as the endpoint of Services.
pub struct NodeEndpoint {
    pub node: String,
    /// Its addresses towards its pods, one for each family.
    pub addresses: Vec<IpAddr>,
}

impl NodeEndpoint {
    /// Returns the changes of the node's own slices that follow from the events of a resource. They must be applied first.
    /// Adds these slices to a list of the cluster's, which would remove them.
    pub fn slices(&self, resource: &str, events: &mut [WatchEvent]) -> Vec<WatchEvent> {
        if resource == endpoints::RESOURCE
            && let Some(WatchEvent::Synced(uids)) = events.last_mut()
        {
            uids.insert(UID.to_owned());
        }
        if resource != "services" {
            return Vec::new();
        }
        let Some(service) = events.iter().rev().find_map(after) else {
            return Vec::new();
        };

        let service = service.map(|service| {
            let spec = service.field_value("spec");
            let ports = ports(ServiceSpec::new(&spec)).map(|port| slice_port(port, PORT.into()));
            (service, ports.collect())
        });
        self.slices_of(&Key::new("services", NAMESPACE, NAME), service)
    }

    /// Returns the events that make this node the endpoint of a Service, with these ports of a slice, or else end that.
    pub fn slices_of(&self, key: &Key, service: Option<(&Object, Vec<Value>)>) -> Vec<WatchEvent> {
        let slice = |address: &IpAddr| {
            let family = if address.is_ipv4() { "IPv4" } else { "IPv6" };
            let name = format!("{}.{UID}.{}", key.name, family.to_ascii_lowercase());
            let slice = json!({
                "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
                "metadata": {"name": name, "namespace": &*key.namespace, "uid": UID,
                    "labels": {endpoints::SERVICE_NAME: &*key.name}},
                "addressType": family,
                "endpoints": [{"addresses": [address], "conditions": {"ready": true}, "nodeName": self.node}],
                "ports": service.as_ref().map(|(_, ports)| ports),
            });
            let mut slice = Box::new(Object::from_value(&slice).ok()?);
            let Some((service, _)) = &service else {
                return Some(WatchEvent::Deleted(slice));
            };
            slice.metadata.resource_version = service.metadata.resource_version;
            Some(WatchEvent::Applied(slice))
        };
        self.addresses.iter().filter_map(slice).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_node_plugins::ObjectIndex;
    use std::collections::HashSet;

    fn service(labels: Value, selector: Value) -> WatchEvent {
        let ports = json!([{"name": "dns", "port": 53, "protocol": "UDP", "targetPort": 53},
            {"name": "metrics", "port": 9153, "protocol": "TCP", "targetPort": 9153}]);
        let service = json!({"apiVersion": "v1", "kind": "Service",
            "metadata": {"name": NAME, "namespace": NAMESPACE, "labels": labels},
            "spec": {"clusterIPs": ["10.96.0.10"], "ports": ports, "selector": selector}});
        WatchEvent::Applied(Box::new(Object::from_value(&service).unwrap()))
    }

    #[test]
    fn the_node_is_the_endpoint_unless_the_service_is_a_users() {
        let endpoint = NodeEndpoint {
            node: "n1".to_owned(),
            addresses: vec![IpAddr::from([10, 42, 0, 1])],
        };
        let mut objects = ObjectIndex::default();
        let mut take = |resource: &str, event: WatchEvent| {
            let mut events = vec![event];
            for slice in endpoint.slices(resource, &mut events) {
                objects.take(endpoints::RESOURCE, slice);
            }
            objects.take(resource, events.remove(0));
            Vec::from_iter(objects.of(endpoints::RESOURCE).map(|(_, slice)| slice.to_value()))
        };
        let marked = || json!({LABEL: "true"});
        for users in [
            service(marked(), json!({"k8s-app": "kube-dns"})),
            service(json!({}), Value::Null),
        ] {
            let own = service(marked(), Value::Null);
            let at = SocketAddr::from(([10, 96, 0, 10], 53));
            assert_eq!(addresses(std::slice::from_ref(&own)), Some(vec![at]));
            take("services", own);
            let slices = take(endpoints::RESOURCE, WatchEvent::Synced(HashSet::new()));
            assert_eq!(slices[0]["endpoints"][0]["addresses"], json!(["10.42.0.1"]));
            assert_eq!(
                slices[0]["ports"],
                json!([{"name": "dns", "port": 53, "protocol": "UDP"}])
            );
            assert_eq!(addresses(std::slice::from_ref(&users)), Some(Vec::new()));
            assert!(take("services", users).is_empty());
        }
    }
}
