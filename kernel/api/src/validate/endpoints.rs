//! Kubernetes' rules of Endpoints. Loopback addresses are accepted, since pods of a node without root have them.
use super::{
    add, list,
    names::{bad_dns_label, is_dns_label, port_number},
    one_of,
};
use crate::Cause;
use ::core::net::IpAddr;
use serde_json::Value;

pub(super) fn endpoints(object: &Value, causes: &mut Vec<Cause>) {
    for (at, subset) in list(&object["subsets"]) {
        let mut count = 0;
        for field in ["addresses", "notReadyAddresses"] {
            for (number, one) in list(&subset[field]) {
                address(&format!("subsets[{at}].{field}[{number}]"), one, causes);
                count += 1;
            }
        }
        if count == 0 {
            add(
                format!("subsets[{at}]"),
                "required: addresses or notReadyAddresses",
                causes,
            );
        }
        let needs_names = list(&subset["ports"]).count() > 1;
        for (number, one) in list(&subset["ports"]) {
            port(&format!("subsets[{at}].ports[{number}]"), one, needs_names, causes);
        }
    }
}

fn address(path: &str, address: &Value, causes: &mut Vec<Cause>) {
    let text = address["ip"].as_str().unwrap_or_default();
    let is_link_local = |ip| match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    let is_of_host = |ip: IpAddr| !ip.is_unspecified() && !ip.is_multicast();
    // A pod on the host's network has its node's address, which may be link-local.
    let is_pod = address["targetRef"]["kind"] == "Pod";
    if !text
        .parse()
        .is_ok_and(|ip| is_of_host(ip) && (is_pod || !is_link_local(ip)))
    {
        let message = format!("\"{text}\" is not a routable address of a host: expected one such as 192.0.2.1");
        add(format!("{path}.ip"), message, causes);
    }
}

fn port(path: &str, port: &Value, needs_name: bool, causes: &mut Vec<Cause>) {
    one_of(
        &format!("{path}.protocol"),
        &port["protocol"],
        &["TCP", "UDP", "SCTP"],
        causes,
    );
    if let Err(message) = port_number(port["port"].as_i64().unwrap_or_default()) {
        add(format!("{path}.port"), message, causes);
    }
    match port["name"].as_str().unwrap_or_default() {
        "" if needs_name => add(format!("{path}.name"), "required where there are several ports", causes),
        name if name.is_empty() || is_dns_label(name) => {}
        name => add(format!("{path}.name"), bad_dns_label(name, "name of a port"), causes),
    }
}

#[cfg(test)]
mod tests {
    use crate::validate::manifest;
    use serde_json::{Value, json};

    fn wrong_fields(subset: Value) -> Vec<String> {
        let object = json!({"apiVersion": "v1", "kind": "Endpoints", "metadata": {"name": "db"}, "subsets": [subset]});
        let causes = manifest(object.to_string().as_bytes()).map_or_else(|error| error.causes, |_| Vec::new());
        causes.into_iter().map(|cause| cause.field).collect()
    }

    #[test]
    fn endpoints_have_addresses_and_valid_ports() {
        let addresses = json!([{"ip": "192.0.2.1"}, {"ip": "2001:db8::1"}]);
        assert!(wrong_fields(json!({"addresses": addresses, "ports": [{"port": 5432}]})).is_empty());
        assert_eq!(wrong_fields(json!({"ports": [{"port": 1}]})), ["subsets[0]"]);
        for ip in ["db.example", "0.0.0.0", "224.0.0.1", "fe80::1"] {
            assert_eq!(
                wrong_fields(json!({"addresses": [{"ip": ip}]})),
                ["subsets[0].addresses[0].ip"]
            );
        }
        assert_eq!(
            wrong_fields(json!({"addresses": addresses, "ports": [{"port": 1}, {"name": "b", "port": 70_000}]})),
            ["subsets[0].ports[0].name", "subsets[0].ports[1].port"]
        );
    }
}
