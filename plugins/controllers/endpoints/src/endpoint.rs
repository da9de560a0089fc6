//! Converts pods to endpoints of a Service.
use sampan_sdk::{
    controller::Object,
    pod_model::containers,
    serde_json::{Value, json},
    views::{
        self, Container, ContainerPort, EndpointAddress, EndpointHints, EndpointPort, IntOrString, PodIP, PodSpec,
        PodStatus, ServicePort, ServiceSpec,
    },
};
use std::net::IpAddr;

/// An endpoint of a slice.
#[derive(Clone, Debug, PartialEq)]
pub struct Endpoint {
    pub json: Value,
}

/// Returns whether a pod is an endpoint: it has an address, and has not ended.
pub fn belongs(pod: &Object) -> bool {
    !pod_addresses(pod).is_empty() && !pod.is_finished()
}

impl Endpoint {
    pub fn new(service: &Object, pod: &Object, address: IpAddr, zone: Option<&str>) -> Self {
        let service_spec = ServiceSpec::new(service.spec());
        let spec = PodSpec::new(pod.spec());
        let node = spec.has(PodSpec::NODE_NAME).then(|| spec.node_name());

        let serving = pod.has_condition("Ready", "True");
        let terminating = pod.is_deleting();
        // A terminating pod is never ready, unless the Service publishes unready addresses.
        let ready = service_spec.publish_not_ready_addresses() || (serving && !terminating);
        let mut json = json!({
            "addresses": [address.to_string()],
            "conditions": {"ready": ready, "serving": serving, "terminating": terminating},
            "targetRef": {"kind": "Pod", "namespace": pod.key.namespace, "name": pod.name(), "uid": pod.uid()},
        });
        if let Some(node) = node {
            json[views::Endpoint::NODE_NAME] = json!(node);
        }
        if let Some(zone) = zone {
            json[views::Endpoint::ZONE] = json!(zone);
        }

        // Nodes read the Service itself. These hints are for other proxies.
        if let Some(preference) = service_spec.traffic_distribution().filter(|_| ready) {
            if let Some(zone) = zone {
                json[views::Endpoint::HINTS][EndpointHints::FOR_ZONES] = json!([{"name": zone}]);
            }
            if let Some(node) = node.filter(|_| preference == "PreferSameNode") {
                json[views::Endpoint::HINTS][EndpointHints::FOR_NODES] = json!([{"name": node}]);
            }
        }

        // The pod has a DNS name below the Service's, like the pods of a StatefulSet.
        if !spec.hostname().is_empty() && spec.subdomain() == service.name() {
            json[views::Endpoint::HOSTNAME] = json!(spec.hostname());
        }
        Endpoint { json }
    }
}

fn pod_addresses(pod: &Object) -> Vec<IpAddr> {
    let status = PodStatus::new(pod.status());
    let more = status.pod_ips().iter().map(PodIP::ip);
    let mut found: Vec<IpAddr> = Vec::new();
    for text in std::iter::once(status.pod_ip()).chain(more) {
        if let Ok(address) = text.parse()
            && !found.contains(&address)
        {
            found.push(address);
        }
    }
    found
}

pub fn family(address: IpAddr) -> &'static str {
    if address.is_ipv4() { "IPv4" } else { "IPv6" }
}

/// Returns the address families of a Service: those that it defines, or else those of its addresses.
pub fn families(service: &Object) -> Vec<&'static str> {
    let spec = ServiceSpec::new(service.spec());
    let mut families = Vec::from_iter(
        ["IPv4", "IPv6"]
            .into_iter()
            .filter(|known| spec.ip_families().contains(known)),
    );
    if families.is_empty() {
        let own = std::iter::once(spec.cluster_ip()).chain(spec.cluster_ips());
        families.extend(own.filter_map(|text| text.parse().ok()).map(family));
    }
    families
}

/// Returns a pod's address for each address family of the Service. If the Service has no family, the pod's first address is
/// used.
pub fn addresses(service: &Object, pod: &Object) -> Vec<(&'static str, IpAddr)> {
    let families = families(service);
    let mut found: Vec<(&'static str, IpAddr)> = Vec::new();
    for address in pod_addresses(pod) {
        let family = family(address);
        let wanted = families.contains(&family) || (families.is_empty() && found.is_empty());
        if wanted && found.iter().all(|(known, _)| *known != family) {
            found.push((family, address));
        }
    }
    found
}

/// Returns the pod's ports for the Service. A named port that the pod does not have is left out.
pub fn ports(service: &Object, pod: &Object) -> Value {
    let ports = ServiceSpec::new(service.spec()).ports().iter();
    ports.filter_map(|port| port_of(port, pod)).collect()
}

fn port_of(port: ServicePort<'_>, pod: &Object) -> Option<Value> {
    let number = match port.target_port() {
        Some(IntOrString::String(name)) if !name.is_empty() => named(pod, name, port.protocol())?,
        Some(IntOrString::Int(number)) if number > 0 => number,
        _ => port.has(ServicePort::PORT).then(|| port.port())?,
    };

    let mut found = json!({"name": port.name(), "port": number, "protocol": port.protocol()});
    if let Some(application) = port.app_protocol() {
        found[EndpointPort::APP_PROTOCOL] = json!(application);
    }
    Some(found)
}

/// Returns the number of a named port of the pod's containers or sidecars.
fn named(pod: &Object, name: &str, protocol: &str) -> Option<i64> {
    let containers = containers::long_running(pod.spec()).map(Container::new);
    let mut ports = containers.flat_map(Container::ports);
    let found = ports.find(|port| port.name() == name && port.protocol() == protocol);
    found.map(ContainerPort::container_port)
}

/// Adds the fields that an endpoint has in the same form in a slice and in an Endpoints object.
pub fn with_shared_fields(mut to: Value, from: &Value) -> Value {
    for field in [
        EndpointAddress::HOSTNAME.name,
        EndpointAddress::NODE_NAME.name,
        EndpointAddress::TARGET_REF.name,
    ] {
        if !from[field].is_null() {
            to[field] = from[field].clone();
        }
    }
    to
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::testing::object;

    #[test]
    fn hints_follow_the_traffic_distribution() {
        let hints = |preference: Option<&str>| {
            let service = object(
                "services",
                "web",
                json!({"trafficDistribution": preference, "publishNotReadyAddresses": true}),
            );
            let pod = object("pods", "web", json!({"nodeName": "n1"}));
            Endpoint::new(&service, &pod, IpAddr::from([10, 42, 0, 2]), Some("a")).json["hints"].take()
        };
        assert_eq!(hints(None), Value::Null);
        assert_eq!(hints(Some("PreferClose")), json!({"forZones": [{"name": "a"}]}));
        assert_eq!(hints(Some("PreferSameNode"))["forNodes"], json!([{"name": "n1"}]));
    }
}
