//! Completes Services before they are written: cluster IPs, node ports, and the defaults of Kubernetes' API server. They are
//! chosen on a state that may be outdated. If a choice is taken by then, the write is refused and a new choice is made.
use super::{
    addresses::{ServiceRanges, daemon_ports},
    health_check,
    ip_families::{self, Wanted},
};
use crate::{Causes, Document, Request};
use sampan_api::{
    ApiError, Reason,
    views::{Field, Service, ServicePort, ServiceSpec},
};
use sampan_state::{
    Snapshot,
    claims::{self, Claim},
};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Default timeout of session affinity in seconds, as in Kubernetes.
const AFFINITY_SECONDS: u32 = 10_800;

/// Returns whether a write was refused because an address or a node port was taken meanwhile.
pub fn was_taken(error: &ApiError) -> bool {
    let fields = ["spec.clusterIP", "spec.ports.nodePort"];
    error.reason == Reason::Invalid && error.causes.iter().any(|cause| fields.contains(&&*cause.field))
}

pub fn admit(request: &Request<'_>, service: &mut Document) -> Result<(), ApiError> {
    super::external_ips::admit(request, service)?;
    let ranges = ServiceRanges::of(request.state);
    complete(service, request.stored, request.state, &ranges)
}

/// Completes a Service, based on the stored one if there is one.
///
/// # Errors
/// `Invalid` with the wrong fields; `Forbidden` if no address or node port is free.
fn complete(
    service: &mut Document,
    stored: Option<&Document>,
    state: &Snapshot,
    ranges: &ServiceRanges,
) -> Result<(), ApiError> {
    let mut spec = service.get(Service::SPEC).json().clone();
    if !spec.is_object() {
        return Ok(());
    }
    let before = stored.map_or(ServiceSpec::new(&Value::Null), |stored| stored.get(Service::SPEC));

    set_first_defaults(&mut spec);
    let kind = spec[ServiceSpec::TYPE]
        .as_str()
        .unwrap_or(ServiceSpec::TYPE_CLUSTER_IP)
        .to_owned();
    drop_fields_of_former_type(&mut spec, before, &kind);
    health_check::check(&service.metadata.name, &mut spec, before, ranges)?;

    let Some(wanted) = check(service, ServiceSpec::new(&spec), before, &kind, ranges)? else {
        drop_addresses(&mut spec);
        service.set("spec", spec);
        return Ok(());
    };
    wanted.assign_to(&mut spec, ranges)?;
    default(&mut spec, ServiceSpec::INTERNAL_TRAFFIC_POLICY, json!("Cluster"));

    if kind != ServiceSpec::TYPE_CLUSTER_IP {
        default(&mut spec, ServiceSpec::EXTERNAL_TRAFFIC_POLICY, json!("Cluster"));
        if kind == ServiceSpec::TYPE_LOAD_BALANCER {
            default(&mut spec, ServiceSpec::ALLOCATE_LOAD_BALANCER_NODE_PORTS, json!(true));
        }

        // Each choice of ports avoids the claims that the Service has by then.
        service.set("spec", spec.clone());
        ports(&mut spec, before, claims::of(&service.to_object()), state, ranges)?;
        service.set("spec", spec.clone());
        health_check::assign(&mut spec, claims::of(&service.to_object()), state, ranges)?;
    }

    service.set("spec", spec);
    Ok(())
}

/// Below the feature level 7, a Service has no other defaults than these.
fn set_first_defaults(spec: &mut Value) {
    default(spec, ServiceSpec::TYPE, json!(ServiceSpec::TYPE_CLUSTER_IP));
    default(
        spec,
        ServiceSpec::SESSION_AFFINITY,
        json!(ServiceSpec::SESSION_AFFINITY_NONE),
    );
    if ServiceSpec::new(spec).session_affinity() == ServiceSpec::SESSION_AFFINITY_CLIENT_IP {
        let config = json!({"clientIP": {"timeoutSeconds": AFFINITY_SECONDS}});
        default(spec, ServiceSpec::SESSION_AFFINITY_CONFIG, config);
    }

    for port in ports_mut(spec).filter(|port| port.is_object()) {
        default(port, ServicePort::PROTOCOL, json!(ServicePort::PROTOCOL_TCP));

        // As in Kubernetes, 0 and "" mean that no target port is set.
        let target = &port[ServicePort::TARGET_PORT];
        if target.is_null() || *target == 0 || *target == "" {
            port[ServicePort::TARGET_PORT] = port[ServicePort::PORT].clone();
        }
    }
}

/// Removes the fields that only a Service with addresses has.
fn drop_addresses(spec: &mut Value) {
    for field in [
        ServiceSpec::CLUSTER_IP.name,
        ServiceSpec::CLUSTER_IPS.name,
        ServiceSpec::IP_FAMILIES.name,
        ServiceSpec::IP_FAMILY_POLICY.name,
        ServiceSpec::INTERNAL_TRAFFIC_POLICY.name,
    ] {
        remove(spec, field);
    }
}

/// Removes what only a Service's former type had, unless the write changes it, as Kubernetes does.
fn drop_fields_of_former_type(spec: &mut Value, before: ServiceSpec<'_>, kind: &str) {
    const NODE_PORT: &str = ServicePort::NODE_PORT.name;
    let had = before.ports().as_slice();
    for port in ports_mut(spec) {
        let is_kept = had.iter().any(|had| had.get(NODE_PORT) == port.get(NODE_PORT));
        // Kubernetes reserves no port that an ExternalName asks for, and here each stored one is reserved.
        if kind == ServiceSpec::TYPE_EXTERNAL_NAME || (kind == ServiceSpec::TYPE_CLUSTER_IP && is_kept) {
            remove(port, NODE_PORT);
        }
    }

    let was_balanced = before.type_() == ServiceSpec::TYPE_LOAD_BALANCER && kind != ServiceSpec::TYPE_LOAD_BALANCER;
    let is_internal = !comes_from_outside(ServiceSpec::new(spec), kind);
    for (field, is_obsolete) in [
        (ServiceSpec::EXTERNAL_TRAFFIC_POLICY.name, is_internal),
        (ServiceSpec::ALLOCATE_LOAD_BALANCER_NODE_PORTS.name, was_balanced),
        (ServiceSpec::LOAD_BALANCER_CLASS.name, was_balanced),
    ] {
        if is_obsolete && spec.get(field) == before.json().get(field) {
            remove(spec, field);
        }
    }
}

/// Returns whether a Service can be accessed from outside, so that `externalTrafficPolicy` applies.
fn comes_from_outside(spec: ServiceSpec<'_>, kind: &str) -> bool {
    match kind {
        ServiceSpec::TYPE_CLUSTER_IP => !spec.external_ips().is_empty(),
        ServiceSpec::TYPE_EXTERNAL_NAME => false,
        _ => true,
    }
}

/// Sets missing node ports: those that the Service had, or free ones.
fn ports(
    spec: &mut Value,
    before: ServiceSpec<'_>,
    own: Vec<Claim>,
    state: &Snapshot,
    ranges: &ServiceRanges,
) -> Result<(), ApiError> {
    let given = ServiceSpec::new(spec);
    if given.type_() == ServiceSpec::TYPE_LOAD_BALANCER && given.allocate_load_balancer_node_ports() == Some(false) {
        return Ok(());
    }

    let mut own: BTreeSet<Claim> = own.into_iter().collect();
    let mut daemons = None;
    for port in ports_mut(spec) {
        let given = ServicePort::new(port);
        if given.node_port() > 0 {
            continue;
        }

        let protocol = protocol(given).to_owned();
        let number = match former_node_port(given, before) {
            Some(number) => number,
            None => {
                let daemons = daemons.get_or_insert_with(|| daemon_ports(state));
                ranges.free_port(&protocol, state, &own, daemons)?
            }
        };

        own.insert(Claim::NodePort(number, protocol));
        port[ServicePort::NODE_PORT] = number.into();
    }
    Ok(())
}

/// Returns the node port that the same port had in the stored spec.
fn former_node_port(port: ServicePort<'_>, before: ServiceSpec<'_>) -> Option<u16> {
    let fields = [ServicePort::PORT.name, ServicePort::PROTOCOL.name];
    let is_same = |had: &ServicePort<'_>| fields.iter().all(|field| had.json()[field] == port.json()[field]);
    let same = before.ports().iter().find(is_same)?;
    u16::try_from(same.node_port()).ok().filter(|number| *number > 0)
}

/// Validates a Service. Returns its IP families and addresses, unless its type has none.
fn check(
    service: &Document,
    spec: ServiceSpec<'_>,
    before: ServiceSpec<'_>,
    kind: &str,
    ranges: &ServiceRanges,
) -> Result<Option<Wanted>, ApiError> {
    let mut causes = Causes::default();
    let has_addresses = kind != ServiceSpec::TYPE_EXTERNAL_NAME;
    let wanted = has_addresses.then(|| ip_families::wanted(spec, before, ranges, &mut causes));
    check_ports(spec, kind, ranges, &mut causes);

    if spec.cluster_ip() == "None" && kind != ServiceSpec::TYPE_CLUSTER_IP && has_addresses {
        let message = format!("a Service of the type {kind} needs an address: leave out \"None\"");
        causes.add("spec.clusterIP", message);
    }
    let policy = spec.json()[ServiceSpec::EXTERNAL_TRAFFIC_POLICY].as_str();
    if let Some(policy) = policy.filter(|_| !comes_from_outside(spec, kind)) {
        let message = format!(
            "\"{policy}\" is only valid for a Service accessible from outside, and one of the type {kind} is not: set type: \
             NodePort or LoadBalancer, or leave it out"
        );
        causes.add("spec.externalTrafficPolicy", message);
    }
    if !has_addresses && spec.external_name().is_empty() {
        causes.add("spec.externalName", "required for the type ExternalName");
    }

    if causes.0.is_empty() {
        return Ok(wanted);
    }
    let message = format!("Service \"{}\" is invalid", service.metadata.name);
    Err(ApiError::invalid(message, causes.0))
}

fn check_ports(spec: ServiceSpec<'_>, kind: &str, ranges: &ServiceRanges, causes: &mut Causes) {
    let ports = spec.ports();
    if ports.is_empty() && kind != ServiceSpec::TYPE_EXTERNAL_NAME && spec.cluster_ip() != "None" {
        causes.add("spec.ports", "required: at least one");
    }

    let mut names = BTreeSet::new();
    let mut numbers = BTreeSet::new();
    for (at, port) in ports.iter().enumerate() {
        let field = |name: &str| format!("spec.ports[{at}].{name}");
        let number = port.port().max(0);
        if !(1..=65_535).contains(&number) {
            causes.add(
                field("port"),
                format!("{number} is not a port: it must be between 1 and 65535"),
            );
        }

        let name = port.name();
        if ports.len() > 1 && name.is_empty() {
            causes.add(field("name"), "required where there are several ports");
        } else if !name.is_empty() && !names.insert(name) {
            causes.add(field("name"), format!("duplicate value \"{name}\""));
        }
        if !numbers.insert((number, port.json()[ServicePort::PROTOCOL].to_string())) {
            causes.add(field("port"), format!("duplicate value {number}/{}", protocol(port)));
        }

        let node = port.node_port();
        let within = u16::try_from(node).is_ok_and(|node| ranges.node_ports.contains(&node));
        if node > 0 && kind == ServiceSpec::TYPE_CLUSTER_IP {
            causes.add(
                field("nodePort"),
                "not allowed for a Service of the type ClusterIP: set type: NodePort",
            );
        } else if node > 0 && !within {
            causes.add(field("nodePort"), ranges.port_out_of_range(node));
        }
    }
}

fn ports_mut(spec: &mut Value) -> impl Iterator<Item = &mut Value> {
    let ports = spec.get_mut(ServiceSpec::PORTS.name).and_then(Value::as_array_mut);
    ports.into_iter().flatten()
}

/// Unlike the view, this keeps an empty protocol.
fn protocol(port: ServicePort<'_>) -> &str {
    port.json()[ServicePort::PROTOCOL]
        .as_str()
        .unwrap_or(ServicePort::PROTOCOL_TCP)
}

/// Sets a field that is absent or null.
fn default<Parent, T>(object: &mut Value, field: Field<Parent, T>, value: Value) {
    if object[field.name].is_null() {
        object[field.name] = value;
    }
}

/// Removes a field, if the value is an object.
fn remove(object: &mut Value, name: &str) {
    if let Some(fields) = object.as_object_mut() {
        fields.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{Key, Object, Operation, Plan, Write};
    use std::ops::RangeInclusive;

    /// Returns a state with a node that itself listens on these TCP ports.
    fn state(ports: RangeInclusive<u16>) -> Snapshot {
        let port = |port: u16| json!({"name": "ingress", "port": port, "protocol": "TCP"});
        let ports: Vec<Value> = ports.map(port).collect();
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"},
            "status": {"daemonEndpoints": {"kubeletEndpoint": {"Port": 40123}, "ports": ports}}});
        let create = Operation::Create(Object::from_value(&node).unwrap());
        let plan = Plan::from(Write::new(Key::new("nodes", "", "n1"), create));
        Snapshot::default().after(&plan, 0).unwrap()
    }

    /// Returns the node port that a new Service gets, of 30000 to 30009.
    fn node_port(protocol: &str, state: &Snapshot) -> u64 {
        let mut ranges = ServiceRanges::of(state);
        ranges.node_ports = 30_000..=30_009;
        let spec = json!({"type": "NodePort", "ports": [{"port": 80, "protocol": protocol}]});
        let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec});
        let mut service = Document::from_value(service).unwrap();
        complete(&mut service, None, state, &ranges).unwrap();
        service["spec"]["ports"][0]["nodePort"].as_u64().unwrap()
    }

    #[test]
    fn no_service_gets_a_node_port_that_a_node_listens_on() {
        let but_one = state(30_000..=30_008);
        // Ports are drawn at random.
        assert!((0..20).all(|_| node_port("TCP", &but_one) == 30_009));
        assert!((0..100).any(|_| node_port("UDP", &but_one) != 30_009));
        // If a node listens on every port, the Service still gets one, which the other nodes serve.
        let all = state(30_000..=30_009);
        assert!((30_000..=30_009).contains(&node_port("TCP", &all)));
    }

    #[test]
    fn a_change_of_the_type_releases_what_the_former_type_held() {
        let state = crate::testing::cluster();
        let ranges = ServiceRanges::of(&state);
        let completed = |spec: Value, stored: Option<&Document>| {
            let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec});
            let mut service = Document::from_value(service).unwrap();
            complete(&mut service, stored, &state, &ranges).unwrap();
            service
        };
        let node_port = json!({"type": "NodePort", "ports": [{"port": 80}]});
        let balanced = json!({"type": "LoadBalancer", "ports": [{"port": 80}], "externalTrafficPolicy": "Local",
            "loadBalancerClass": "example.com/other"});
        let without_ports =
            json!({"type": "LoadBalancer", "ports": [{"port": 80}], "allocateLoadBalancerNodePorts": false});
        for former in [node_port, balanced, without_ports] {
            let stored = completed(former, None);
            // An address and a node port, an address, and nothing.
            for (kind, held) in [("NodePort", 2), ("ClusterIP", 1), ("ExternalName", 0)] {
                let mut spec = stored["spec"].clone();
                spec["type"] = json!(kind);
                spec["externalName"] = json!("example.com");
                spec["ports"][0]["port"] = json!(81);
                let next = completed(spec, Some(&stored));
                let spec = &next["spec"];
                assert_eq!(claims::of(&next.to_object()).len(), held, "{spec}");
                assert!(
                    spec["allocateLoadBalancerNodePorts"].is_null() && spec["loadBalancerClass"].is_null(),
                    "{spec}"
                );
            }
        }
    }
}
