//! Endpoints and EndpointSlices. Only controllers may write loopback addresses, which the pods of a node without root have.
mod managed;

use crate::{
    Causes, Document, FieldValue, Strategy, formats,
    names::{bad_dns_label, is_dns_label},
    type_table::Scope,
};
use sampan_api::{
    is_name,
    views::{
        Endpoint, EndpointAddress, EndpointPort, EndpointSlice, EndpointSubset, EndpointSubsetPort, Endpoints, ForNode,
        ForZone, ObjectReference,
    },
};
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
            not_loopback("ip", EndpointAddress::new(address).ip(), causes)
        }),
        ("Endpoint", Scope::Client, hints),
        ("EndpointPort", Scope::Client, |port, causes| {
            let name = Some(EndpointPort::new(port).name()).filter(|name| !name.is_empty());
            causes.formats("name", &formats::DNS_LABEL, name);
        }),
    ],
    columns: &[
        NAME,
        standard("ENDPOINTS", |o, _| {
            first(Endpoints::new(o).subsets().iter().flat_map(ready_sockets), "<none>")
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
        standard("ADDRESSTYPE", |o, _| EndpointSlice::new(o).address_type().to_owned()),
        standard("PORTS", |o, _| {
            first(EndpointSlice::new(o).ports().iter().map(endpoint_port), "<unset>")
        }),
        standard("ENDPOINTS", |o, _| {
            first(EndpointSlice::new(o).endpoints().iter().flat_map(addresses), "<unset>")
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn validate(object: &Document, causes: &mut Causes) {
    for (at, subset) in object.get(Endpoints::SUBSETS).iter().enumerate() {
        let lists = [
            ("addresses", subset.addresses()),
            ("notReadyAddresses", subset.not_ready_addresses()),
        ];
        for (field, addresses) in lists {
            for (number, one) in addresses.iter().enumerate() {
                let field = format_args!("subsets[{at}].{field}[{number}].ip");
                address(field, one.ip(), one.target_ref(), causes);
            }
        }
        if lists.iter().all(|(_, addresses)| addresses.is_empty()) {
            causes.add(format!("subsets[{at}]"), "required: addresses or notReadyAddresses");
        }

        let needs_names = subset.ports().len() > 1;
        for (number, one) in subset.ports().iter().enumerate() {
            port(&format!("subsets[{at}].ports[{number}]"), one, needs_names, causes);
        }
    }
}

/// Refuses the ports and addresses that nodes could not serve.
fn validate_slice(slice: &Document, causes: &mut Causes) {
    for (at, port) in slice.get(EndpointSlice::PORTS).iter().enumerate() {
        if let Some(number) = port.port().filter(|number| *number != 0) {
            causes.port_number(format_args!("ports[{at}].port"), number);
        }
    }

    if slice.get(EndpointSlice::ADDRESS_TYPE) == EndpointSlice::ADDRESS_TYPE_FQDN {
        return;
    }
    for (at, endpoint) in slice.get(EndpointSlice::ENDPOINTS).iter().enumerate() {
        for (number, ip) in endpoint.addresses().iter().enumerate() {
            let field = format_args!("endpoints[{at}].addresses[{number}]");
            address(field, ip, endpoint.target_ref(), causes);
        }
    }
}

fn address(field: impl Display, text: &str, target: ObjectReference<'_>, causes: &mut Causes) {
    let is_link_local = |ip| match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    let is_of_host = |ip: IpAddr| !ip.is_unspecified() && !ip.is_multicast();
    // A pod on the host's network has its node's address, which may be link-local.
    let is_pod = target.kind() == "Pod";

    if !text
        .parse()
        .is_ok_and(|ip| is_of_host(ip) && (is_pod || !is_link_local(ip)))
    {
        let message = format!("\"{text}\" is not a routable address of a host: expected one such as 192.0.2.1");
        causes.add(field, message);
    }
}

fn port(path: &str, port: EndpointSubsetPort<'_>, needs_name: bool, causes: &mut Causes) {
    causes.port_number(format_args!("{path}.port"), port.port());
    match port.name() {
        "" if needs_name => causes.add(format!("{path}.name"), "required where there are several ports"),
        name if name.is_empty() || is_dns_label(name) => {}
        name => causes.add(format!("{path}.name"), bad_dns_label(name, "name of a port")),
    }
}

fn addresses(endpoint: Endpoint<'_>) -> impl Iterator<Item = String> {
    endpoint.addresses().as_slice().iter().map(plain)
}

/// Returns each ready address of a subset with each of its ports.
fn ready_sockets(subset: EndpointSubset<'_>) -> Vec<String> {
    let addresses = || subset.addresses().iter().map(EndpointAddress::ip);
    if subset.ports().is_empty() {
        return addresses().map(str::to_owned).collect();
    }

    let with_port = |port: i64| {
        addresses().map(move |ip| {
            if ip.contains(':') {
                format!("[{ip}]:{port}")
            } else {
                format!("{ip}:{port}")
            }
        })
    };
    subset.ports().iter().flat_map(|port| with_port(port.port())).collect()
}

/// Returns the number or name of a port. A port without either means all ports.
fn endpoint_port(port: EndpointPort<'_>) -> String {
    match port.port().unwrap_or(0) {
        0 => or_else(port.name(), "*"),
        number => number.to_string(),
    }
}

fn not_loopback(field: impl Display, text: &str, causes: &mut Causes) {
    let is_wrong = text.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    causes.add_if(is_wrong, field, format_args!("{text} is an address of the loopback"));
}

fn validate_addresses(stored: Option<&Document>, slice: &Document, causes: &mut Causes) {
    let family = slice.get(EndpointSlice::ADDRESS_TYPE);
    let stored_family = stored.and_then(|stored| stored[EndpointSlice::ADDRESS_TYPE.name].as_str());
    if stored_family.is_some_and(|stored| stored != family) {
        causes.immutable("addressType", ": delete the object and create it again");
    }

    for (at, endpoint) in slice.get(EndpointSlice::ENDPOINTS).iter().enumerate() {
        let field = format_args!("endpoints[{at}].addresses");
        for text in endpoint.addresses().json().strings() {
            not_loopback(field, text, causes);
            let is_right = match family {
                EndpointSlice::ADDRESS_TYPE_FQDN => {
                    text.trim_end_matches('.').contains('.') && is_name(text.trim_end_matches('.'))
                }
                _ => text.contains(':') == (family == EndpointSlice::ADDRESS_TYPE_IPV6),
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
    let hints = Endpoint::new(endpoint).hints();
    hinted_names(
        "hints.forZones",
        &formats::LABEL_VALUE,
        hints.for_zones().iter().map(ForZone::name),
        causes,
    );
    hinted_names(
        "hints.forNodes",
        &formats::NAME,
        hints.for_nodes().iter().map(ForNode::name),
        causes,
    );
}

fn hinted_names<'a>(
    field: &str,
    format: &formats::Format,
    mut names: impl Iterator<Item = &'a str> + Clone,
    causes: &mut Causes,
) {
    causes.formats(field, format, names.clone());

    let mut seen = HashSet::new();
    causes.add_if(!names.all(|name| seen.insert(name)), field, "has a name twice");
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
