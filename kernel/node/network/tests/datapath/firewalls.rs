//! Firewalls of the host that drop packets by default.
use crate::datapath::{entries::*, lab::*, traffic::*};
use sampan_network::firewall::{self, HostFirewall};
use sampan_node_plugins::network::Protocol;
use std::process::Command;

#[test]
fn the_node_opens_iptables_for_its_pods_and_removes_its_rules() {
    or_skip!();
    for (program, closing) in [
        ("iptables-nft", "-P CHAIN DROP"),
        ("iptables-nft", "-A CHAIN -j REJECT"),
        ("iptables-legacy", "-P CHAIN DROP"),
        // As after `ufw default reject`.
        (
            "iptables-nft",
            "-P CHAIN DROP,-N ufw-after-logging-CHAIN,-N ufw-reject-CHAIN,-A ufw-reject-CHAIN -j REJECT,\
             -A CHAIN -j ufw-after-logging-CHAIN,-A CHAIN -j ufw-reject-CHAIN",
        ),
    ] {
        let Some(path) = test_support::programs::find(program) else {
            continue;
        };
        let mut lab = Lab::of(2);
        lab.servers.start(&lab.node, "dns", 53);
        let other = lab.pods[1].address();
        lab.servers.start(&lab.node, "host", 8080);
        let on_host = tcp(pool(&[NODE.into()]));
        lab.set(&entries([node_port(Protocol::Tcp, pool(&[other]), None), on_host]));
        lab.outside.ip(&format!("route add {SERVICE} via {NODE}"));
        let (node, pod) = (&lab.node, &lab.pods[0].namespace);
        let run = |line: &str| {
            let output = node
                .within(|| Command::new(&path).args(line.split(' ')).output())
                .ok()?;
            output
                .status
                .success()
                .then(|| String::from_utf8(output.stdout).unwrap())
        };
        assert_eq!(node.within(firewall::find), []);
        if run("-A FORWARD -p tcp --dport 9090 -j REJECT").is_none() {
            test_support::skip!("needs a kernel on which {program} works");
            continue;
        }
        lab.servers.start(&lab.pods[1].namespace, "forbidden", 9090);
        for chain in ["FORWARD", "INPUT"] {
            for line in closing.replace("CHAIN", chain).split(',') {
                run(line).unwrap();
            }
        }
        let closed = run("-S");
        assert_eq!(node.within(firewall::find).len(), 2, "{closed:?}");
        refusal(pod, other, 8080);

        let own = || HostFirewall::new("sp", "overlay0", false);
        let allow = || node.within(|| own().allow().len());
        assert_eq!(allow(), 2);
        assert_eq!(ask(pod, other, 8080).0, "pod3");
        assert_eq!(ask(pod, OUTSIDE, 8080).0, "outside");
        assert_eq!(ask_udp(pod, GATEWAY, 53).0, "dns");
        refusal(&lab.outside, NODE, NODE_PORT);
        // Only pods reach the port on the host, and only through its Service.
        assert_eq!(ask(pod, SERVICE, 80).0, "host");
        for (from, to, port) in [(pod, NODE.to_string(), 8080), (&lab.outside, SERVICE.to_owned(), 80)] {
            refusal(from, to, port);
        }
        // The administrator's own rule still holds.
        refusal(pod, other, 9090);
        let opened = run("-S");
        allow();
        assert_eq!(run("-S"), opened, "the next start adds nothing");
        node.within(|| own().clear());
        assert_eq!(run("-S"), closed);
    }
}

#[test]
fn services_stay_closed_until_the_administrator_opens_them_unless_only_docker_drops() {
    or_skip!();
    if !test_support::programs::have(&["iptables-nft"]) {
        return;
    }
    let mut lab = Lab::of(1);
    lab.set(&entries([node_port(
        Protocol::Tcp,
        pool(&[lab.pods[0].address()]),
        None,
    )]));
    let run = |line: &str| {
        let arguments = line.trim_start_matches("iptables-nft ").split(' ');
        let status = lab
            .node
            .within(|| test_support::programs::command("iptables-nft").args(arguments).status());
        assert!(status.unwrap().success(), "{line}");
    };
    let allow = || {
        lab.node
            .within(|| HostFirewall::new("sp", "overlay0", false).allow().to_vec())
    };

    ["-N DOCKER-USER", "-A FORWARD -j DOCKER-USER", "-P FORWARD DROP"]
        .into_iter()
        .for_each(run);
    assert_eq!(allow()[0].opening, None);
    let mut before = Connection::open(&lab.outside, (NODE, NODE_PORT).into(), TIMEOUT).unwrap();

    run("-P INPUT DROP");
    let found = allow();
    refusal(&lab.outside, NODE, NODE_PORT);
    assert!(before.is_alive());

    for firewall in found {
        run(&firewall.opening.unwrap().replace("PORT", &NODE_PORT.to_string()));
    }
    allow();
    assert_eq!(ask(&lab.outside, NODE, NODE_PORT).0, "pod2");
}

#[test]
fn tables_of_other_programs_are_reported_with_a_remedy_that_works() {
    or_skip!();
    let mut lab = Lab::of(2);
    lab.set(&entries([node_port(
        Protocol::Tcp,
        pool(&[lab.pods[1].address()]),
        None,
    )]));
    let table = |name: &str, end: &str| {
        format!("table inet {name} {{ chain passing {{ type filter hook forward priority 0; {end}; }}; }}")
    };
    if lab.node.nft(&[&table("own", "counter drop")]).is_none() {
        return;
    }
    lab.node.nft(&[&table("harmless", "tcp dport 1 drop")]);
    let found = lab.node.within(firewall::find);
    let [own] = &found[..] else { panic!("{found:?}") };
    let command = own.remedy.as_ref().unwrap().split('\'').nth(1).unwrap();
    lab.node.nft(&[&command.replace("CIDR", "10.42.0.0/16")]);
    assert_eq!(ask(&lab.pods[0].namespace, lab.pods[1].address(), 8080).0, "pod3");
    assert_eq!(ask(&lab.pods[0].namespace, OUTSIDE, 8080).0, "outside");

    assert_silent(&lab.outside, NODE, NODE_PORT);
    let opening = own.opening.as_ref().unwrap().split('\'').nth(1).unwrap();
    lab.node.nft(&[&opening.replace("PORT", &NODE_PORT.to_string())]);
    assert_eq!(ask(&lab.outside, NODE, NODE_PORT).0, "pod3");

    lab.node
        .nft(&[&table("firewalld", "reject with icmpx admin-prohibited")]);
    assert!(format!("{:?}", lab.node.within(firewall::find)).contains("firewall-cmd"));
}
