//! NetworkPolicies. An invalid one must be refused, since ignoring it would admit traffic that it was to block.
use crate::{Causes, Document, Strategy, address_ranges, names::is_port_name, strategy::Defaults};
use sampan_api::{
    ranges,
    views::{
        IPBlock, IntOrString, List, NetworkPolicy, NetworkPolicyEgressRule, NetworkPolicyIngressRule,
        NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
    },
};
use sampan_printers::columns::{AGE, NAME, selector, standard};
use serde_json::{Map, Value, json};

pub(crate) const NETWORK_POLICY: Strategy = Strategy {
    kinds: &["NetworkPolicy"],
    validate,
    warn,
    defaults: &[("NetworkPolicySpec", policy_types)],
    columns: &[
        NAME,
        standard("POD-SELECTOR", |o, _| {
            selector(NetworkPolicy::new(o).spec().pod_selector().json())
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

/// A rule of either direction.
struct Rule<'a> {
    path: String,
    ports: List<'a, NetworkPolicyPort<'a>>,
    /// `from` or `to`.
    peers_field: &'static str,
    peers: List<'a, NetworkPolicyPeer<'a>>,
}

/// Returns the rules of a policy, those of ingress first.
fn rules(spec: NetworkPolicySpec<'_>) -> impl Iterator<Item = Rule<'_>> {
    let ingress = spec.ingress().iter().enumerate().map(|(at, rule)| Rule {
        path: format!("spec.ingress[{at}]"),
        ports: rule.ports(),
        peers_field: NetworkPolicyIngressRule::FROM.name,
        peers: rule.from(),
    });
    let egress = spec.egress().iter().enumerate().map(|(at, rule)| Rule {
        path: format!("spec.egress[{at}]"),
        ports: rule.ports(),
        peers_field: NetworkPolicyEgressRule::TO.name,
        peers: rule.to(),
    });
    ingress.chain(egress)
}

fn validate(object: &Document, causes: &mut Causes) {
    let spec = object.get(NetworkPolicy::SPEC);
    causes.selector("spec.podSelector", spec.pod_selector().json());

    for rule in rules(spec) {
        for (number, one) in rule.ports.iter().enumerate() {
            port(&format!("{}.ports[{number}]", rule.path), one, causes);
        }
        for (number, one) in rule.peers.iter().enumerate() {
            peer(&format!("{}.{}[{number}]", rule.path, rule.peers_field), one, causes);
        }
    }
}

fn port(path: &str, port: NetworkPolicyPort<'_>, causes: &mut Causes) {
    let number = match port.port() {
        Some(IntOrString::Int(number)) => Some(number),
        _ => None,
    };
    if let Some(number) = number {
        causes.port_number(format!("{path}.port"), number);
    }

    match (port.end_port(), number) {
        (None, _) => {}
        (Some(_), None) => causes.add(
            format!("{path}.endPort"),
            "needs a port that is a number, for the range to begin with",
        ),
        (Some(end), Some(first)) if end < first || end > 65_535 => {
            causes.add(
                format!("{path}.endPort"),
                format!("{first} to {end} is not a range of ports"),
            );
        }
        _ => {}
    }
}

fn peer(path: &str, peer: NetworkPolicyPeer<'_>, causes: &mut Causes) {
    let mut selects = false;
    for (name, selector) in [
        ("podSelector", peer.pod_selector()),
        ("namespaceSelector", peer.namespace_selector()),
    ] {
        if selector.is_set() {
            selects = true;
            causes.selector(format_args!("{path}.{name}"), selector.json());
        }
    }

    let block = peer.ip_block();
    if block.is_set() == selects {
        let message = if selects {
            "is either an ipBlock or selectors, not both"
        } else {
            "selects nothing: expected an ipBlock, a podSelector or a namespaceSelector"
        };
        causes.add(path, message);
    }
    if block.is_set() {
        ip_block(path, block, causes);
    }
}

fn ip_block(path: &str, block: IPBlock<'_>, causes: &mut Causes) {
    let cidr = block.cidr();
    if ranges::any(cidr).is_none() {
        causes.add(
            format!("{path}.ipBlock.cidr"),
            format!("\"{cidr}\" is not a range of addresses: expected one such as 192.0.2.0/24"),
        );
        return;
    }

    for (at, except) in block.except().iter().enumerate() {
        let message = match ranges::covers(cidr, except) {
            None => format!("\"{except}\" is not a range of addresses: expected one such as 192.0.2.0/24"),
            Some(false) => format!("{except} is not within {cidr}"),
            Some(true) if ranges::covers(except, cidr) == Some(true) => format!("{except} excludes all of {cidr}"),
            Some(true) => continue,
        };
        causes.add(format!("{path}.ipBlock.except[{at}]"), message);
    }
}

/// Adds warnings about accepted policies that may not do what was intended.
fn warn(policy: &Document, warnings: &mut Vec<String>) {
    let spec = policy.get(NetworkPolicy::SPEC);
    for rule in rules(spec) {
        for (number, port) in rule.ports.iter().enumerate() {
            if let Some(IntOrString::String(name)) = port.port()
                && !is_port_name(name)
            {
                warnings.push(format!(
                    "{}.ports[{number}].port: \"{name}\" is not the name of a port, and allows nothing: write a number without \
                     quotes",
                    rule.path
                ));
            }
        }
    }

    let mut check_host_bits = |field: String, range: &str| warnings.extend(address_ranges::warning(field, range));
    for rule in rules(spec) {
        for (number, peer) in rule.peers.iter().enumerate() {
            let path = format!("{}.{}[{number}].ipBlock", rule.path, rule.peers_field);
            check_host_bits(format!("{path}.cidr"), peer.ip_block().cidr());
            for (which, except) in peer.ip_block().except().iter().enumerate() {
                check_host_bits(format!("{path}.except[{which}]"), except);
            }
        }
    }
}

fn policy_types(spec: &mut Map<String, Value>) -> Defaults {
    let types = if spec.contains_key(NetworkPolicySpec::EGRESS.name) {
        json!(["Ingress", "Egress"])
    } else {
        json!(["Ingress"])
    };
    vec![(NetworkPolicySpec::POLICY_TYPES.name, types)]
}

#[cfg(test)]
mod tests {
    use crate::validate::manifest;
    use sampan_api::Cause;
    use serde_json::{Value, json};

    fn causes(object: &Value) -> Vec<Cause> {
        manifest(object.to_string().as_bytes()).map_or_else(|error| error.causes, |_| Vec::new())
    }

    /// Returns the wrong fields of a policy with one rule, as paths within the spec, with their messages.
    fn wrong(rule: &Value) -> Vec<(String, String)> {
        let spec = json!({"podSelector": {}, "ingress": [rule]});
        let policy = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "p"},
            "spec": spec});
        let short = |cause: Cause| (cause.field.replace("spec.ingress[0].", ""), cause.message);
        causes(&policy).into_iter().map(short).collect()
    }

    fn block(cidr: &str, except: &[&str]) -> Vec<(String, String)> {
        wrong(&json!({"from": [{"ipBlock": {"cidr": cidr, "except": except}}]}))
    }

    fn is(wrong: &[(String, String)], field: &str, expected: &str) {
        let [(at, message)] = wrong else { panic!("{wrong:?}") };
        assert!(at == field && message.contains(expected), "{at}: {message}");
    }

    #[test]
    fn blocks_are_ranges_and_exceptions_are_within_them() {
        assert!(block("10.0.0.0/8", &["10.1.0.0/16", "10.2.3.4/32"]).is_empty());
        assert!(block("fd00::/8", &["fd12::/16"]).is_empty());
        is(&block("10.0.0.0", &[]), "from[0].ipBlock.cidr", "not a range");
        is(&block("10.0.0.0/40", &[]), "from[0].ipBlock.cidr", "not a range");
        is(
            &block("10.0.0.0/8", &["10.1/16"]),
            "from[0].ipBlock.except[0]",
            "not a range",
        );
        is(
            &block("10.0.0.0/8", &["10.1.0.0/16", "11.0.0.0/16"]),
            "from[0].ipBlock.except[1]",
            "is not within 10.0.0.0/8",
        );
        is(
            &block("10.0.0.0/8", &["fd00::/8"]),
            "from[0].ipBlock.except[0]",
            "is not within",
        );
        is(
            &block("10.0.0.0/8", &["10.0.0.0/8"]),
            "from[0].ipBlock.except[0]",
            "excludes all",
        );
        is(
            &block("10.1.0.0/16", &["10.0.0.0/8"]),
            "from[0].ipBlock.except[0]",
            "is not within",
        );
    }

    #[test]
    fn a_named_port_in_a_block_gets_a_warning() {
        let warnings = |port: Value| {
            let rule = json!({"to": [{"ipBlock": {"cidr": "0.0.0.0/0"}}], "ports": [{"port": port}]});
            let policy = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "p"},
                "spec": {"podSelector": {}, "egress": [rule]}});
            manifest(policy.to_string().as_bytes()).unwrap().1
        };
        assert!(warnings("web".into()).is_empty());
        assert!(warnings(80.into()).is_empty());
    }

    #[test]
    fn bits_after_a_prefix_are_accepted_with_a_warning() {
        let block = json!({"ipBlock": {"cidr": "10.0.0.1/8", "except": ["10.1.0.0/16", "10.2.0.9/16"]}});
        let policy = |block: Value| {
            let policy = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "p"},
                "spec": {"podSelector": {}, "egress": [{"to": [block]}]}});
            manifest(policy.to_string().as_bytes()).unwrap().1
        };
        let at = "spec.egress[0].to[0].ipBlock";
        assert_eq!(
            policy(block),
            [
                format!(
                    "{at}.cidr: 10.0.0.1/8 has bits after its prefix and is read as 10.0.0.0/8: write that, or 10.0.0.1/32 for \
                     the one address"
                ),
                format!(
                    "{at}.except[1]: 10.2.0.9/16 has bits after its prefix and is read as 10.2.0.0/16: write that, or \
                     10.2.0.9/32 for the one address"
                ),
            ]
        );
        assert!(policy(json!({"ipBlock": {"cidr": "fd42::/64"}})).is_empty());
    }

    #[test]
    fn a_number_in_quotes_gets_a_warning() {
        let policy = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "p"},
            "spec": {"podSelector": {}, "ingress": [{"ports": [{"port": "http"}, {"port": "8080"}]}]}});
        let warnings = manifest(policy.to_string().as_bytes()).unwrap().1;
        assert!(
            warnings.len() == 1 && warnings[0].contains("ports[1].port"),
            "{warnings:?}"
        );
    }

    #[test]
    fn peers_are_blocks_or_selectors() {
        let any = json!({"matchLabels": {"a": "b"}});
        assert!(wrong(&json!({"from": [{"podSelector": any, "namespaceSelector": {}}]})).is_empty());
        is(&wrong(&json!({"from": [{}]})), "from[0]", "selects nothing");
        let both = json!({"podSelector": any, "ipBlock": {"cidr": "10.0.0.0/8"}});
        is(&wrong(&json!({"from": [both]})), "from[0]", "not both");
        let odd = json!({"matchExpressions": [{"key": "a", "operator": "In", "values": []}]});
        let field = "from[0].podSelector.matchExpressions[0].values";
        is(
            &wrong(&json!({"from": [{"podSelector": odd}]})),
            field,
            "In needs values",
        );
    }

    #[test]
    fn invalid_ports_are_refused() {
        assert!(
            wrong(&json!({"ports": [{"port": 80, "endPort": 90}, {"port": "http"}, {"protocol": "UDP"}]})).is_empty()
        );
        is(&wrong(&json!({"ports": [{"port": 0}]})), "ports[0].port", "1 to 65535");
        is(
            &wrong(&json!({"ports": [{"port": 90, "endPort": 80}]})),
            "ports[0].endPort",
            "not a range of ports",
        );
        is(
            &wrong(&json!({"ports": [{"endPort": 80}]})),
            "ports[0].endPort",
            "needs a port",
        );
        is(
            &wrong(&json!({"ports": [{"port": "http", "endPort": 80}]})),
            "ports[0].endPort",
            "needs a port",
        );
        is(
            &wrong(&json!({"ports": [{"protocol": "tcp"}]})),
            "ports[0].protocol",
            "did you mean \"TCP\"",
        );
    }
}
