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
    Causes, Document, Strategy,
    strategy::{Defaults, text},
};
use sampan_api::views::{Service, ServicePort, ServiceSpec};
use sampan_printers::{
    columns::{AGE, NAME, joined, or_else, or_none, standard, wide},
    json::plain,
};
use serde_json::{Map, Value, json};

pub(crate) const SERVICE: Strategy = Strategy {
    kinds: &["Service"],
    validate: validation::validate,
    validate_manifest: |service, causes| causes.add_if(!service.get(Service::SPEC).is_set(), "spec.ports", "required"),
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
        standard("TYPE", |o, _| Service::new(o).spec().type_().to_owned()),
        standard("CLUSTER-IP", |o, _| or_none(Service::new(o).spec().cluster_ip())),
        standard("EXTERNAL-IP", |o, _| external_ip(Service::new(o))),
        standard("PORT(S)", |o, _| service_ports(Service::new(o).spec())),
        AGE,
        wide("SELECTOR", |o, _| {
            or_none(&joined(Service::new(o).spec().selector().json()))
        }),
    ],
    ..Strategy::DEFAULT
};

fn target_port(port: &mut Map<String, Value>) -> Defaults {
    if port
        .get(ServicePort::TARGET_PORT.name)
        .is_some_and(|target| *target == 0 || *target == "")
    {
        port.remove(ServicePort::TARGET_PORT.name);
    }
    let number = port.get(ServicePort::PORT.name).cloned();
    number
        .map(|number| (ServicePort::TARGET_PORT.name, number))
        .into_iter()
        .collect()
}

fn defaults(spec: &mut Map<String, Value>) -> Defaults {
    let mut defaults = Vec::new();
    match text(spec, ServiceSpec::SESSION_AFFINITY.name) {
        "ClientIP" => defaults.push((ServiceSpec::SESSION_AFFINITY_CONFIG.name, json!({}))),
        _ => drop(spec.remove(ServiceSpec::SESSION_AFFINITY_CONFIG.name)),
    }

    let has_external_ips = spec.contains_key(ServiceSpec::EXTERNAL_IPS.name);
    let of_type = text(spec, ServiceSpec::TYPE.name);
    if matches!(of_type, "NodePort" | "LoadBalancer") || (matches!(of_type, "" | "ClusterIP") && has_external_ips) {
        defaults.push((ServiceSpec::EXTERNAL_TRAFFIC_POLICY.name, "Cluster".into()));
    }
    if of_type != "ExternalName" {
        defaults.push((ServiceSpec::INTERNAL_TRAFFIC_POLICY.name, "Cluster".into()));
    }
    if of_type == "LoadBalancer" {
        defaults.push((ServiceSpec::ALLOCATE_LOAD_BALANCER_NODE_PORTS.name, true.into()));
    }
    defaults
}

/// Checks an update of a Service. It may change between ExternalName and a cluster IP, but clients know an address once it
/// is assigned.
fn check_immutable(stored: &Document, next: &Document, causes: &mut Causes) {
    const AGAIN: &str = ": delete the Service and create it again";
    let specs = [stored, next].map(|service| service.get(Service::SPEC));

    let [old, new] = specs.map(ServiceSpec::cluster_ip);
    if !old.is_empty() && !new.is_empty() && old != new {
        causes.immutable("spec.clusterIP", AGAIN);
    }

    // The address of a second family may be added and removed.
    if let [Some(old), Some(new)] = specs.map(|spec| spec.cluster_ips().json()[1].as_str())
        && old != new
    {
        causes.immutable("spec.clusterIPs[1]", AGAIN);
    }

    // The load balancer of the former class would not release the Service.
    let stays_balanced = specs.iter().all(|spec| spec.type_() == ServiceSpec::TYPE_LOAD_BALANCER);
    let [old, new] = specs.map(|spec| &spec.json()[ServiceSpec::LOAD_BALANCER_CLASS]);
    if stays_balanced && old != new {
        causes.immutable(
            "spec.loadBalancerClass",
            ": change the type first, or delete the Service and create it again",
        );
    }
}

fn external_ip(service: Service<'_>) -> String {
    let spec = service.spec();
    let absent = match spec.type_() {
        ServiceSpec::TYPE_EXTERNAL_NAME => return or_none(spec.external_name()),
        ServiceSpec::TYPE_LOAD_BALANCER => "<pending>",
        _ => "<none>",
    };

    let given = spec.external_ips().as_slice().iter().map(plain);
    let balanced = service.status().load_balancer().ingress().iter();
    let balanced = balanced.map(|point| or_else(point.ip(), point.hostname()));
    let all: Vec<_> = given.chain(balanced).filter(|ip| !ip.is_empty()).collect();
    or_else(&all.join(","), absent)
}

fn service_ports(spec: ServiceSpec<'_>) -> String {
    let ports = spec.ports().iter().map(|port| match port.node_port() {
        0 => format!("{}/{}", port.port(), port.protocol()),
        node => format!("{}:{node}/{}", port.port(), port.protocol()),
    });
    or_none(&Vec::from_iter(ports).join(","))
}
