//! Tests direct routes between nodes on a trusted link: the switches under load, policies, a link that drops the packets
//! of pods, and a dead node.
use crate::multi_node::{
    endpoint_churn::{of_app, service, set_up},
    group::{Group, NODES, with_group, with_group_grace},
    network_failover::{has_endpoints, until_avoided},
    nodes::{ended, until},
    pod_connectivity::apply,
    steady_clients::{Flow, Steady, address, of_pod, on, page, pages},
};
use harness::{network::ip, tools::have};
use std::{fs::File, net::SocketAddr, time::Duration};

const ONLY_CLIENTS: &str = r#"{"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "web"},
    "spec": {"podSelector": {"matchLabels": {"app": "web"}}, "ingress": [{"from": [{"podSelector": {"matchLabels": {"app": "client"}}}]}]}}"#;

/// Drops the packets of pods, as the switches of a cloud do. They check the addresses of their machines.
const FILTER: &str = "add table bridge cloud; add chain bridge cloud check { type filter hook forward priority 0; }; \
    add rule bridge cloud check ip saddr 10.42.0.0/16 drop";

fn run(network: &File, program: &'static str, args: &[&str]) -> String {
    let args = Vec::from_iter(args.iter().map(ToString::to_string));
    let output = move || harness::registry::run(program, &Vec::from_iter(args.iter().map(String::as_str)));
    on(network, output).join().unwrap()
}

fn trust(group: &Group, networks: &str) {
    let head = "apiVersion: sampan.dev/v1\nkind: NetworkConfiguration\nmetadata: {name: default}";
    apply(group, &format!("{head}\ntrustedNetworks: [{networks}]\n"));
}

/// Waits until `status` and the routes of both nodes agree on the path.
async fn wait_for_path(group: &Group, is_direct: bool) {
    let has_route = |host: &usize| !run(&group.network.of(*host), "ip", &["route", "show", "proto", "202"]).is_empty();
    let expected = if is_direct { NODES.len() } else { 0 };
    until(group, &format!("{expected} nodes route directly"), || {
        let shown = group.ok(0, "status").matches("Unencrypted:").count();
        shown == expected && NODES.iter().filter(|host| has_route(host)).count() == expected
    })
    .await;
}

#[test]
fn pods_keep_their_connections_and_policies_on_either_path() {
    if !have(&["busybox", "nsenter", "nft", "ip"]) {
        return;
    }
    with_group(None, async |group| {
        let (_wipe, clients) = set_up(group).await;
        for host in NODES {
            let strict = || std::fs::write("/proc/sys/net/ipv4/conf/all/rp_filter", "1").unwrap();
            on(&group.network.of(host), strict).join().unwrap();
        }
        let (here, there) = (of_pod(group, &clients[0]), of_pod(group, &clients[1]));
        let flow = Flow::begin(&here, &there, address(&clients[1]), 9000, "across");
        let node_port = format!("{}:30080", ip(NODES[0])).parse().unwrap();
        let inside = Steady::begin(&here, "Service", pages(service(group)));
        let outside = Steady::begin(&group.network.outside(), "node port", pages(node_port));
        let all_go_on = |when: &str| {
            flow.goes_on(when);
            [&inside, &outside]
                .iter()
                .for_each(|requests| requests.answered_more(20));
        };
        all_go_on("on the overlay");
        trust(group, r#""10.231.0.0/24""#);
        wait_for_path(group, true).await;
        all_go_on("on direct routes");
        assert!(group.ok(0, "get peers").contains("unencrypted"));
        group.kill(NODES[1]);
        group.start_node(NODES[1]).await;
        wait_for_path(group, true).await;
        all_go_on("after the restart of an agent");
        trust(group, "");
        wait_for_path(group, false).await;
        all_go_on("back on the overlay");
        inside.end_well(80);
        outside.end_well(80);

        trust(group, r#""10.231.0.0/24""#);
        wait_for_path(group, true).await;
        apply(group, ONLY_CLIENTS);
        let web = SocketAddr::new(address(&of_app(group, "web", NODES[1])[0]), 8080);
        let reaches = |from: &File| {
            on(from, move || page(web, Duration::from_secs(2)).is_ok())
                .join()
                .unwrap()
        };
        let other = of_pod(group, &of_app(group, "web", NODES[0])[0]);
        until(group, "the policy admits only clients", || {
            !reaches(&other) && reaches(&here)
        })
        .await;
        run(&group.network.bridge(), "nft", &[FILTER]);
        wait_for_path(group, false).await;
        assert!(group.ok(0, "status").contains("answers its probes"));
        flow.goes_on("while the link drops the packets of pods");
        assert!(reaches(&here) && !reaches(&other));
        flow.end();
        group.ok(0, "delete deployment web client");
        group.ok(0, "delete service web");
        ended(group).await;
    });
}

#[test]
fn a_service_avoids_a_dead_node_with_direct_routes_before_the_servers_notice() {
    if !have(&["busybox", "nsenter", "ip"]) {
        return;
    }
    with_group_grace(None, Duration::from_secs(600), async |group| {
        let (_wipe, clients) = set_up(group).await;
        trust(group, r#""10.231.0.0/24""#);
        wait_for_path(group, true).await;
        let service = service(group);
        let ask = move || page(service, Duration::from_millis(500));
        let requests = Steady::begin(&of_pod(group, &clients[0]), "Service", ask);
        requests.answered();
        group.network.cut(NODES[1]);
        until_avoided(group, &requests).await;
        assert!(has_endpoints(group, NODES[1]));
        requests.anew();
        requests.end_well(1);
        group.network.reconnect(NODES[1]);
        wait_for_path(group, true).await;
        trust(group, "");
        wait_for_path(group, false).await;
        group.ok(0, "delete deployment web client");
        group.ok(0, "delete service web");
        ended(group).await;
    });
}
