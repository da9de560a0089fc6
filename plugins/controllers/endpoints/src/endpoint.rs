//! Converts pods to endpoints of a Service.
use sampan_sdk::{
    controller::Object,
    pod_model::containers,
    serde_json::{Map, Value, json},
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
        let serving = pod.has_condition("Ready", "True");
        let terminating = pod.is_deleting();
        // A terminating pod is never ready, unless the Service publishes unready addresses.
        let ready = service.spec()["publishNotReadyAddresses"] == true || (serving && !terminating);
        let mut json = json!({
            "addresses": [address.to_string()],
            "conditions": {"ready": ready, "serving": serving, "terminating": terminating},
            "targetRef": {"kind": "Pod", "namespace": pod.key.namespace, "name": pod.name(), "uid": pod.uid()},
        });
        if let Some(node) = pod.spec()["nodeName"].as_str() {
            json["nodeName"] = json!(node);
        }
        if let Some(zone) = zone {
            json["zone"] = json!(zone);
        }
        // Nodes read the Service itself. These hints are for other proxies.
        if let Some(preference) = service.spec()["trafficDistribution"].as_str().filter(|_| ready) {
            if let Some(zone) = zone {
                json["hints"]["forZones"] = json!([{"name": zone}]);
            }
            if let Some(node) = pod.spec()["nodeName"]
                .as_str()
                .filter(|_| preference == "PreferSameNode")
            {
                json["hints"]["forNodes"] = json!([{"name": node}]);
            }
        }
        // The pod has a DNS name below the Service's, like the pods of a StatefulSet.
        let hostname = pod.spec()["hostname"].as_str().unwrap_or_default();
        if !hostname.is_empty() && pod.spec()["subdomain"] == service.name() {
            json["hostname"] = json!(hostname);
        }
        Endpoint { json }
    }
}

fn pod_addresses(pod: &Object) -> Vec<IpAddr> {
    let status = pod.status();
    let more = status["podIPs"].as_array().into_iter().flatten().map(|one| &one["ip"]);
    let mut found: Vec<IpAddr> = Vec::new();
    for text in std::iter::once(&status["podIP"]).chain(more) {
        if let Some(Ok(address)) = text.as_str().map(str::parse)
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
    let spec = service.spec();
    let texts = |field: &str| spec[field].as_array().into_iter().flatten().filter_map(Value::as_str);
    let mut families = Vec::from_iter(
        ["IPv4", "IPv6"]
            .into_iter()
            .filter(|known| texts("ipFamilies").any(|text| text == *known)),
    );
    if families.is_empty() {
        let own = spec["clusterIP"].as_str().into_iter().chain(texts("clusterIPs"));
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
    let ports = service.spec()["ports"].as_array().into_iter().flatten();
    ports.filter_map(|port| port_of(port, pod)).collect()
}

fn port_of(port: &Value, pod: &Object) -> Option<Value> {
    let protocol = port["protocol"].as_str().unwrap_or("TCP");
    let number = match &port["targetPort"] {
        Value::Null => port["port"].as_u64()?,
        Value::String(name) if !name.is_empty() => named(pod, name, protocol)?,
        target => target
            .as_u64()
            .filter(|number| *number > 0)
            .or_else(|| port["port"].as_u64())?,
    };
    let mut found = Map::new();
    found.insert("name".to_owned(), json!(port["name"].as_str().unwrap_or_default()));
    found.insert("port".to_owned(), json!(number));
    found.insert("protocol".to_owned(), json!(protocol));
    if let Some(application) = port["appProtocol"].as_str() {
        found.insert("appProtocol".to_owned(), json!(application));
    }
    Some(found.into())
}

/// Returns the number of a named port of the pod's containers or sidecars.
fn named(pod: &Object, name: &str, protocol: &str) -> Option<u64> {
    let containers = containers::long_running(pod.spec());
    let mut ports = containers.flat_map(|container| container["ports"].as_array().into_iter().flatten());
    let found = ports.find(|port| port["name"] == name && port["protocol"].as_str().unwrap_or("TCP") == protocol);
    found?["containerPort"].as_u64()
}

/// Adds the fields that an endpoint has in the same form in a slice and in an Endpoints object.
pub fn with_shared_fields(mut to: Value, from: &Value) -> Value {
    for field in ["hostname", "nodeName", "targetRef"] {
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
