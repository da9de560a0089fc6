//! Services.
mod addresses;
mod admission;
pub mod endpoints;
mod external_ips;
mod health_check;
mod ip_families;
mod validation;

pub use admission::was_taken;

use crate::{
    Causes, Document, FieldValue, Strategy,
    strategy::{Defaults, text},
};
use sampan_printers::{
    columns::{AGE, NAME, joined, or_else, or_none, standard, wide},
    json::plain,
};
use serde_json::{Map, Value, json};

pub(crate) const SERVICE: Strategy = Strategy {
    kinds: &["Service"],
    validate: validation::validate,
    validate_manifest: |service, causes| causes.add_if(service["spec"].is_null(), "spec.ports", "required"),
    validate_client: validation::validate_client,
    warn: validation::warn,
    // Clients read this field without checking that it exists.
    prepare_creation: |object| object.set("status", json!({"loadBalancer": {}})),
    defaults: &[("ServicePort", target_port), ("ServiceSpec", defaults)],
    check_immutable,
    admit: admission::admit,
    allocates: true,
    columns: &[
        NAME,
        standard("TYPE", |o, _| or_else(o["spec"]["type"].text(), "ClusterIP")),
        standard("CLUSTER-IP", |o, _| or_none(o["spec"]["clusterIP"].text())),
        standard("EXTERNAL-IP", |o, _| external_ip(o)),
        standard("PORT(S)", |o, _| service_ports(o)),
        AGE,
        wide("SELECTOR", |o, _| or_none(&joined(&o["spec"]["selector"]))),
    ],
    ..Strategy::DEFAULT
};

fn target_port(port: &mut Map<String, Value>) -> Defaults {
    if port
        .get("targetPort")
        .is_some_and(|target| *target == 0 || *target == "")
    {
        port.remove("targetPort");
    }
    let number = port.get("port").cloned();
    number.map(|number| ("targetPort", number)).into_iter().collect()
}

fn defaults(spec: &mut Map<String, Value>) -> Defaults {
    let mut defaults = Vec::new();
    match text(spec, "sessionAffinity") {
        "ClientIP" => defaults.push(("sessionAffinityConfig", json!({}))),
        _ => drop(spec.remove("sessionAffinityConfig")),
    }
    let has_external_ips = spec.contains_key("externalIPs");
    let of_type = text(spec, "type");
    if matches!(of_type, "NodePort" | "LoadBalancer") || (matches!(of_type, "" | "ClusterIP") && has_external_ips) {
        defaults.push(("externalTrafficPolicy", "Cluster".into()));
    }
    if of_type != "ExternalName" {
        defaults.push(("internalTrafficPolicy", "Cluster".into()));
    }
    if of_type == "LoadBalancer" {
        defaults.push(("allocateLoadBalancerNodePorts", true.into()));
    }
    defaults
}

/// Checks an update of a Service. It may change between ExternalName and a cluster IP, but clients know an address once it
/// is assigned.
fn check_immutable(stored: &Document, next: &Document, causes: &mut Causes) {
    let (stored, next) = (&stored["spec"], &next["spec"]);
    const AGAIN: &str = ": delete the Service and create it again";
    let has_address = |spec: &Value| !spec["clusterIP"].text().is_empty();
    if has_address(stored) && has_address(next) && stored["clusterIP"] != next["clusterIP"] {
        causes.immutable("spec.clusterIP", AGAIN);
    }
    // The address of a second family may be added and removed.
    let second = |spec: &Value| spec["clusterIPs"][1].as_str().map(str::to_owned);
    if let (Some(stored), Some(next)) = (second(stored), second(next))
        && stored != next
    {
        causes.immutable("spec.clusterIPs[1]", AGAIN);
    }
    // The load balancer of the former class would not release the Service.
    let is_balanced = |spec: &Value| spec["type"] == "LoadBalancer";
    if is_balanced(stored) && is_balanced(next) && stored["loadBalancerClass"] != next["loadBalancerClass"] {
        causes.immutable(
            "spec.loadBalancerClass",
            ": change the type first, or delete the Service and create it again",
        );
    }
}

fn external_ip(service: &Value) -> String {
    match service["spec"]["type"].text() {
        "ExternalName" => or_none(service["spec"]["externalName"].text()),
        kind => {
            let given = service["spec"]["externalIPs"].items().iter().map(plain);
            let balanced = service["status"]["loadBalancer"]["ingress"].items().iter();
            let balanced = balanced.map(|i| or_else(i["ip"].text(), i["hostname"].text()));
            let all: Vec<_> = given.chain(balanced).filter(|ip| !ip.is_empty()).collect();
            let absent = if kind == "LoadBalancer" { "<pending>" } else { "<none>" };
            or_else(&all.join(","), absent)
        }
    }
}

fn service_ports(service: &Value) -> String {
    let port = |port: &Value| {
        let protocol = or_else(port["protocol"].text(), "TCP");
        match port["nodePort"].number() {
            0 => format!("{}/{protocol}", port["port"].number()),
            node => format!("{}:{node}/{protocol}", port["port"].number()),
        }
    };
    or_none(
        &service["spec"]["ports"]
            .items()
            .iter()
            .map(port)
            .collect::<Vec<_>>()
            .join(","),
    )
}
