//! Reads the endpoints of a Service without a selector from its Endpoints object.
use crate::{
    GroupKey, Groups,
    endpoint::{Endpoint, family, with_shared_fields},
};
use sampan_sdk::{
    Value,
    controller::Object,
    pod_model::well_known::SKIP_MIRROR as SKIP,
    serde_json::json,
    views::{EndpointPort, EndpointSubsetPort, Endpoints},
};
use std::net::IpAddr;

pub fn endpoints(object: &Object) -> Groups {
    let mut groups = Groups::new();
    if object.labels().get(SKIP).is_some_and(|value| value == "true") {
        return groups;
    }

    for subset in Endpoints::new(&object.json).subsets() {
        let ports = subset.ports().iter().map(port).collect::<Value>().to_string();
        for (addresses, ready) in [(subset.addresses(), true), (subset.not_ready_addresses(), false)] {
            for address in addresses {
                let Ok(ip) = address.ip().parse::<IpAddr>() else {
                    continue;
                };
                let json = json!({"addresses": [ip.to_string()], "conditions": {"ready": ready}});
                let json = with_shared_fields(json, address.json());
                let key = GroupKey {
                    family: family(ip),
                    ports: ports.clone(),
                };
                groups.entry(key).or_default().push(Endpoint { json });
            }
        }
    }
    groups
}

/// Returns a port with the defaults of a slice, so that it equals the stored one.
fn port(port: EndpointSubsetPort<'_>) -> Value {
    let mut json =
        json!({"name": port.name(), "port": port.json()[EndpointSubsetPort::PORT], "protocol": port.protocol()});
    if let Some(application) = port.app_protocol() {
        json[EndpointPort::APP_PROTOCOL] = json!(application);
    }
    json
}
