//! Keeps the Service through which a Gateway gets its addresses from a load balancer. The nodes' proxies are its endpoints.
use crate::objects::{Objects, port_of};
use gateway_model::{
    Cluster, Problem,
    listeners::{Port, port_name},
    parents,
    views::GatewaySpec,
};
use network_annotations::service::{OWN_ADDRESSES, PENDING, PROXY, PROXY_GATEWAY};
use sampan_sdk::{
    Value,
    controller::{Object, Plan},
    serde_json::json,
    views::{Condition, LoadBalancerIngress, ObjectMeta, Service, ServiceSpec, ServiceStatus},
};
use std::{collections::BTreeSet, rc::Rc};

/// The annotations with the names of the labels and annotations that the Gateway has given. Load balancers add others.
const GIVEN: [(&str, &str); 2] = [
    (ObjectMeta::LABELS.name, "sampan.dev/gateway-labels"),
    (ObjectMeta::ANNOTATIONS.name, "sampan.dev/gateway-annotations"),
];

/// The limit of a label's value.
const MAX_LABEL_BYTES: usize = 63;

/// Returns the Service of a Gateway, unless another has its name.
pub fn get(gateway: &Object, objects: &Objects<'_>) -> Option<Rc<Object>> {
    let service = objects.get(&parents::service_of(&gateway.key));
    service.filter(|service| service.annotation(PROXY) == Some(PROXY_GATEWAY))
}

/// Returns the addresses of a Gateway, as in its status, and a problem if it lacks one.
pub fn addresses(gateway: &Object, objects: &Objects<'_>) -> (Vec<Value>, Option<Problem>) {
    let key = parents::service_of(&gateway.key);
    let problem = |reason, why: &str| Some(Problem::new(reason, &format!("Service {}: {why}", key.name)));
    let service = match get(gateway, objects) {
        Some(service) => service,
        None if objects.get(&key).is_some() => {
            return (
                Vec::new(),
                problem("NoResources", "the name is taken: rename the Service or the Gateway"),
            );
        }
        None => {
            return (
                Vec::new(),
                problem("Pending", "not created yet: see the Gateway's events"),
            );
        }
    };

    let assigned = ServiceStatus::new(service.status()).load_balancer().ingress();
    let addresses = Vec::from_iter(assigned.iter().filter_map(|one| {
        match one.ip() {
            "" => one
                .has(LoadBalancerIngress::HOSTNAME)
                .then(|| json!({"type": "Hostname", "value": one.hostname()})),
            ip => Some(json!({"type": "IPAddress", "value": ip})),
        }
    }));

    let why = service
        .condition(PENDING)
        .map_or("its load balancer has not assigned the address", |pending| {
            Condition::new(pending).message()
        });
    let requested = parents::requested_addresses(gateway).unwrap_or_default();
    let is_assigned = |address| assigned.iter().any(|one| one.ip().parse() == Ok(address));
    let problem = if !requested.into_iter().all(is_assigned) {
        problem(
            "AddressNotUsable",
            &format!("it lacks an address of spec.addresses: {why}"),
        )
    } else if addresses.is_empty() {
        problem("AddressNotAssigned", why)
    } else {
        service
            .condition(PENDING)
            .and_then(|_| problem("AddressNotUsable", why))
    };
    (addresses, problem)
}

/// Returns a problem while the Service differs from what the Gateway asks for, as after a refused update.
pub fn outdated(gateway: &Object, ports: &BTreeSet<Port>, objects: &Objects<'_>) -> Option<Problem> {
    let service = get(gateway, objects)?;
    let wanted = metadata(gateway, Some(&service));
    let present = service.metadata().json();
    let differs = |field: &&str| {
        let mut all = wanted[field].as_object().into_iter().flatten();
        all.any(|(name, value)| present[field][name] != *value)
    };
    let lacks_port = ports
        .iter()
        .any(|&(number, is_udp)| port_of(&service, number, is_udp).is_none());

    let field = [ObjectMeta::LABELS.name, ObjectMeta::ANNOTATIONS.name]
        .into_iter()
        .find(differs)
        .or(lacks_port.then_some("ports"))?;
    let message = format!(
        "Service {}: its {field} are not updated yet: see the Gateway's events",
        service.name()
    );
    Some(Problem::new("Pending", &message))
}

/// Creates or updates the Service. Fields that a user has set, as `loadBalancerSourceRanges`, are kept.
pub fn write(plan: &mut Plan, gateway: &Object, ports: &BTreeSet<Port>, objects: &Objects<'_>) {
    let key = parents::service_of(&gateway.key);
    let service = get(gateway, objects);
    let ports = Vec::from_iter(ports.iter().map(|&(number, is_udp)| {
        // An existing port keeps its node port, and thereby its connections.
        let known = service.as_ref().and_then(|service| port_of(service, number, is_udp));
        let protocol = if is_udp { "UDP" } else { "TCP" };
        known
            .map(|known| known.json().clone())
            .unwrap_or_else(|| json!({"name": port_name((number, is_udp)), "port": number, "protocol": protocol}))
    }));

    let mut wanted = json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata(gateway, service.as_deref()),
        "spec": {"ports": ports}});
    if let Some(service) = service {
        plan.patch(&service, wanted);
    } else if objects.get(&key).is_none() {
        wanted[Service::METADATA][ObjectMeta::NAME] = key.name.into();
        wanted[Service::SPEC][ServiceSpec::TYPE] = "LoadBalancer".into();
        wanted[Service::SPEC][ServiceSpec::IP_FAMILY_POLICY] = "PreferDualStack".into();
        plan.create("services", &key.namespace, wanted);
    }
}

/// Returns the metadata of the Service, as a merge patch.
fn metadata(gateway: &Object, service: Option<&Object>) -> Value {
    let spec = GatewaySpec::new(gateway.spec());
    let given = |map: &Value| map.as_object().cloned().unwrap_or_default();
    let labels = given(spec.infrastructure().labels().json());
    let annotations = given(spec.infrastructure().annotations().json());
    let mut metadata = json!({"ownerReferences": [gateway.controller_owner_ref()], "labels": labels,
        "annotations": annotations});
    for (label, value) in [
        ("gateway.networking.k8s.io/gateway-name", gateway.name()),
        (
            "gateway.networking.k8s.io/gateway-class-name",
            spec.gateway_class_name(),
        ),
    ] {
        if value.len() <= MAX_LABEL_BYTES {
            metadata[ObjectMeta::LABELS][label] = value.into();
        }
    }

    metadata[ObjectMeta::ANNOTATIONS][PROXY] = PROXY_GATEWAY.into();
    let requested = Vec::from_iter(
        parents::requested_addresses(gateway)
            .iter()
            .flatten()
            .map(ToString::to_string),
    );
    if !requested.is_empty() {
        metadata[ObjectMeta::ANNOTATIONS][OWN_ADDRESSES] = requested.join(",").into();
    }

    for (field, record) in GIVEN {
        let names = Vec::from_iter(
            metadata[field]
                .as_object()
                .into_iter()
                .flat_map(|all| all.keys().cloned()),
        );
        let before = service
            .and_then(|service| service.annotation(record))
            .unwrap_or_default();
        for removed in before
            .split_terminator(',')
            .filter(|name| !names.iter().any(|kept| kept == name))
        {
            metadata[field][removed] = Value::Null;
        }
        metadata[ObjectMeta::ANNOTATIONS][record] = names.join(",").into();
    }
    metadata
}
