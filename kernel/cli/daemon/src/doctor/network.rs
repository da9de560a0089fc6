//! Checks of the kernel features for the pod network, and of the server's port.
use super::{Finding, kernel_text};
use sampan_api::ranges::OVERLAY_PORT;
use sampan_network::firewall::Firewall;
use std::{
    net::{SocketAddr, TcpListener},
    path::Path,
    process::{Command, Stdio},
};

/// Runs a program without output and returns whether it succeeded; `None` if it is not installed.
fn succeeds(program: &str, args: &[&str]) -> Option<bool> {
    let mut command = Command::new(program);
    let status = command
        .args(args)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
    status.ok().map(|status| status.success())
}

pub fn namespaces(root: bool) -> Finding {
    let check = "network namespaces";
    if !Path::new("/proc/self/ns/net").exists() {
        return Finding::fail(check, "not supported by this kernel", "use a kernel with CONFIG_NET_NS");
    }
    if !root {
        return Finding::warn(check, "not checked: needs root", "sudo sampan doctor");
    }
    // The namespace is removed when the program ends.
    match succeeds("unshare", &["-n", "true"]) {
        Some(true) => Finding::ok(check, "available"),
        Some(false) => Finding::fail(check, "refused", "in a container: run the container with CAP_SYS_ADMIN"),
        None => Finding::ok(check, "supported by the kernel (not tested: unshare is not installed)"),
    }
}

pub fn veth(root: bool) -> Finding {
    let check = "veth";
    if !root {
        return Finding::warn(check, "not checked: needs root", "sudo sampan doctor");
    }
    match succeeds(
        "unshare",
        &["-n", "ip", "link", "add", "sp0", "type", "veth", "peer", "name", "sp1"],
    ) {
        Some(true) => Finding::ok(check, "available"),
        _ if Path::new("/sys/module/veth").exists() => {
            Finding::ok(check, "supported by the kernel (not tested: ip is not installed)")
        }
        _ => Finding::fail(
            check,
            "refused",
            "modprobe veth, and apt-get install iproute2 for the test",
        ),
    }
}

pub fn nft(root: bool) -> Finding {
    let check = "nftables";
    if !root {
        return Finding::warn(check, "not checked: needs root", "sudo sampan doctor");
    }
    match sampan_network::datapath::available() {
        Ok(()) => Finding::ok(check, "available"),
        Err(error) => Finding::fail(
            check,
            error.to_string(),
            "modprobe nf_tables; needed for Services and network policies",
        ),
    }
}

/// Checks Linux's table of tracked connections. A node enlarges it only from the machine's first network namespace.
pub fn tracking() -> Finding {
    let read = |name: &str| {
        kernel_text(&format!("/proc/sys/net/netfilter/nf_conntrack_{name}"))?
            .parse()
            .ok()
    };
    of_tracking(read("count").zip(read("max")))
}

fn of_tracking(table: Option<(u64, u64)>) -> Finding {
    /// The least size that kube-proxy sets.
    const LEAST: u64 = 131_072;
    let check = "tracked connections";
    let Some((used, size)) = table else {
        return Finding::ok(check, "not checked: the table exists only once a node has started");
    };
    let found = format!("{used} of {size}");
    // Linux reads the size 0 as no limit.
    if size == 0 || (size >= LEAST && used < size / 10 * 9) {
        return Finding::ok(check, found);
    }
    let wanted = LEAST.max(2 * used);
    Finding::warn(
        check,
        format!("{found}; a full table drops new connections"),
        format!(
            "sysctl -w net.netfilter.nf_conntrack_max={wanted} net.netfilter.nf_conntrack_tcp_timeout_established=86400"
        ),
    )
}

/// Looks for firewalls that drop the packets of pods, or those of other machines. `port` is that of the server.
pub fn firewall(root: bool, port: u16) -> Finding {
    if !root {
        return Finding::warn("firewall", "not checked: needs root", "sudo sampan doctor");
    }
    of_firewalls(&sampan_network::firewall::find(), port)
}

fn of_firewalls(found: &[Firewall], port: u16) -> Finding {
    let check = "firewall";
    if found.is_empty() {
        return Finding::ok(check, "drops no packets by default");
    }
    let chains: Vec<&str> = found.iter().map(|firewall| firewall.chain.as_str()).collect();
    let itself = "a node adds the rules for its pods to iptables";
    let mut remedies: Vec<&str> = found
        .iter()
        .map(|firewall| firewall.remedy.as_deref().unwrap_or(itself))
        .collect();
    remedies.dedup();
    let ports = format!(
        "open {port}/tcp (API) and 6443/tcp (Kubernetes API) of a server to nodes and clients, {OVERLAY_PORT}/udp (overlay) \
         and 10250/tcp (agent) of a node to the cluster's other machines, and 80/tcp and 443/tcp for Ingresses, or the ports \
         that your flags name instead"
    );
    if found.iter().any(|firewall| firewall.is_input) {
        remedies.push(&ports);
    }

    let openings = Vec::from_iter(found.iter().filter_map(|firewall| firewall.opening.as_deref()));
    let services = format!(
        "open each PORT of a load balancer, a Gateway, a node port or a host port that other machines shall reach: {}",
        openings.join(" && ")
    );
    if !openings.is_empty() {
        remedies.push(&services);
    }

    Finding::warn(
        check,
        format!("drops packets by default: {}", chains.join(", ")),
        remedies.join("; "),
    )
}

/// Checks that the overlay network can create its device.
pub fn tun(root: bool) -> Finding {
    let check = "tun";
    match std::fs::OpenOptions::new().read(true).write(true).open("/dev/net/tun") {
        Ok(_) => Finding::ok(check, "available"),
        Err(error) if !root => Finding::warn(
            check,
            format!("not checked: needs root ({error})"),
            "sudo sampan doctor",
        ),
        Err(error) => Finding::fail(
            check,
            format!("/dev/net/tun: {error}"),
            "modprobe tun; needed for the pod network",
        ),
    }
}

pub fn dns(root: bool) -> Finding {
    let check = "DNS port";
    if !root {
        return Finding::warn(check, "not checked: needs root", "sudo sampan doctor");
    }
    match sampan_network::dns::check_port() {
        Ok(()) => Finding::ok(check, "free for the name server of pods"),
        Err(error) => Finding::fail(
            check,
            format!("the name server of pods cannot have port 53: {error}"),
            "restrict the machine's name server to its own addresses; for dnsmasq: bind-interfaces and listen-address",
        ),
    }
}

pub fn port(listen: SocketAddr) -> Finding {
    let check = "port";
    match TcpListener::bind(listen) {
        Ok(_) => Finding::ok(check, format!("{listen} is free")),
        Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => Finding::warn(
            check,
            format!("{listen} is in use, possibly by `sampan up`"),
            "sampan up --listen 127.0.0.1:7444",
        ),
        Err(error) => Finding::fail(
            check,
            format!("{listen}: {error}"),
            "choose another address with --listen",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_or_nearly_full_table_of_connections_gets_a_larger_size() {
        let remedy = |used, size| of_tracking(Some((used, size))).remedy;
        assert!(remedy(10, 32_768).contains("max=131072 "));
        assert!(remedy(250_000, 262_144).contains("max=500000 "));
        assert_eq!([remedy(10, 262_144), remedy(10, 0)], ["", ""]);
    }

    #[test]
    fn every_port_is_named_for_any_firewall_of_incoming_packets() {
        let remedy = |is_input, remedy: Option<&str>| {
            let (chain, remedy) = ("a chain".to_owned(), remedy.map(str::to_owned));
            of_firewalls(
                &[Firewall {
                    chain,
                    family: "ip",
                    is_input,
                    remedy,
                    opening: Some("a command for PORT".to_owned()),
                }],
                8443,
            )
            .remedy
        };
        for advice in [remedy(true, None), remedy(true, Some("firewall-cmd"))] {
            for port in ["8443/tcp", "6443/tcp", "7444/udp", "10250/tcp", " 80/tcp", " 443/tcp"] {
                assert!(advice.contains(port), "{port}: {advice}");
            }
        }
        assert!(!remedy(false, None).contains("/tcp"));
        assert!(remedy(false, None).ends_with("shall reach: a command for PORT"));
    }
}
