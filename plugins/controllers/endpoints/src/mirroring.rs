//! Reads the endpoints of a Service without a selector from its Endpoints object.
use crate::{
    GroupKey, Groups,
    endpoint::{Endpoint, family, with_shared_fields},
};
use sampan_sdk::{Value, controller::Object, items, pod_model::well_known::SKIP_MIRROR as SKIP, serde_json::json};
use std::net::IpAddr;

pub fn endpoints(object: &Object) -> Groups {
    let mut groups = Groups::new();
    if object.labels().get(SKIP).is_some_and(|value| value == "true") {
        return groups;
    }
    for subset in items(&object.json["subsets"]) {
        let ports = items(&subset["ports"]).iter().map(port).collect::<Value>().to_string();
        for (field, ready) in [("addresses", true), ("notReadyAddresses", false)] {
            for address in items(&subset[field]) {
                let Some(Ok(ip)) = address["ip"].as_str().map(str::parse::<IpAddr>) else {
                    continue;
                };
                let json = json!({"addresses": [ip.to_string()], "conditions": {"ready": ready}});
                let json = with_shared_fields(json, address);
                let (family, ports) = (family(ip), ports.clone());
                groups
                    .entry(GroupKey { family, ports })
                    .or_default()
                    .push(Endpoint { json });
            }
        }
    }
    groups
}

/// Returns a port with the defaults of a slice, so that it equals the stored one.
fn port(port: &Value) -> Value {
    let (name, protocol) = (port["name"].as_str(), port["protocol"].as_str());
    let mut json =
        json!({"name": name.unwrap_or_default(), "port": port["port"], "protocol": protocol.unwrap_or("TCP")});
    if let Some(application) = port["appProtocol"].as_str() {
        json["appProtocol"] = json!(application);
    }
    json
}
