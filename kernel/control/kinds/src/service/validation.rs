//! Kubernetes' rules of Services that depend on the Service alone. Admission checks addresses and node ports when it assigns them.
use crate::{
    Causes, Document, address_ranges,
    names::{bad_dns_label, bad_port_name, is_dns_label, is_port_name},
};
use network_annotations::service::{MAX_SOURCE_RANGES, SOURCE_RANGES, TOPOLOGY};
use sampan_api::{
    is_name, ranges,
    views::{IntOrString, Service, ServicePort, ServiceSpec},
};
use serde_json::Value;
use std::net::IpAddr;

/// Limit of the session affinity in seconds: one day.
const MAX_AFFINITY_SECONDS: i64 = 86_400;

pub fn validate(object: &Document, causes: &mut Causes) {
    let spec = object.get(Service::SPEC);
    name(object, causes);
    for (at, one) in spec.ports().iter().enumerate() {
        port(&format!("spec.ports[{at}]"), one, causes);
    }

    let name = spec.external_name();
    if spec.type_() == ServiceSpec::TYPE_EXTERNAL_NAME && !name.is_empty() {
        causes.name("spec.externalName", name.strip_suffix('.').unwrap_or(name));
    }

    let timeout = spec.session_affinity_config().client_ip().timeout_seconds();
    if !(1..=MAX_AFFINITY_SECONDS).contains(&timeout) {
        let message = format!("{timeout} is not a valid timeout: expected 1 to {MAX_AFFINITY_SECONDS} seconds");
        causes.add("spec.sessionAffinityConfig.clientIP.timeoutSeconds", message);
    }

    for (at, address) in spec.external_ips().iter().enumerate() {
        external(format!("spec.externalIPs[{at}]"), address, causes);
    }

    sources(spec, causes);
    if let Some(text) = object.metadata.annotations.get(SOURCE_RANGES) {
        source_ranges(
            &format!("metadata.annotations.{SOURCE_RANGES}"),
            network_annotations::list(text),
            causes,
        );
    }
}

/// Checks a Service's name, which becomes a DNS label.
fn name(object: &Document, causes: &mut Causes) {
    let meta = &object.metadata;
    let (field, text) = match meta.name.as_str() {
        "" => ("generateName", meta.generate_name.trim_end_matches('-')),
        name => ("name", name),
    };
    // Names that are invalid for all kinds have an error already.
    if is_name(text) && !is_dns_label(text) {
        causes.add(format!("metadata.{field}"), bad_dns_label(text, "name of a Service"));
    }
}

fn port(at: &str, port: ServicePort<'_>, causes: &mut Causes) {
    let name = port.name();
    if !name.is_empty() && !is_dns_label(name) {
        causes.add(format!("{at}.name"), bad_dns_label(name, "name of a port"));
    }

    // Admission checks the others against the cluster's range.
    if port.node_port() < 0 {
        causes.port_number(format!("{at}.nodePort"), port.node_port());
    }

    // 0 and "" stand for the port itself.
    match port.target_port() {
        Some(IntOrString::String(name)) if !name.is_empty() && !is_port_name(name) => {
            causes.add(format!("{at}.targetPort"), bad_port_name(name))
        }
        Some(IntOrString::Int(number)) if number != 0 => causes.port_number(format!("{at}.targetPort"), number),
        _ => {}
    }
}

/// Checks an entry of `externalIPs`. Nodes take all packets to it, so it must be an address that other machines can
/// send to.
fn external(field: String, text: &str, causes: &mut Causes) {
    let Some(address) = causes.address(&field, text) else {
        return;
    };
    let is_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    let what = match address {
        _ if address.is_unspecified() => "the unspecified address",
        _ if address.is_loopback() => "an address of the loopback",
        _ if is_local => "a link-local address",
        _ if address.is_multicast() => "a multicast address",
        _ => return,
    };
    let message = format!("{text} is {what}: expected one that other machines reach, such as 192.0.2.1");
    causes.add(field, message);
}

pub fn warn(service: &Document, warnings: &mut Vec<String>) {
    for (at, range) in service
        .get(Service::SPEC)
        .load_balancer_source_ranges()
        .iter()
        .enumerate()
    {
        let field = format!("spec.loadBalancerSourceRanges[{at}]");
        warnings.extend(address_ranges::warning(field, range.trim()));
    }
    if let Some(text) = service.metadata.annotations.get(SOURCE_RANGES) {
        let ranges = network_annotations::list(text);
        warnings.extend(ranges.filter_map(|range| address_ranges::warning(SOURCE_RANGES, range)));
    }

    for key in TOPOLOGY {
        if let Some(mode) = service.metadata.annotations.get(key)
            && !["Auto", "auto", "Disabled", "disabled"].contains(&mode.as_str())
        {
            warnings.push(format!(
                "{key}: an unknown value counts as Disabled: expected Auto or Disabled"
            ));
        }
    }
}

/// Checks `loadBalancerSourceRanges`.
fn sources(spec: ServiceSpec<'_>, causes: &mut Causes) {
    let field = "spec.loadBalancerSourceRanges";
    let found = spec.load_balancer_source_ranges();
    if !found.is_empty() && spec.type_() != ServiceSpec::TYPE_LOAD_BALANCER {
        let message = "has no effect without a load balancer: set type: LoadBalancer, or leave it out";
        return causes.add(field, message);
    }
    source_ranges(field, found.iter(), causes);
}

fn source_ranges<'a>(field: &str, found: impl Iterator<Item = &'a str>, causes: &mut Causes) {
    for (at, range) in found.enumerate() {
        if at == MAX_SOURCE_RANGES {
            return causes.add(field, format!("at most {MAX_SOURCE_RANGES} ranges: join adjacent ones"));
        }
        if ranges::any(range.trim()).is_none() {
            let message = format!("\"{range}\" is not a range of addresses: expected one such as 192.0.2.0/24");
            causes.add(format!("{field}[{at}]"), message);
        }
    }
}

/// Checks the fields that only some types have. A change of the type may keep those of the former one, which admission removes.
pub fn validate_client(stored: Option<&Document>, service: &Document, causes: &mut Causes) {
    let before = stored.map_or(&Value::Null, |stored| stored.get(Service::SPEC).json());
    let spec = service.get(Service::SPEC);
    let is_newly_set = |name: &str| {
        let value = &spec.json()[name];
        let is_empty = *value == serde_json::json!([]) || (name == ServiceSpec::CLUSTER_IP.name && value == "");
        !value.is_null() && !is_empty && *value != before[name]
    };
    let mut refuse = |names: &[&str], why: &str| {
        for name in names {
            causes.add_if(is_newly_set(name), format_args!("spec.{name}"), why);
        }
    };

    if spec.type_() != ServiceSpec::TYPE_LOAD_BALANCER {
        let names = [
            ServiceSpec::ALLOCATE_LOAD_BALANCER_NODE_PORTS.name,
            ServiceSpec::LOAD_BALANCER_CLASS.name,
        ];
        refuse(&names, "is only for the type LoadBalancer");
    }
    if spec.type_() == ServiceSpec::TYPE_EXTERNAL_NAME {
        let names = [
            ServiceSpec::CLUSTER_IP.name,
            ServiceSpec::CLUSTER_IPS.name,
            ServiceSpec::IP_FAMILIES.name,
            ServiceSpec::IP_FAMILY_POLICY.name,
        ];
        refuse(&names, "is not for the type ExternalName");
    }
}

#[cfg(test)]
mod tests {
    use crate::validate::manifest;
    use sampan_api::Cause;
    use serde_json::{Value, json};

    #[test]
    fn an_unknown_topology_mode_gets_a_warning() {
        let counts = ["Auto", "Disabled", "Atuo", "AUTO"].map(|mode| {
            let service = json!({"apiVersion": "v1", "kind": "Service", "spec": {"ports": [{"port": 80}]},
                "metadata": {"name": "a", "annotations": {"service.kubernetes.io/topology-mode": mode}}});
            manifest(service.to_string().as_bytes()).unwrap().1.len()
        });
        assert_eq!(counts, [0, 0, 1, 1]);
    }

    fn of(name: &str, spec: &Value) -> Vec<Cause> {
        let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec});
        manifest(service.to_string().as_bytes()).map_or_else(|error| error.causes, |_| Vec::new())
    }

    /// Checks that each value is wrong in one field, with this message.
    fn all(cases: &[(Value, &str, &str)]) {
        for (spec, field, expected) in cases {
            let causes = of("web", spec);
            let [Cause { field: at, message }] = &causes[..] else {
                panic!("{spec}: {causes:?}")
            };
            assert!(at == field && message.contains(expected), "{spec}: {at}: {message}");
        }
    }

    #[test]
    fn valid_specs_are_accepted() {
        for spec in [
            json!({"ports": [{"port": 80}]}),
            json!({"ports": [{"port": 53, "name": "dns", "protocol": "UDP", "targetPort": "dns-tcp"}, {"port": 53, "name": "t",
                "targetPort": 65_535}]}),
            json!({"ports": [{"port": 80, "targetPort": 0}]}),
            json!({"ports": [{"port": 80, "targetPort": ""}]}),
            json!({"clusterIP": "None", "selector": {"a": "b"}}),
            json!({"type": "ExternalName", "externalName": "db.example.org"}),
            json!({"type": "ExternalName", "externalName": "db.example.org."}),
            json!({"type": "ClusterIP", "externalIPs": ["192.0.2.7", "2001:db8::7"], "externalTrafficPolicy": "Local"}),
            json!({"sessionAffinity": "ClientIP", "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 86_400}}}),
            json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ["198.51.100.0/24", " 2001:db8::/32 "],
                "internalTrafficPolicy": "Local"}),
            json!({"type": "ClusterIP", "loadBalancerSourceRanges": []}),
        ] {
            assert_eq!(of("web", &spec), [], "{spec}");
        }
    }

    #[test]
    fn names_are_dns_labels() {
        let longest = "a".repeat(63);
        for name in ["web", "web-2", "w", "9th", &longest] {
            assert_eq!(of(name, &json!({})), [], "{name}");
        }
        let longer = "a".repeat(64);
        for (name, expected) in [
            ("a.b", "is not a valid name of a Service"),
            (longer.as_str(), "63 at most"),
            ("UPPER", "\"UPPER\" is not a valid name"),
        ] {
            let causes = of(name, &json!({}));
            let [Cause { field, message }] = &causes[..] else {
                panic!("{name}: {causes:?}")
            };
            assert!(
                field == "metadata.name" && message.contains(expected),
                "{name}: {message}"
            );
        }
        let made = |prefix: &str| {
            let service =
                json!({"apiVersion": "v1", "kind": "Service", "metadata": {"generateName": prefix}, "spec": {}});
            manifest(service.to_string().as_bytes()).map_err(|error| error.causes[0].field.clone())
        };
        assert!(made("web-").is_ok());
        assert_eq!(made("a.b-").unwrap_err(), "metadata.generateName");
    }

    #[test]
    fn ports_have_protocols_names_and_targets() {
        let port = |mut port: Value| {
            port["port"] = json!(80);
            json!({ "ports": [port] })
        };
        all(&[
            (
                port(json!({"protocol": "ICMP"})),
                "spec.ports[0].protocol",
                "\"ICMP\" is not one of TCP, UDP, SCTP",
            ),
            (
                port(json!({"targetPort": 99_999})),
                "spec.ports[0].targetPort",
                "99999 is not a valid port: expected 1 to 65535",
            ),
            (
                port(json!({"targetPort": -1})),
                "spec.ports[0].targetPort",
                "-1 is not a valid port",
            ),
            (
                port(json!({"targetPort": "Http"})),
                "spec.ports[0].targetPort",
                "\"Http\" is not a valid name of a port",
            ),
            (
                port(json!({"targetPort": "8080"})),
                "spec.ports[0].targetPort",
                "with a letter",
            ),
            (
                port(json!({"targetPort": "a-name-that-is-long"})),
                "spec.ports[0].targetPort",
                "15 at most",
            ),
            (
                port(json!({"name": "UPPER"})),
                "spec.ports[0].name",
                "\"UPPER\" is not a valid name of a port",
            ),
            (
                port(json!({"nodePort": -1})),
                "spec.ports[0].nodePort",
                "-1 is not a valid port",
            ),
            (port(json!({"name": "a.b"})), "spec.ports[0].name", "63 at most"),
        ]);
    }

    #[test]
    fn policies_and_affinity_are_known() {
        let kept = |seconds: i64| json!({"sessionAffinity": "ClientIP", "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": seconds}}});
        let seconds = "spec.sessionAffinityConfig.clientIP.timeoutSeconds";
        all(&[
            (json!({"type": "Clusterip"}), "spec.type", "did you mean \"ClusterIP\"?"),
            (
                json!({"sessionAffinity": "Cookie"}),
                "spec.sessionAffinity",
                "\"Cookie\" is not one of None, ClientIP",
            ),
            (kept(0), seconds, "0 is not a valid timeout: expected 1 to 86400"),
            (kept(86_401), seconds, "86401 is not a valid timeout"),
            (
                json!({"externalTrafficPolicy": "Far"}),
                "spec.externalTrafficPolicy",
                "is not one of Cluster, Local",
            ),
            (
                json!({"internalTrafficPolicy": "Far"}),
                "spec.internalTrafficPolicy",
                "\"Far\" is not one of Cluster, Local",
            ),
            (
                json!({"type": "ExternalName", "externalName": "not a name!"}),
                "spec.externalName",
                "\"not a name!\" is not a valid name",
            ),
        ]);
    }

    #[test]
    fn external_addresses_must_be_reachable_from_outside() {
        let at = |address: &str| json!({ "externalIPs": ["192.0.2.1", address] });
        let field = "spec.externalIPs[1]";
        let from = |kind: &str, range: &str| json!({"type": kind, "loadBalancerSourceRanges": ["10.0.0.0/8", range]});
        all(&[
            (
                at("300.1.1.1"),
                field,
                "\"300.1.1.1\" is not an address: expected one such as",
            ),
            (at(""), field, "not an address"),
            (at("0.0.0.0"), field, "the unspecified address"),
            (at("::"), field, "the unspecified address"),
            (at("127.0.0.2"), field, "of the loopback"),
            (at("::1"), field, "of the loopback"),
            (at("169.254.169.254"), field, "link-local"),
            (at("fe80::1"), field, "link-local"),
            (at("224.0.0.1"), field, "multicast"),
            (at("ff02::1"), field, "multicast"),
            (
                from("LoadBalancer", "10.0.0.0/99"),
                "spec.loadBalancerSourceRanges[1]",
                "\"10.0.0.0/99\" is not a range of addresses",
            ),
            (
                from("LoadBalancer", "10.0.0.1"),
                "spec.loadBalancerSourceRanges[1]",
                "not a range",
            ),
            (
                from("NodePort", "10.0.0.0/8"),
                "spec.loadBalancerSourceRanges",
                "set type: LoadBalancer",
            ),
        ]);
    }
}
