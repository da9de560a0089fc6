//! Hosts made of network namespaces that are connected by a bridge. The test's own threads run in a namespace on the
//! same bridge, so the tests do not touch the machine's own network.
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::{
    fs::File,
    os::fd::AsFd,
    path::Path,
    process::Command,
    sync::atomic::{AtomicU32, Ordering},
};

/// The number of the namespace in which the test's threads run.
pub const OURS: usize = 250;

/// The network, which is removed when it is dropped.
pub struct Network {
    /// The prefix of its namespaces' names.
    prefix: String,
    made: Vec<String>,
}

/// Returns the IPv4 address of a host.
pub fn ip(host: usize) -> String {
    format!("10.231.0.{}", host + 1)
}

/// Returns the IPv6 address that [`Network::add_v6`] gives to a host.
pub fn ip_v6(host: usize) -> String {
    format!("fd00:231::{:x}", host + 1)
}

/// Checks whether this machine can create network namespaces, and prints why a test is skipped if not.
pub fn possible() -> bool {
    if !rustix::process::geteuid().is_root() {
        skips::skip!("needs root, to make network namespaces");
        return false;
    }
    skips::programs::have(&["ip", "nsenter"])
}

#[track_caller]
fn run(line: &str) {
    let output = skips::programs::command("ip")
        .args(line.split_whitespace())
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "ip {line}: {stderr}");
}

impl Network {
    /// Creates hosts `0..count`, each with an address, and moves the calling thread to this network, and with it the
    /// threads that it starts.
    pub fn new(count: usize) -> Self {
        let mut network = Network::empty();
        let bridge = network.namespace("bridge");
        run(&format!("-n {bridge} link add br0 type bridge"));
        run(&format!("-n {bridge} link set br0 up"));
        for host in (0..count).chain([OURS]) {
            let name = network.namespace(&host.to_string());
            run(&format!(
                "-n {bridge} link add p{host} type veth peer name eth0 netns {name}"
            ));
            run(&format!("-n {bridge} link set p{host} master br0 up"));
            run(&format!("-n {name} link set lo up"));
            run(&format!("-n {name} addr add {}/24 dev eth0", ip(host)));
            run(&format!("-n {name} link set eth0 up"));
        }
        let ours = network.outside();
        move_into_link_name_space(ours.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
        network
    }

    /// Creates only the host 0, with nothing but a loopback interface. The calling thread stays where it is.
    pub fn loopback() -> Self {
        let mut network = Network::empty();
        let name = network.namespace("0");
        run(&format!("-n {name} link set lo up"));
        network
    }

    fn empty() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        Network {
            prefix: format!("sampan-{}-{number}", std::process::id()),
            made: Vec::new(),
        }
    }

    /// Returns the network namespace of a machine outside the cluster, in which the test itself runs.
    pub fn outside(&self) -> File {
        self.of(OURS)
    }

    /// Returns the network namespace of the bridge, which all packets between hosts pass.
    pub fn bridge(&self) -> File {
        self.open("bridge")
    }

    pub fn of(&self, host: usize) -> File {
        self.open(&host.to_string())
    }

    fn open(&self, part: &str) -> File {
        File::open(format!("/run/netns/{}", self.name(part))).unwrap()
    }

    fn name(&self, part: &str) -> String {
        format!("{}-{part}", self.prefix)
    }

    fn namespace(&mut self, part: &str) -> String {
        let name = self.name(part);
        run(&format!("netns add {name}"));
        self.made.push(name.clone());
        name
    }

    /// Returns a command that runs in the host's network namespace, and otherwise like any process of this machine.
    pub fn command(&self, host: usize, program: &Path) -> Command {
        let mut command = Command::new("nsenter");
        let name = self.name(&host.to_string());
        command.arg(format!("--net=/run/netns/{name}")).arg(program);
        command
    }

    /// Replaces a host's address.
    pub fn readdress(&self, host: usize, ip: &str) {
        let name = self.name(&host.to_string());
        run(&format!("-n {name} addr flush dev eth0"));
        run(&format!("-n {name} addr add {ip}/24 dev eth0"));
    }

    /// Adds an IPv6 address to a host, or to the test's own namespace if there is no number.
    pub fn add_v6(&self, host: Option<usize>) {
        let host = host.unwrap_or(OURS);
        let name = self.name(&host.to_string());
        run(&format!("-n {name} addr add {}/64 dev eth0 nodad", ip_v6(host)));
    }

    /// Adds a route from the test's own namespace to an IPv4 or IPv6 range through an address.
    pub fn lead(&self, range: &str, via: &str) {
        let name = self.name(&OURS.to_string());
        run(&format!("-n {name} route add {range} via {via}"));
    }

    /// Disables IPv6 on a host.
    pub fn without_v6(&self, host: usize) {
        let name = self.name(&host.to_string());
        run(&format!(
            "netns exec {name} sysctl -qw net.ipv6.conf.all.disable_ipv6=1"
        ));
    }

    /// Disconnects a host from the network, also from clients.
    pub fn cut(&self, host: usize) {
        run(&format!("-n {} link set p{host} down", self.name("bridge")));
    }

    pub fn reconnect(&self, host: usize) {
        run(&format!("-n {} link set p{host} up", self.name("bridge")));
    }

    /// Drops packets that one host sends to another; the opposite direction stays open.
    pub fn block(&self, from: usize, to: usize) {
        let from = self.name(&from.to_string());
        run(&format!("-n {from} route add blackhole {}/32", ip(to)));
    }

    /// Lets the connections of other hosts to a TCP port time out, as those to a host behind NAT do.
    pub fn hide_port(&self, host: usize, port: u16) {
        let name = self.name(&host.to_string());
        run(&format!("-n {name} rule add ipproto tcp sport {port} blackhole"));
    }

    /// Drops packets between two hosts silently: each sends them to a MAC address that nothing has.
    pub fn drop_packets(&self, one: usize, other: usize) {
        for (from, to) in [(one, other), (other, one)] {
            let from = self.name(&from.to_string());
            run(&format!(
                "-n {from} neigh replace {} lladdr 02:00:00:00:00:01 dev eth0 nud permanent",
                ip(to)
            ));
        }
    }

    /// Reverts [`Network::drop_packets`].
    pub fn pass_packets(&self, one: usize, other: usize) {
        for (from, to) in [(one, other), (other, one)] {
            let from = self.name(&from.to_string());
            run(&format!("-n {from} neigh del {} dev eth0", ip(to)));
        }
    }

    pub fn unblock(&self, from: usize, to: usize) {
        let from = self.name(&from.to_string());
        run(&format!("-n {from} route del blackhole {}/32", ip(to)));
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for name in &self.made {
            let _ = skips::programs::command("ip").args(["netns", "del", name]).status();
        }
    }
}
