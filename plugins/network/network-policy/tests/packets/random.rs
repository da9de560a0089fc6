//! Random objects.
use sampan_sdk::{Value, serde_json::json, testing::Rng};

fn selector(rng: &mut Rng) -> Value {
    let value = rng.one(&["a", "b"]);
    match rng.below(6) {
        0 => json!({}),
        1 => json!({"matchExpressions": [{"key": "app", "operator": "In", "values": [value, "z"]}]}),
        2 => json!({"matchExpressions": [{"key": "app", "operator": "NotIn", "values": [value]}]}),
        3 => json!({"matchExpressions": [{"key": "tier", "operator": rng.one(&["Exists", "DoesNotExist"])}]}),
        4 => json!({"matchLabels": {"app": value}, "matchExpressions": [{"key": "tier", "operator": "Exists"}]}),
        _ => json!({"matchLabels": {"app": value}}),
    }
}

pub fn labels(rng: &mut Rng) -> Value {
    let mut labels = json!({});
    if rng.chance(80) {
        labels["app"] = json!(rng.one(&["a", "b", "c"]));
    }
    if rng.chance(40) {
        labels["tier"] = json!("front");
    }
    labels
}

fn rule(rng: &mut Rng, peers: &str) -> Value {
    let mut rule = json!({});
    if rng.chance(75) {
        let peer = |rng: &mut Rng| match rng.below(5) {
            0 => json!({"podSelector": selector(rng)}),
            1 => json!({"namespaceSelector": selector(rng)}),
            2 => json!({"namespaceSelector": selector(rng), "podSelector": selector(rng)}),
            3 => json!({"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "green"}}}),
            _ => {
                json!({"ipBlock": {"cidr": "10.0.0.0/16", "except": rng.one(&[&["10.0.0.0/24"][..], &["10.0.0.8/29", "10.0.5.0/24"], &[]])}})
            }
        };
        rule[peers] = (0..=rng.below(2)).map(|_| peer(rng)).collect();
    }
    if rng.chance(60) {
        let port = |rng: &mut Rng| match rng.below(6) {
            0 => json!({"port": 80}),
            1 => json!({"protocol": "TCP", "port": 8080, "endPort": 8090}),
            2 => json!({"protocol": "TCP", "port": "web"}),
            3 => json!({"protocol": "UDP", "port": "dns"}),
            4 => json!({"protocol": rng.one(&["UDP", "SCTP"])}),
            _ => json!({"port": "unknown"}),
        };
        rule["ports"] = (0..=rng.below(2)).map(|_| port(rng)).collect();
    }
    rule
}

pub fn policy(rng: &mut Rng, namespace: &str, name: &str) -> Value {
    let mut spec = json!({"podSelector": selector(rng)});
    if rng.chance(60) {
        spec["policyTypes"] = json!(rng.one(&[&["Ingress"][..], &["Egress"], &["Ingress", "Egress"], &[]]));
    }
    if rng.chance(70) {
        spec["ingress"] = (0..rng.below(3)).map(|_| rule(rng, "from")).collect();
    }
    if rng.chance(60) {
        spec["egress"] = (0..rng.below(3)).map(|_| rule(rng, "to")).collect();
    }
    crate::policy(namespace, name, &spec)
}

pub fn pod(rng: &mut Rng, number: usize) -> Value {
    let (own, labels, port) = (rng.one(&["red", "green"]), labels(rng), rng.one(&[80, 8080]));
    let ip = format!("10.0.0.{}", number + 1);
    let mut pod = crate::pod(
        own,
        &format!("p{number}"),
        &labels,
        rng.one(&["here", "there"]),
        &ip,
        port,
    );
    if rng.chance(10) {
        pod["status"]["phase"] = json!("Succeeded");
    }
    if rng.chance(8) {
        pod["spec"]["hostNetwork"] = json!(true);
    }
    pod
}
