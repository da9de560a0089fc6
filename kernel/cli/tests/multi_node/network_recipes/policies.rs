//! The usual NetworkPolicies. Each is applied to the web servers, and all connections are tried within each node and
//! between both.
use super::Places;
use crate::multi_node::{
    group::{Group, NODES, TIMEOUT},
    pod_connectivity::apply,
    steady_clients::{Flow, on, page_of},
};
use std::{
    net::{IpAddr, SocketAddr, TcpListener, TcpStream},
    thread::JoinHandle,
    time::{Duration, Instant},
};

/// A connection that takes longer counts as blocked. The probes are repeated until all results are as expected.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);

/// The port at which the nodes and the machine outside listen.
const HOST_PORT: u16 = 7000;

/// Connections to a web server, and from one.
const INCOMING: &str = "friend friend:5000 foreign monitor node-port ingress from-node";
const OUTGOING: &str = "to-friend to-foreign to-dns to-outside to-node to-proxy";

/// Rules, and the connections of their direction that they allow.
const INGRESS: [(&str, &str); 11] = [
    ("", "from-node"),
    ("{}", INCOMING),
    ("{from: [{podSelector: {}}]}", "friend friend:5000 from-node"),
    ("{from: [{podSelector: {matchLabels: {role: client}}}]}", "from-node"),
    (
        "{from: [{namespaceSelector: {}}]}",
        "friend friend:5000 foreign monitor ingress from-node",
    ),
    (
        "{from: [{namespaceSelector: {matchLabels: {purpose: production}}}]}",
        "foreign monitor from-node",
    ),
    (
        "{from: [{namespaceSelector: {matchLabels: {purpose: production}}, podSelector: {matchLabels: {role: monitoring}}}]}",
        "monitor from-node",
    ),
    (
        "{from: [{namespaceSelector: {matchLabels: {purpose: production}}}, {podSelector: {matchLabels: {role: monitoring}}}]}",
        "friend friend:5000 foreign monitor from-node",
    ),
    (
        "{from: [{podSelector: {matchLabels: {role: monitoring}}}], ports: [{port: 5000}]}",
        "friend:5000 from-node",
    ),
    (
        "{ports: [{port: 8080}]}",
        "friend foreign monitor node-port ingress from-node",
    ),
    (
        "{from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: ingress-nginx}}}]}",
        "ingress from-node",
    ),
];
const EGRESS: [(&str, &str); 6] = [
    ("", "to-node"),
    (
        "{to: [{namespaceSelector: {}, podSelector: {matchLabels: {k8s-app: kube-dns}}}], ports: [{port: 53}]}",
        "to-dns to-node",
    ),
    ("{to: [{podSelector: {}}]}", "to-friend to-node"),
    (
        "{to: [{namespaceSelector: {}}]}",
        "to-friend to-foreign to-dns to-node to-proxy",
    ),
    (
        "{to: [{ipBlock: {cidr: 0.0.0.0/0, except: [10.42.0.0/16]}}]}",
        "to-outside to-node to-proxy",
    ),
    (
        "{to: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: ingress-nginx}}}], ports: [{port: 80}]}",
        "to-node to-proxy",
    ),
];

/// Tries a connection between the web server of `host` and a peer on `other`. None: it has no such case.
fn probe(places: &Places, name: &'static str, host: usize, other: usize) -> Option<JoinHandle<bool>> {
    let at = |place, port| SocketAddr::new(places[&place].1, port);
    let web = ("web", host);
    let (from, to) = match name {
        "friend" | "foreign" | "monitor" => ((name, other), at(web, 8080)),
        "friend:5000" => (("friend", other), at(web, 5000)),
        "node-port" => (
            ("outside", other),
            at(("node", other), 30_000 + u16::try_from(host).unwrap()),
        ),
        "ingress" => (("outside", other), at(("node", other), 80)),
        "to-friend" => (web, at(("friend", other), 8080)),
        "to-foreign" => (web, at(("foreign", other), 8080)),
        _ if host != other => return None,
        "from-node" => (("node", host), at(web, 8080)),
        "to-node" => (web, at(("node", host), HOST_PORT)),
        "to-proxy" => (web, at(("node", host), 80)),
        "to-outside" => (web, at(("outside", host), HOST_PORT)),
        "to-dns" => {
            let IpAddr::V4(pod) = places[&web].1 else {
                unreachable!()
            };
            let [a, b, c, _] = pod.octets();
            (web, SocketAddr::from(([a, b, c, 1], 53)))
        }
        _ => return None,
    };
    Some(on(&places[&from].0, move || match name {
        "ingress" => page_of(&format!("web-{host}"), to, CONNECT_TIMEOUT).is_ok(),
        _ => TcpStream::connect_timeout(&to, CONNECT_TIMEOUT).is_ok(),
    }))
}

/// Waits until exactly the `allowed` connections pass.
fn expect(places: &Places, allowed: &str, policy: &str) {
    let begun = Instant::now();
    loop {
        let machines = [("node", NODES[0]), ("node", NODES[1]), ("outside", NODES[0])];
        let _listeners = machines.map(|at| on(&places[&at].0, || TcpListener::bind(("0.0.0.0", HOST_PORT))).join());
        let mut probes = Vec::new();
        for name in INCOMING.split(' ').chain(OUTGOING.split(' ')) {
            for (host, other) in NODES.map(|host| NODES.map(|other| (host, other))).concat() {
                probes.extend(probe(places, name, host, other).map(|passes| (name, host, other, passes)));
            }
        }
        let wrong: Vec<_> = probes
            .into_iter()
            .map(|(name, host, other, passes)| (name, host, other, passes.join().unwrap()))
            .filter(|(name, .., passes)| *passes != allowed.split(' ').any(|one| one == *name))
            .collect();
        if wrong.is_empty() {
            return;
        }
        assert!(begun.elapsed() < TIMEOUT, "{policy}: {wrong:?}");
        std::thread::sleep(CONNECT_TIMEOUT / 10);
    }
}

pub fn recipes_hold(group: &Group, places: &Places) {
    let all = format!("{INCOMING} {OUTGOING}");
    expect(places, &all, "no policy");
    // Policies judge new connections: this one outlives those that forbid it.
    let (client, (server, address)) = (&places[&("foreign", 3)].0, &places[&("web", 4)]);
    let open = Flow::begin(client, server, *address, 9000, "still there");
    open.goes_on("without a policy");
    for (kind, recipes, unaffected) in [("Ingress", &INGRESS[..], OUTGOING), ("Egress", &EGRESS[..], INCOMING)] {
        for (rule, allowed) in recipes {
            let policy = format!(
                "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {{name: web}}\n\
                 spec: {{podSelector: {{matchLabels: {{app: web}}}}, policyTypes: [{kind}], {}: [{rule}]}}",
                kind.to_lowercase()
            );
            apply(group, &policy);
            expect(places, &format!("{allowed} {unaffected}"), &policy);
            if rule.is_empty() {
                open.goes_on(&policy);
            } else if rule.contains("role: client") {
                group.ok(0, "label pod friend-3 friend-4 role=client --overwrite");
                expect(
                    places,
                    &format!("friend friend:5000 {allowed} {unaffected}"),
                    "other labels",
                );
                group.ok(0, "label pod friend-3 friend-4 role=monitoring --overwrite");
            }
        }
    }
    open.end();
    group.ok(0, "delete networkpolicy web");
    expect(places, &all, "no policy any more");
}
