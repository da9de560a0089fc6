//! Tests that NetworkPolicies hold when another program flushes the firewall, and when their plugin is deleted.
use crate::multi_node::{
    endpoint_churn::{dns_of, of_app, set_up_on},
    group::{Group, NODES, with_group},
    network_restarts::{POLICY, is_denied, stays_closed},
    nodes::{ended_on, until},
    steady_clients::{Steady, address, lookups, of_pod, on, page},
};
use harness::tools::have;
use std::{
    fs,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

const HOST: usize = NODES[0];

fn shell(group: &Group, script: &str) -> String {
    let mut command = group.network.command(HOST, "sh".as_ref());
    let output = command.args(["-ec", script]).output().unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the numbers of main tables and of guards.
fn tables(group: &Group) -> (usize, usize) {
    let listed = shell(group, "nft list tables");
    let guards = listed.matches("-guard-").count();
    (listed.matches(" sampan-").count() - guards, guards)
}

async fn is_repaired_with_an_event(group: &Group) {
    shell(group, "nft flush ruleset");
    until(group, "the node reports the repair", || {
        group.ok(0, "get events -A").contains("NetworkRestored")
    })
    .await;
    assert_eq!(tables(group), (1, 1));
    let state = "cat /proc/sys/net/ipv4/ip_forward; ip -4 route | grep -v 'dev sp' | sort";
    let before = shell(group, state);
    for damage in [
        "echo 0 >/proc/sys/net/ipv4/ip_forward",
        "ip route flush 10.96.0.0/12",
        "ip link set $(ip -br link | grep -o '^so[^ ]*') down",
        "ip route flush type unreachable",
    ] {
        shell(group, damage);
        until(group, damage, || shell(group, state) == before).await;
    }
}

async fn is_reconnected(group: &Group, pod: IpAddr, interface: &str, passes: &dyn Fn() -> bool) {
    for damage in [format!("ip route del {pod}"), format!("ip link set {interface} down")] {
        shell(group, &damage);
        until(group, &damage, passes).await;
    }
}

#[test]
fn policies_outlast_a_flush_of_the_firewall_and_the_deletion_of_their_plugin() {
    if !have(&["busybox", "nsenter", "nft"]) {
        return;
    }
    with_group(None, async |group| {
        let (_wipe, clients) = set_up_on(group, &[HOST]).await;
        let (client, dns) = (of_pod(group, &clients[0]), dns_of(group, HOST));
        let web = SocketAddr::new(address(&of_app(group, "web", HOST)[0]), 8080);
        let passes = || {
            let request = on(&client, move || page(web, Duration::from_secs(2)));
            request.join().unwrap().is_ok()
        };
        let resolves = || {
            let lookup = on(&client, lookups(dns, "web.default.svc.cluster.local"));
            lookup.join().unwrap().is_ok()
        };
        let file = group.home(0).join("policy.yaml");
        fs::write(&file, format!("---\n{POLICY}")).unwrap();
        let apply = format!("apply -f {}", file.display());
        until(group, "the pod is open", passes).await;
        let interface = format!("$(ip route get {} | grep -o 'sp[0-9a-f]*')", web.ip());
        is_reconnected(group, web.ip(), &interface, &passes).await;
        group.ok(0, &apply);
        until(group, "the pod is closed", || !passes()).await;
        let denied = Steady::begin(&client, "denied", move || is_denied(web));
        denied.answered();

        is_repaired_with_an_event(group).await;
        stays_closed(group, &denied).await;
        group.kill(HOST);
        shell(group, "nft flush ruleset");
        assert_eq!(tables(group), (0, 1));
        stays_closed(group, &denied).await;
        group.start_node(HOST).await;
        until(group, "one guard is left, and lets queries pass", || {
            resolves() && tables(group) == (1, 1)
        })
        .await;

        let deleted = group.run(0, "delete plugin network-policy");
        assert!(deleted.err.contains("network-policy.kept"), "{deleted:?}");
        assert!(group.ok(0, "status").contains("Plugin network-policy: SlotEmpty"));
        stays_closed(group, &denied).await;
        assert!(denied.end().failed.is_empty());
        group.ok(0, "delete networkpolicy deny");
        until(group, "the kept plugin follows a deletion", passes).await;
        group.ok(0, &apply);
        until(group, "the kept plugin follows a creation", || !passes()).await;
        for command in ["delete plugin", "plugin remove"] {
            let refused = group.run(0, &format!("{command} network-policy.kept"));
            assert!(
                refused.code == Some(1) && refused.err.contains("--force"),
                "{refused:?}"
            );
        }
        group.ok(0, "plugin remove network-policy.kept --force");
        until(group, "the forced removal opens the pod", passes).await;
        assert!(group.ok(0, "status").contains("no NetworkPolicy is enforced"));

        shell(group, &format!("ip link del {interface}"));
        until(group, "the pod without an interface is a problem", || {
            group.ok(0, "status").contains("InterfaceMissing")
        })
        .await;

        group.ok(0, "delete deployment web client");
        group.ok(0, "delete service web");
        ended_on(group, &[HOST]).await;
        group.stop(HOST).await;
        until(group, "no table is left", || tables(group) == (0, 0)).await;
    });
}
