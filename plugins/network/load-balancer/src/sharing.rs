//! Decides whether two Services may have the same address of a pool, by the annotations of MetalLB, Cilium and kube-vip.
use crate::{holders::ports, load_balancers, others};
use network_annotations::{
    list,
    service::{CILIUM_NAMESPACES, CILIUM_SHARING, KUBE_VIP_ADDRESSES, METALLB_SHARING},
};
use sampan_sdk::{
    Value,
    controller::{Object, Query, Snapshot},
};

/// Returns the first of these annotations that a Service has.
pub fn annotation<'a>(service: &'a Object, keys: &[&str]) -> Option<&'a str> {
    let mut values = keys.iter().filter_map(|key| service.annotation(key));
    values.find(|value| !value.is_empty())
}

/// Returns the key by which a Service shares with those of a namespace. kube-vip needs none, so its key is empty.
fn key<'a>(service: &'a Object, namespace: &str) -> Option<&'a str> {
    let is_own = service.key.namespace == namespace;
    let mut admitted = list(annotation(service, &CILIUM_NAMESPACES).unwrap_or_default());
    let is_admitted = is_own || admitted.any(|one| one == "*" || one == namespace);
    annotation(service, &METALLB_SHARING)
        .or(annotation(service, &CILIUM_SHARING).filter(|_| is_admitted))
        .or(service.annotation(KUBE_VIP_ADDRESSES).filter(|_| is_own).and(Some("")))
}

pub fn has_key(service: &Object) -> bool {
    key(service, &service.key.namespace).is_some()
}

/// Returns the other load balancers whose address a Service may have.
pub fn partners(service: &Object, snapshot: &dyn Snapshot) -> Vec<Object> {
    let queries = match key(service, &service.key.namespace) {
        None => Vec::new(),
        Some("") => vec![Query {
            namespace: Some(service.key.namespace.clone()),
            ..load_balancers().having_field(&others::annotation(KUBE_VIP_ADDRESSES))
        }],
        Some(key) => {
            let names = METALLB_SHARING.iter().chain(&CILIUM_SHARING);
            names
                .map(|name| load_balancers().with_field(&others::annotation(name), key))
                .collect()
        }
    };
    let mut found = others::find(service, queries, snapshot);
    found.retain(|other| obstacle(service, other).is_none());
    found
}

/// Returns why a Service cannot have the address of another.
pub fn obstacle(service: &Object, other: &Object) -> Option<String> {
    let own = key(service, &other.key.namespace);
    if own.is_none() || own != key(other, &service.key.namespace) {
        return Some(format!("to share it, give both the same {}", METALLB_SHARING[0]));
    }
    if let Some((number, protocol)) = (&ports(service) & &ports(other)).first() {
        return Some(format!("both have the port {number}/{protocol}"));
    }
    // One node gets all connections to an address, so it needs the endpoints of both.
    match (local_pods(service), local_pods(other)) {
        (Some(own), Some(theirs)) if own != theirs => {
            Some("with externalTrafficPolicy Local both need the same selector".to_owned())
        }
        _ => None,
    }
}

fn local_pods(service: &Object) -> Option<(&String, &Value)> {
    let spec = crate::spec(service);
    (spec.external_traffic_policy() == "Local").then_some((&service.key.namespace, spec.selector().json()))
}
