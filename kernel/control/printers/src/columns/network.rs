//! Columns of Services, Endpoints, EndpointSlices, NetworkPolicies, Ingresses and IngressClasses.
use super::{AGE, Column, NAME, joined, or_else, or_none, selector, standard, wide};
use crate::json::{at, list, number, plain, text, texts};
use serde_json::Value;
use std::collections::BTreeSet;

pub static SERVICES: &[Column] = &[
    NAME,
    standard("TYPE", |o, _| or_else(text(o, "/spec/type"), "ClusterIP")),
    standard("CLUSTER-IP", |o, _| or_none(text(o, "/spec/clusterIP"))),
    standard("EXTERNAL-IP", |o, _| external_ip(o)),
    standard("PORT(S)", |o, _| service_ports(o)),
    AGE,
    wide("SELECTOR", |o, _| or_none(&joined(at(o, "/spec/selector")))),
];

pub static SERVICE_CIDRS: &[Column] = &[NAME, standard("CIDRS", |o, _| texts(o, "/spec/cidrs")), AGE];

pub static ADDRESSES: &[Column] = &[
    NAME,
    standard("PARENTREF", |o, _| {
        let part = |name: &str| o["spec"]["parentRef"][name].as_str().unwrap_or_default();
        let resource = [part("resource"), part("group")].join(".");
        let parts = [resource.trim_end_matches('.'), part("namespace"), part("name")];
        Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join("/")
    }),
];

pub static ENDPOINTS: &[Column] = &[
    NAME,
    standard("ENDPOINTS", |o, _| {
        first(list(o, "/subsets").iter().flat_map(ready_sockets), "<none>")
    }),
    AGE,
];

pub static ENDPOINT_SLICES: &[Column] = &[
    NAME,
    standard("ADDRESSTYPE", |o, _| text(o, "/addressType").to_owned()),
    standard("PORTS", |o, _| {
        first(list(o, "/ports").iter().map(endpoint_port), "<unset>")
    }),
    standard("ENDPOINTS", |o, _| {
        first(list(o, "/endpoints").iter().flat_map(addresses), "<unset>")
    }),
    AGE,
];

pub static POLICIES: &[Column] = &[
    NAME,
    standard("POD-SELECTOR", |o, _| selector(at(o, "/spec/podSelector"))),
    AGE,
];

pub static INGRESSES: &[Column] = &[
    NAME,
    standard("CLASS", |o, _| or_none(text(o, "/spec/ingressClassName"))),
    standard("HOSTS", |o, _| hosts(o)),
    standard("ADDRESS", |o, _| address(o)),
    standard("PORTS", |o, _| ports(o)),
    AGE,
];

pub static INGRESS_CLASSES: &[Column] = &[
    NAME,
    standard("CONTROLLER", |o, _| text(o, "/spec/controller").to_owned()),
    standard("PARAMETERS", |o, _| parameters(o)),
    AGE,
];

/// Maximum number of hosts, endpoints and ports in a cell.
const SHOWN: usize = 3;

/// Joins the first elements and adds the number of the others; returns `none` for an empty list.
pub fn first(all: impl Iterator<Item = String>, none: &str) -> String {
    let all: Vec<String> = all.collect();
    match all.split_at_checked(SHOWN) {
        Some((shown, rest)) if !rest.is_empty() => format!("{} + {} more...", shown.join(","), rest.len()),
        _ => or_else(&all.join(","), none),
    }
}

fn addresses(endpoint: &Value) -> impl Iterator<Item = String> {
    list(endpoint, "/addresses").iter().map(plain)
}

/// Returns each ready address of a subset with each of its ports.
fn ready_sockets(subset: &Value) -> Vec<String> {
    let addresses = || list(subset, "/addresses").iter().map(|address| text(address, "/ip"));
    let with_port = |port: &Value| {
        let port = number(port, "/port");
        addresses().map(move |ip| {
            if ip.contains(':') {
                format!("[{ip}]:{port}")
            } else {
                format!("{ip}:{port}")
            }
        })
    };
    match list(subset, "/ports") {
        [] => addresses().map(str::to_owned).collect(),
        ports => ports.iter().flat_map(with_port).collect(),
    }
}

/// Returns the number or name of a port. A port without either means all ports.
fn endpoint_port(port: &Value) -> String {
    match number(port, "/port") {
        0 => or_else(text(port, "/name"), "*"),
        number => number.to_string(),
    }
}

fn external_ip(service: &Value) -> String {
    match text(service, "/spec/type") {
        "ExternalName" => or_none(text(service, "/spec/externalName")),
        kind => {
            let given = list(service, "/spec/externalIPs").iter().map(plain);
            let balanced = list(service, "/status/loadBalancer/ingress").iter();
            let balanced = balanced.map(|i| or_else(text(i, "/ip"), text(i, "/hostname")));
            let all: Vec<_> = given.chain(balanced).filter(|ip| !ip.is_empty()).collect();
            let absent = if kind == "LoadBalancer" { "<pending>" } else { "<none>" };
            or_else(&all.join(","), absent)
        }
    }
}

fn service_ports(service: &Value) -> String {
    let port = |port: &Value| {
        let protocol = or_else(text(port, "/protocol"), "TCP");
        match number(port, "/nodePort") {
            0 => format!("{}/{protocol}", number(port, "/port")),
            node => format!("{}:{node}/{protocol}", number(port, "/port")),
        }
    };
    or_none(
        &list(service, "/spec/ports")
            .iter()
            .map(port)
            .collect::<Vec<_>>()
            .join(","),
    )
}

/// Returns the first hosts. If more rules follow, adds the number of rules beyond these.
fn hosts(ingress: &Value) -> String {
    let rules = list(ingress, "/spec/rules");
    let hosts = rules.iter().enumerate().map(|(at, rule)| (at, text(rule, "/host")));
    let shown: Vec<(usize, &str)> = hosts.filter(|(_, host)| !host.is_empty()).take(SHOWN).collect();
    let names: Vec<&str> = shown.iter().map(|(_, host)| *host).collect();
    match shown.last() {
        None => "*".to_owned(),
        Some((last, _)) if shown.len() == SHOWN && last + 1 < rules.len() => {
            format!("{} + {} more...", names.join(","), rules.len() - SHOWN)
        }
        Some(_) => names.join(","),
    }
}

/// Returns the addresses of an Ingress.
fn address(ingress: &Value) -> String {
    let points = list(ingress, "/status/loadBalancer/ingress").iter();
    let addresses = points.map(|point| or_else(text(point, "/ip"), text(point, "/hostname")));
    let addresses: BTreeSet<String> = addresses.filter(|address| !address.is_empty()).collect();
    addresses.into_iter().collect::<Vec<_>>().join(",")
}

fn ports(ingress: &Value) -> String {
    match list(ingress, "/spec/tls") {
        [] => "80".to_owned(),
        _ => "80, 443".to_owned(),
    }
}

/// Returns the parameters of an IngressClass: `Config.example.com/fast`.
fn parameters(class: &Value) -> String {
    let parameters = at(class, "/spec/parameters");
    let (kind, group, name) = (
        text(parameters, "/kind"),
        text(parameters, "/apiGroup"),
        text(parameters, "/name"),
    );
    if kind.is_empty() {
        return or_none("");
    }
    let dot = if group.is_empty() { "" } else { "." };
    format!("{kind}{dot}{group}/{name}")
}
