//! Completes Services before they are written: cluster IPs, node ports, and the defaults of Kubernetes' API server. They are
//! chosen on a state that may be outdated. If a choice is taken by then, the write is refused and a new choice is made.
use super::{
    addresses::{ServiceRanges, daemon_ports},
    health_check,
    ip_families::{self, Wanted},
};
use crate::{Causes, Document, FieldValue, Request};
use sampan_api::{ApiError, Reason};
use sampan_state::{
    Snapshot,
    claims::{self, Claim},
};
use serde_json::{Map, Value, json};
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
    let Value::Object(mut spec) = service["spec"].clone() else {
        return Ok(());
    };
    let before = stored.map_or(&Value::Null, |stored| &stored["spec"]);
    let kind = given(&spec, "type").unwrap_or("ClusterIP").to_owned();
    // Below the feature level 7, a Service has no other defaults than these.
    default(&mut spec, "type", json!("ClusterIP"));
    default(&mut spec, "sessionAffinity", json!("None"));
    if spec["sessionAffinity"] == "ClientIP" {
        let config = json!({"clientIP": {"timeoutSeconds": AFFINITY_SECONDS}});
        default(&mut spec, "sessionAffinityConfig", config);
    }
    for port in ports_mut(&mut spec) {
        let Some(port) = port.as_object_mut() else { continue };
        default(port, "protocol", json!("TCP"));
        let number = port.get("port").cloned().unwrap_or_default();
        // As in Kubernetes, these mean that no target port is set.
        let is_unset = |target: &Value| *target == 0 || *target == "";
        if port.get("targetPort").is_none_or(is_unset) {
            port.remove("targetPort");
        }
        default(port, "targetPort", number);
    }
    drop_fields_of_former_type(&mut spec, before, &kind);
    health_check::check(&service.metadata.name, &mut spec, before, ranges)?;
    let wanted = check(service, &spec, before, &kind, ranges)?;
    let Some(wanted) = wanted else {
        for field in [
            "clusterIP",
            "clusterIPs",
            "ipFamilies",
            "ipFamilyPolicy",
            "internalTrafficPolicy",
        ] {
            spec.remove(field);
        }
        service.set("spec", spec);
        return Ok(());
    };
    wanted.assign_to(&mut spec, ranges)?;
    default(&mut spec, "internalTrafficPolicy", json!("Cluster"));
    if kind != "ClusterIP" {
        default(&mut spec, "externalTrafficPolicy", json!("Cluster"));
        if kind == "LoadBalancer" {
            default(&mut spec, "allocateLoadBalancerNodePorts", json!(true));
        }
        service.set("spec", spec.clone());
        ports(&mut spec, before, claims::of(&service.to_object()), state, ranges)?;
        service.set("spec", spec.clone());
        health_check::assign(&mut spec, claims::of(&service.to_object()), state, ranges)?;
    }
    service.set("spec", spec);
    Ok(())
}

/// Removes what only a Service's former type had, unless the write changes it, as Kubernetes does.
fn drop_fields_of_former_type(spec: &mut Map<String, Value>, before: &Value, kind: &str) {
    let had = before["ports"].items();
    for port in ports_mut(spec).filter_map(Value::as_object_mut) {
        let is_kept = had.iter().any(|had| had.get("nodePort") == port.get("nodePort"));
        // Kubernetes reserves no port that an ExternalName asks for, and here each stored one is reserved.
        if kind == "ExternalName" || (kind == "ClusterIP" && is_kept) {
            port.remove("nodePort");
        }
    }
    let was_balanced = before["type"] == "LoadBalancer" && kind != "LoadBalancer";
    for (field, is_obsolete) in [
        ("externalTrafficPolicy", !comes_from_outside(spec, kind)),
        ("allocateLoadBalancerNodePorts", was_balanced),
        ("loadBalancerClass", was_balanced),
    ] {
        if is_obsolete && spec.get(field) == before.get(field) {
            spec.remove(field);
        }
    }
}

/// Returns whether a Service can be accessed from outside, so that `externalTrafficPolicy` applies.
fn comes_from_outside(spec: &Map<String, Value>, kind: &str) -> bool {
    let addresses = spec.get("externalIPs").and_then(Value::as_array);
    match kind {
        "ClusterIP" => addresses.is_some_and(|addresses| !addresses.is_empty()),
        "ExternalName" => false,
        _ => true,
    }
}

/// Sets missing node ports: those that the Service had, or free ones.
fn ports(
    spec: &mut Map<String, Value>,
    before: &Value,
    own: Vec<Claim>,
    state: &Snapshot,
    ranges: &ServiceRanges,
) -> Result<(), ApiError> {
    let is_balanced = given(spec, "type") == Some("LoadBalancer");
    if is_balanced && spec.get("allocateLoadBalancerNodePorts") == Some(&Value::Bool(false)) {
        return Ok(());
    }
    let mut own: BTreeSet<Claim> = own.into_iter().collect();
    let mut daemons = None;
    let had = before["ports"].items();
    for port in ports_mut(spec) {
        if port["nodePort"].as_u64().is_some_and(|number| number > 0) {
            continue;
        }
        let protocol = port["protocol"].as_str().unwrap_or("TCP").to_owned();
        let same = had
            .iter()
            .find(|had| had["port"] == port["port"] && had["protocol"] == port["protocol"]);
        let kept = same
            .and_then(|had| had["nodePort"].as_u64())
            .and_then(|number| u16::try_from(number).ok());
        let number = match kept.filter(|number| *number > 0) {
            Some(number) => number,
            None => {
                let daemons = daemons.get_or_insert_with(|| daemon_ports(state));
                ranges.free_port(&protocol, state, &own, daemons)?
            }
        };
        own.insert(Claim::NodePort(number, protocol));
        port["nodePort"] = number.into();
    }
    Ok(())
}

/// Validates a Service. Returns its IP families and addresses, unless its type has none.
fn check(
    service: &Document,
    spec: &Map<String, Value>,
    before: &Value,
    kind: &str,
    ranges: &ServiceRanges,
) -> Result<Option<Wanted>, ApiError> {
    let asked = given(spec, "clusterIP").unwrap_or_default();
    let mut causes = Causes::default();
    let has_addresses = kind != "ExternalName";
    let wanted = has_addresses.then(|| ip_families::wanted(&Value::Object(spec.clone()), before, ranges, &mut causes));
    check_ports(spec, kind, ranges, &mut causes);
    if asked == "None" && kind != "ClusterIP" && kind != "ExternalName" {
        let message = format!("a Service of the type {kind} needs an address: leave out \"None\"");
        causes.add("spec.clusterIP", message);
    }
    if let Some(policy) = given(spec, "externalTrafficPolicy").filter(|_| !comes_from_outside(spec, kind)) {
        let message = format!(
            "\"{policy}\" is only valid for a Service accessible from outside, and one of the type {kind} is not: set type: \
             NodePort or LoadBalancer, or leave it out"
        );
        causes.add("spec.externalTrafficPolicy", message);
    }
    if kind == "ExternalName" && given(spec, "externalName").is_none_or(str::is_empty) {
        causes.add("spec.externalName", "required for the type ExternalName");
    }
    if causes.0.is_empty() {
        return Ok(wanted);
    }
    let message = format!("Service \"{}\" is invalid", service.metadata.name);
    Err(ApiError::invalid(message, causes.0))
}

fn check_ports(spec: &Map<String, Value>, kind: &str, ranges: &ServiceRanges, causes: &mut Causes) {
    let asked = given(spec, "clusterIP").unwrap_or_default();
    let ports = spec.get("ports").map(Value::items).unwrap_or_default();
    if ports.is_empty() && kind != "ExternalName" && asked != "None" {
        causes.add("spec.ports", "required: at least one");
    }
    let (mut names, mut numbers) = (BTreeSet::new(), BTreeSet::new());
    for (at, port) in ports.iter().enumerate() {
        let field = |name: &str| format!("spec.ports[{at}].{name}");
        let number = port["port"].as_u64().unwrap_or_default();
        if !(1..=65_535).contains(&number) {
            causes.add(
                field("port"),
                format!("{number} is not a port: it must be between 1 and 65535"),
            );
        }
        let name = port["name"].text();
        if ports.len() > 1 && name.is_empty() {
            causes.add(field("name"), "required where there are several ports");
        } else if !name.is_empty() && !names.insert(name.to_owned()) {
            causes.add(field("name"), format!("duplicate value \"{name}\""));
        }
        if !numbers.insert((number, port["protocol"].to_string())) {
            causes.add(
                field("port"),
                format!(
                    "duplicate value {number}/{}",
                    port["protocol"].as_str().unwrap_or("TCP")
                ),
            );
        }
        let node = port["nodePort"].as_u64().unwrap_or_default();
        let within = u16::try_from(node).is_ok_and(|node| ranges.node_ports.contains(&node));
        if node > 0 && kind == "ClusterIP" {
            causes.add(
                field("nodePort"),
                "not allowed for a Service of the type ClusterIP: set type: NodePort",
            );
        } else if node > 0 && !within {
            causes.add(field("nodePort"), ranges.port_out_of_range(node));
        }
    }
}

fn ports_mut(spec: &mut Map<String, Value>) -> impl Iterator<Item = &mut Value> {
    let ports = spec.get_mut("ports").and_then(Value::as_array_mut);
    ports.into_iter().flatten()
}

fn given<'a>(spec: &'a Map<String, Value>, name: &str) -> Option<&'a str> {
    spec.get(name).and_then(Value::as_str)
}

/// Sets a field that is absent or null.
fn default(map: &mut Map<String, Value>, name: &str, value: Value) {
    if map.get(name).is_none_or(Value::is_null) {
        map.insert(name.to_owned(), value);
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
