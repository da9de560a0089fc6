//! Tests of the pod network when an agent is killed, a node dies, or a node starts while all servers are down.
use crate::multi_node::{
    endpoint_churn::{dns_of, of_app, service, set_up},
    group::{Group, NODES, SERVERS, with_group},
    nodes::{ended, is_ready, until},
    steady_clients::{Flow, REQUEST_LIMIT, Steady, address, lookups, of_pod, page, page_of, pages},
};
use harness::tools::have;
use serde_json::Value;
use std::{
    io,
    net::SocketAddr,
    time::{Duration, Instant},
};

/// Limit of the time until the endpoints of a dead node are removed. The node counts as lost after its grace period of
/// three seconds.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(15);

/// Successes in a row which show that no dead endpoint is left. With one among four, their probability is below 1e-12.
const SUCCESSES_IN_A_ROW: usize = 100;

#[test]
fn no_request_fails_while_an_agent_is_dead() {
    if !have(&["busybox", "nsenter"]) {
        return;
    }
    with_group(None, async |group| {
        let (_wipe, clients) = set_up(group).await;
        let [other, host] = NODES;
        let (here, there) = (of_pod(group, &clients[1]), of_pod(group, &clients[0]));
        let web = SocketAddr::new(address(&of_app(group, "web", host)[0]), 8080);
        let straight = Steady::begin(&here, "to a pod of the same node", pages(web));
        let elsewhere = Steady::begin(&there, "Service on the other node", pages(service(group)));
        let names = Steady::begin(
            &here,
            "DNS of the node",
            lookups(dns_of(group, host), "web.default.svc.cluster.local"),
        );
        let across = Flow::begin(&there, &here, address(&clients[1]), 9000, "across");
        let within = Flow::begin(
            &of_pod(group, &of_app(group, "web", host)[0]),
            &here,
            address(&clients[1]),
            9001,
            "within",
        );
        [&straight, &elsewhere, &names].into_iter().for_each(Steady::answered);
        across.goes_on("before");
        group.kill(host);
        let killed = Instant::now();
        within.goes_on("while the agent is dead");
        // Shorter than the node's grace period, so that it does not count as lost.
        tokio::time::sleep(Duration::from_millis(1500)).await;
        within.goes_on("while the agent is dead");
        across.goes_on("while the agent is dead");
        group.start_node(host).await;
        println!("the agent was away for {:?}", killed.elapsed());
        across.goes_on("once the agent is back");
        elsewhere.answered_more(100);
        within.end();
        across.end();
        straight.end_well(200);
        elsewhere.end_well(50);
        names.end_well(50);
        until(group, "the node is ready", || {
            is_ready(group, host) && is_ready(group, other)
        })
        .await;
        group.ok(0, "delete deployment web client");
        group.ok(0, "delete service web");
        ended(group).await;
    });
}

/// Returns whether a Service has a ready endpoint on a node.
pub fn has_endpoints(group: &Group, host: usize) -> bool {
    let slices: Value = serde_json::from_str(&group.ok(0, "get endpointslices -o json")).unwrap();
    let slices = slices["items"].as_array().unwrap().iter();
    let mut endpoints = slices.filter_map(|slice| slice["endpoints"].as_array()).flatten();
    endpoints.any(|endpoint| endpoint["nodeName"] == format!("n{host}") && endpoint["conditions"]["ready"] != false)
}

/// Waits until requests have failed, and then succeed for so long that they avoid the dead node.
pub async fn until_avoided(group: &Group, requests: &Steady) {
    let (mut failures, mut done_before) = (0, 0);
    until(group, "requests fail, and then avoid the dead node", || {
        let tally = requests.tally();
        if tally.failed.len() > failures {
            (failures, done_before) = (tally.failed.len(), tally.done);
        }
        failures > 0 && tally.done >= done_before + SUCCESSES_IN_A_ROW
    })
    .await;
}

#[test]
fn endpoints_of_a_dead_node_are_removed() {
    if !have(&["busybox", "nsenter"]) {
        return;
    }
    with_group(None, async |group| {
        let (_wipe, clients) = set_up(group).await;
        let [stays, dies] = NODES;
        let service = service(group);
        let requests = Steady::begin(
            &of_pod(group, &clients[0]),
            &format!("Service from n{stays}"),
            move || page(service, Duration::from_millis(500)),
        );
        requests.answered();
        assert!(has_endpoints(group, dies));
        group.network.cut(dies);
        let cut = Instant::now();
        until_avoided(group, &requests).await;
        let meanwhile = requests.tally();
        let last = meanwhile.last_failure(cut);
        let (failed, done) = (meanwhile.failed.len(), meanwhile.done);
        println!(
            "{failed} of {} failed, the last one {last:?} after the node died",
            failed + done
        );
        let after = |(at, why): &(Instant, String)| format!("{:?} {why}", at.saturating_duration_since(cut));
        println!("{}", meanwhile.failed.iter().map(after).collect::<Vec<_>>().join(", "));
        assert!(last < DETECTION_TIMEOUT, "{last:?}");
        // The node avoids them by itself before.
        until(group, "its endpoints are not ready", || !has_endpoints(group, dies)).await;
        requests.anew();
        requests.end_well(SUCCESSES_IN_A_ROW);
        group.network.reconnect(dies);
        until(group, "the node is ready again", || is_ready(group, dies)).await;
        group.ok(0, "delete deployment web client");
        group.ok(0, "delete service web");
        ended(group).await;
    });
}

#[test]
fn a_node_without_an_agent_avoids_a_dead_node() {
    if !have(&["busybox", "nsenter"]) {
        return;
    }
    with_group(None, async |group| {
        let (_wipe, clients) = set_up(group).await;
        let [stays, dies] = NODES;
        let (service, client) = (service(group), of_pod(group, &clients[0]));
        let far = of_app(group, "web", dies)[0]["metadata"]["name"]
            .as_str()
            .unwrap()
            .to_owned();
        let reaching = || {
            let (far, missed) = (far.clone(), || io::Error::other("another pod has answered"));
            let ask = move || {
                page_of("web", service, REQUEST_LIMIT)?
                    .contains(&far)
                    .then_some(())
                    .ok_or_else(missed)
            };
            Steady::begin(&client, "a pod of the other node", ask).answered();
        };
        reaching();
        group.kill(stays);
        group.network.cut(dies);
        // The limit allows for two retransmissions, which go to the same endpoint unless the first packet was dropped here.
        let requests = Steady::begin(&client, "Service without an agent", pages(service));
        let (mut failures, mut done_before) = (0, 0);
        until(group, "requests avoid the dead node", || {
            let tally = requests.tally();
            if tally.failed.len() > failures {
                (failures, done_before) = (tally.failed.len(), tally.done);
            }
            tally.done >= done_before + SUCCESSES_IN_A_ROW
        })
        .await;
        requests.end();
        group.network.reconnect(dies);
        reaching();
        group.start_node(stays).await;
        until(group, "both nodes are ready", || {
            NODES.iter().all(|host| is_ready(group, *host))
        })
        .await;
        group.ok(0, "delete deployment web client");
        group.ok(0, "delete service web");
        ended(group).await;
    });
}

#[test]
fn a_node_that_starts_while_all_servers_are_down_reaches_its_peers() {
    if !have(&["busybox", "nsenter"]) {
        return;
    }
    with_group(None, async |group| {
        let (_wipe, clients) = set_up(group).await;
        let [_, host] = NODES;
        let (here, there) = (of_pod(group, &clients[1]), of_pod(group, &clients[0]));
        let flow = Flow::begin(&there, &here, address(&clients[1]), 9000, "across");
        flow.goes_on("before");
        let service = service(group);
        let names = lookups(dns_of(group, host), "web.default.svc.cluster.local");
        // By then the agent has saved the desired state to disk.
        tokio::time::sleep(Duration::from_secs(12)).await;
        until(group, "the agent has saved the Service's name", || {
            let names = std::fs::read_to_string(group.data(host).join("node/dns.json"));
            names.is_ok_and(|names| names.contains(&service.ip().to_string()))
        })
        .await;
        (0..SERVERS).for_each(|server| group.kill(server));
        group.kill_with_data_plane(host);
        tokio::time::sleep(Duration::from_secs(1)).await;
        group.launch_node(host);
        println!("the flow goes on after {:?}", flow.goes_on("without any server"));
        let requests = Steady::begin(&here, "Service, without any server", pages(service));
        let names = Steady::begin(&here, "DNS, without any server", names);
        [&requests, &names].into_iter().for_each(Steady::answered);
        requests.end_well(50);
        names.end_well(50);
        group.start_all().await;
        group.settled().await;
        until(group, "the node is ready", || is_ready(group, host)).await;
        flow.end();
        group.ok(0, "delete deployment web client");
        group.ok(0, "delete service web");
        ended(group).await;
    });
}

#[test]
fn connections_survive_changes_of_a_nodes_address() {
    if !have(&["busybox", "nsenter"]) {
        return;
    }
    with_group(None, async |group| {
        let (_wipe, clients) = set_up(group).await;
        let (near, far) = (of_pod(group, &clients[0]), of_pod(group, &clients[1]));
        let flow = Flow::begin(&near, &far, address(&clients[1]), 9000, "across");
        let requests = Steady::begin(&near, "Service", pages(service(group)));
        requests.answered();
        flow.goes_on("before");
        // Moves first the node that accepted the overlay connection, then the one that opened it.
        for host in [NODES[1], NODES[0]] {
            let to = format!("10.231.0.{}", 110 + host);
            group.network.readdress(host, &to);
            println!(
                "n{host} has another address, and the connection works again after {:?}",
                flow.goes_on("elsewhere")
            );
            until(group, "its object has the new address", || {
                group.ok(0, &format!("get node n{host} -o json")).contains(&to)
            })
            .await;
            until(group, "its peer uses the new address", || {
                group.run(0, "get peers").out.contains(&to)
            })
            .await;
            until(group, "it is ready", || is_ready(group, host)).await;
            flow.goes_on("once all know");
            requests.anew();
            requests.answered_more(50);
            assert!(requests.tally().failed.is_empty(), "{:?}", requests.tally());
        }
        requests.end_well(10);
        flow.end();
        let pod = clients[1]["metadata"]["name"].as_str().unwrap();
        group.ok(0, &format!("logs {pod}"));
        group.ok(0, "delete deployment web client");
        group.ok(0, "delete service web");
        ended(group).await;
    });
}
