//! Tests the ways of a pod with egress policies to the nodes' proxies.
use super::*;

/// The places that a pod may connect to, each with a name.
const PLACES: [(&str, &str, u16); 7] = [
    ("http", "192.0.2.1", 80),
    ("https", "192.0.2.1", 443),
    ("service", "10.244.1.1", 80),
    ("gateway", "10.244.1.1", 30_080),
    ("elsewhere", "192.0.2.2", 80),
    ("api", "192.0.2.1", 6443),
    ("api-elsewhere", "192.0.2.2", 6443),
];

fn nodes(ingress_ports: &[u16]) -> [Value; 2] {
    let mut ports = Vec::from_iter(
        ingress_ports
            .iter()
            .map(|port| json!({"name": "ingress", "port": port})),
    );
    ports.push(json!({"name": "API", "port": 6443}));
    [
        ("here", "10.244.1.0/24", "192.0.2.1"),
        ("there", "10.244.2.0/24", "192.0.2.2"),
    ]
    .map(|(name, pods, address)| {
        let mut node = network_node(name, pods, address);
        node["status"]["daemonEndpoints"] = json!({"ports": ports});
        node
    })
}

fn reached(datapath: &mut Datapath<NetworkPolicy>) -> String {
    datapath.assert_matches_fresh_instance();
    let is_allowed = |(_, other, port): &(&str, &str, u16)| {
        let packet = Packet {
            ingress: false,
            other,
            protocol: "TCP",
            port: *port,
        };
        passes(&datapath.entries(), "red", "p", &packet)
    };
    Vec::from_iter(PLACES.into_iter().filter(is_allowed).map(|(name, ..)| name)).join(" ")
}

fn isolated(egress: &Value) -> Datapath<NetworkPolicy> {
    let spec = json!({"podSelector": {}, "policyTypes": ["Egress"], "egress": egress});
    let mut datapath = Datapath::new("here", &Value::Null);
    datapath.apply(&[
        pod("red", "p", &json!({}), "here", "10.244.1.2", 80),
        policy("red", "n", &spec),
    ]);
    datapath
}

#[test]
fn a_pod_reaches_the_proxy_only_if_a_rule_allows_it() {
    let proxy = json!([{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "ingress-nginx"}}}]);
    for (egress, expected) in [
        (json!([]), "api"),
        (json!([{"to": [{"podSelector": {}}]}]), "api"),
        (json!([{"to": proxy}]), "http https service gateway elsewhere api"),
        (
            json!([{"to": proxy, "ports": [{"port": 80}]}]),
            "http service elsewhere api",
        ),
        (json!([{"to": proxy, "ports": [{"port": "https"}]}]), "https api"),
        (
            json!([{"to": proxy, "ports": [{"port": 80, "protocol": "UDP"}]}]),
            "api",
        ),
        (
            json!([{"to": [{"ipBlock": {"cidr": "192.0.2.1/32"}}]}]),
            "http https api",
        ),
    ] {
        let mut datapath = isolated(&egress);
        datapath.apply(&nodes(&[]));
        datapath.apply(&nodes(&[80, 443]));
        assert_eq!(reached(&mut datapath), expected, "{egress}");
    }
}

#[test]
fn a_port_that_the_proxy_leaves_is_the_nodes_again() {
    let mut datapath = isolated(&json!([]));
    datapath.apply(&nodes(&[80, 443]));
    datapath.apply(&nodes(&[443]));
    assert_eq!(reached(&mut datapath), "http service api");
}
