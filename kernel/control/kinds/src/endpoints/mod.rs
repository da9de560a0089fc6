//! Endpoints and EndpointSlices. Only controllers may write loopback addresses, which the pods of a node without root have.
mod managed;

use crate::{
    Causes, Document, FieldValue, Strategy, formats,
    names::{bad_dns_label, is_dns_label},
    type_table::Scope,
};
use sampan_api::is_name;
use sampan_printers::{
    columns::{AGE, NAME, first, or_else, standard},
    json::plain,
};
use serde_json::Value;
use std::{collections::HashSet, fmt::Display, net::IpAddr};

pub(crate) const ENDPOINTS: Strategy = Strategy {
    kinds: &["Endpoints"],
    validate,
    type_rules: &[
        ("EndpointAddress", Scope::Client, |address, causes| {
            not_loopback("ip", address["ip"].text(), causes)
        }),
        ("Endpoint", Scope::Client, hints),
        ("EndpointPort", Scope::Client, |port, causes| {
            let name = Some(port["name"].text()).filter(|name| !name.is_empty());
            causes.formats("name", &formats::DNS_LABEL, name);
        }),
    ],
    columns: &[
        NAME,
        standard("ENDPOINTS", |o, _| {
            first(o["subsets"].items().iter().flat_map(ready_sockets), "<none>")
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

pub(crate) const ENDPOINT_SLICE: Strategy = Strategy {
    kinds: &["EndpointSlice"],
    keep_protected: managed::keep_protected,
    validate_manifest: validate_slice,
    validate_client: validate_addresses,
    columns: &[
        NAME,
        standard("ADDRESSTYPE", |o, _| o["addressType"].text().to_owned()),
        standard("PORTS", |o, _| {
            first(o["ports"].items().iter().map(endpoint_port), "<unset>")
        }),
        standard("ENDPOINTS", |o, _| {
            first(o["endpoints"].items().iter().flat_map(addresses), "<unset>")
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn validate(object: &Document, causes: &mut Causes) {
    for (at, subset) in object["subsets"].indexed() {
        let mut count = 0;
        for field in ["addresses", "notReadyAddresses"] {
            for (number, one) in subset[field].indexed() {
                address(
                    format_args!("subsets[{at}].{field}[{number}].ip"),
                    one["ip"].text(),
                    one,
                    causes,
                );
                count += 1;
            }
        }
        if count == 0 {
            causes.add(format!("subsets[{at}]"), "required: addresses or notReadyAddresses");
        }
        let needs_names = subset["ports"].items().len() > 1;
        for (number, one) in subset["ports"].indexed() {
            port(&format!("subsets[{at}].ports[{number}]"), one, needs_names, causes);
        }
    }
}

/// Refuses the ports and addresses that nodes could not serve.
fn validate_slice(slice: &Document, causes: &mut Causes) {
    for (at, port) in slice["ports"].indexed() {
        if port["port"].number() != 0 {
            causes.port_number(format_args!("ports[{at}].port"), port["port"].number());
        }
    }
    for (at, endpoint) in slice["endpoints"].indexed().filter(|_| slice["addressType"] != "FQDN") {
        for (number, ip) in endpoint["addresses"].indexed() {
            address(
                format_args!("endpoints[{at}].addresses[{number}]"),
                ip.text(),
                endpoint,
                causes,
            );
        }
    }
}

fn address(field: impl Display, text: &str, endpoint: &Value, causes: &mut Causes) {
    let is_link_local = |ip| match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    let is_of_host = |ip: IpAddr| !ip.is_unspecified() && !ip.is_multicast();
    // A pod on the host's network has its node's address, which may be link-local.
    let is_pod = endpoint["targetRef"]["kind"] == "Pod";
    if !text
        .parse()
        .is_ok_and(|ip| is_of_host(ip) && (is_pod || !is_link_local(ip)))
    {
        let message = format!("\"{text}\" is not a routable address of a host: expected one such as 192.0.2.1");
        causes.add(field, message);
    }
}

fn port(path: &str, port: &Value, needs_name: bool, causes: &mut Causes) {
    causes.port_number(format_args!("{path}.port"), port["port"].number());
    match port["name"].text() {
        "" if needs_name => causes.add(format!("{path}.name"), "required where there are several ports"),
        name if name.is_empty() || is_dns_label(name) => {}
        name => causes.add(format!("{path}.name"), bad_dns_label(name, "name of a port")),
    }
}

fn addresses(endpoint: &Value) -> impl Iterator<Item = String> {
    endpoint["addresses"].items().iter().map(plain)
}

/// Returns each ready address of a subset with each of its ports.
fn ready_sockets(subset: &Value) -> Vec<String> {
    let addresses = || subset["addresses"].items().iter().map(|address| address["ip"].text());
    let with_port = |port: &Value| {
        let port = port["port"].number();
        addresses().map(move |ip| {
            if ip.contains(':') {
                format!("[{ip}]:{port}")
            } else {
                format!("{ip}:{port}")
            }
        })
    };
    match subset["ports"].items() {
        [] => addresses().map(str::to_owned).collect(),
        ports => ports.iter().flat_map(with_port).collect(),
    }
}

/// Returns the number or name of a port. A port without either means all ports.
fn endpoint_port(port: &Value) -> String {
    match port["port"].number() {
        0 => or_else(port["name"].text(), "*"),
        number => number.to_string(),
    }
}

fn not_loopback(field: impl Display, text: &str, causes: &mut Causes) {
    let is_wrong = text.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    causes.add_if(is_wrong, field, format_args!("{text} is an address of the loopback"));
}

fn validate_addresses(stored: Option<&Document>, slice: &Document, causes: &mut Causes) {
    let family = slice["addressType"].text();
    let stored_family = stored.and_then(|stored| stored["addressType"].as_str());
    if stored_family.is_some_and(|stored| stored != family) {
        causes.immutable("addressType", ": delete the object and create it again");
    }

    for (at, endpoint) in slice["endpoints"].indexed() {
        let field = format_args!("endpoints[{at}].addresses");
        for text in endpoint["addresses"].strings() {
            not_loopback(field, text, causes);
            let is_right = match family {
                "FQDN" => text.trim_end_matches('.').contains('.') && is_name(text.trim_end_matches('.')),
                _ => text.contains(':') == (family == "IPv6"),
            };
            causes.add_if(
                !is_right,
                field,
                format_args!("\"{text:.128}\" is not of the type {family}"),
            );
        }
    }
}

fn hints(endpoint: &Value, causes: &mut Causes) {
    for (list, format) in [("forZones", &formats::LABEL_VALUE), ("forNodes", &formats::NAME)] {
        let (field, mut seen) = (format_args!("hints.{list}"), HashSet::new());
        let names = || endpoint["hints"][list].items().iter().map(|hint| hint["name"].text());
        causes.formats(field, format, names());
        causes.add_if(!names().all(|name| seen.insert(name)), field, "has a name twice");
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

    #[test]
    fn a_slice_that_nodes_cannot_read_is_refused() {
        let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": {"name": "db"},
            "addressType": "IPv4", "endpoints": [{"addresses": ["192.0.2.1", "0.0.0.0"]}],
            "ports": [{"port": 70_000}, {"protocol": "HTTP"}]});
        let expected = ["ports[0].port", "endpoints[0].addresses[1]", "ports[1].protocol"];
        assert_eq!(crate::testing::wrong_fields(&slice), expected);
    }
}
