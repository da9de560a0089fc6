//! The veth pair between the node and a pod. It is set up in about a millisecond.
use super::{
    address::Addresses,
    bandwidth::{self, Bandwidth},
    error::{ErrorContext, InterfaceError},
    ipv6,
    namespace::on_own_thread,
};
use rtnetlink::packet_route::{
    RouteNetlinkMessage,
    link::{LinkAttribute, LinkMessage},
};
use sampan_netlink::{CREATE, Netlink, REPLACE};
use std::{
    fs::{self, File},
    hash::{Hash, Hasher},
    io,
    net::{Ipv4Addr, Ipv6Addr},
    os::fd::AsFd,
};

/// The gateway of all pods. It is in no network: pods have a static neighbour entry for it.
const GATEWAY: Addresses = Addresses {
    v4: Ipv4Addr::new(169, 254, 1, 1),
    v6: Some(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1)),
};

/// The veth pair of a pod.
#[derive(Clone, Debug)]
pub struct VethPair {
    /// The node's directory, to distinguish the interfaces of several nodes on one machine.
    pub owner: String,
    pub uid: String,
    /// The pod's addresses.
    pub addresses: Addresses,
    /// The node's addresses towards the pod.
    pub node: Addresses,
    pub mtu: u32,
    pub bandwidth: Bandwidth,
}

/// The beginnings of the names of all nodes' interfaces to pods, and to the overlay.
pub const POD_PREFIX: &str = "sp";
pub const OVERLAY_PREFIX: &str = "so";

/// Returns the name of a resource that belongs to a node: a prefix, and a hash of 12 hexadecimal digits.
pub fn owned_name(prefix: &str, owner: &str, of: &str) -> String {
    format!("{prefix}{}", hex(hash((owner, of, "name")), 6))
}

/// Returns the common prefix of a node's pod interfaces: `sp` and a hash of the node. Other nodes on this machine most
/// likely have another one.
pub fn pod_prefix(owner: &str) -> String {
    format!("{POD_PREFIX}{}", hex(hash((owner, "pods")), 2))
}

/// Returns the name of the node's end of the pair of a pod or a keeper.
pub fn interface_name(owner: &str, uid: &str) -> String {
    format!("{}{}", pod_prefix(owner), hex(hash((owner, uid, "name")), 4))
}

fn hex(hash: [u8; 8], bytes: usize) -> String {
    data_encoding::HEXLOWER.encode(&hash[..bytes])
}

fn hash(of: impl Hash) -> [u8; 8] {
    let mut hasher = std::hash::DefaultHasher::new();
    of.hash(&mut hasher);
    hasher.finish().to_be_bytes()
}

impl VethPair {
    /// Returns the name of the node's end.
    pub fn name(&self) -> String {
        interface_name(&self.owner, &self.uid)
    }

    /// Returns a locally administered hardware address.
    pub(super) fn hardware(&self, end: &str) -> [u8; 6] {
        let [a, b, c, d, e, ..] = hash((&self.owner, &self.uid, end));
        [0x02, a, b, c, d, e]
    }

    fn alias(&self) -> String {
        format!("{}{}", alias_prefix(&self.owner), self.uid)
    }

    /// Returns whether the interface with this pair's name is another pod's: the names of two pods can have the same hash.
    fn is_foreign(&self, alias: Option<&str>) -> bool {
        alias.is_some_and(|alias| alias != self.alias())
    }

    /// Creates the pair. `namespace` is a handle of the pod's network namespace.
    ///
    /// # Errors
    /// The step that was refused. Nothing remains then, except what is deleted together with the namespace.
    pub async fn connect(self, namespace: File) -> Result<(), InterfaceError> {
        on_own_thread("veth", move || self.connect_here(&namespace)).await
    }

    fn connect_here(&self, namespace: &File) -> Result<(), InterfaceError> {
        let (mut node, node_end) = self.create(namespace)?;
        let (mut pod, pod_end) = self.enter(&mut node, namespace)?;
        for (own, address) in self.node.iter().zip(self.addresses.iter()) {
            pod.add_address(pod_end, address).context("set its address")?;
            node.add_route(REPLACE, node_end, address.into(), own)
                .context("set its route")?;
        }
        Ok(())
    }

    /// Creates the pair, and configures the node's end but for routes. Returns a socket and the index of that end.
    pub(super) fn create(&self, namespace: &File) -> Result<(Netlink, u32), InterfaceError> {
        let mut node = Netlink::open().context("open a netlink socket")?;
        let name = self.name();
        if let Ok((index, alias)) = node.index_and_alias_of(&name) {
            if self.is_foreign(alias.as_deref()) {
                let cause =
                    format!("another pod's interface has the name {name}: delete this pod, and create it again");
                return Err(io::Error::new(io::ErrorKind::AlreadyExists, cause)).context("create its interfaces");
            }
            // The interface is left over from a pod sandbox that was not removed properly.
            node.delete_link(index).context("remove a stale interface")?;
        }
        node.request(RouteNetlinkMessage::NewLink(self.pair(&name, namespace)), CREATE)
            .context("create its interfaces")?;
        let index = node.index_of(&name).context("find its interface")?;
        self.node_end(&mut node, &name, index)?;
        Ok((node, index))
    }

    /// Moves the thread into the namespace, and configures `eth0` but for addresses. Returns a socket there and its index.
    pub(super) fn enter(&self, node: &mut Netlink, namespace: &File) -> Result<(Netlink, u32), InterfaceError> {
        rustix::thread::move_into_link_name_space(namespace.as_fd(), Some(rustix::thread::LinkNameSpaceType::Network))
            .map_err(io::Error::from)
            .context("enter its namespace")?;
        let inside = self.pod_end()?;
        // The node's end drops packets until a worker of Linux has noticed its carrier. A request for the link does that now.
        node.index_of(&self.name()).context("find its interface")?;
        Ok(inside)
    }

    fn node_end(&self, node: &mut Netlink, name: &str, index: u32) -> Result<(), InterfaceError> {
        node.set(index, LinkAttribute::IfAlias(self.alias()))
            .context("mark its interface")?;
        if self.addresses.v6.is_some() {
            ipv6::enable(name).context("enable IPv6 on its interface")?;
        } else {
            ipv6::disable(name);
        }
        for (own, pod) in self.node.iter().zip(self.addresses.iter()) {
            node.add_address(index, own).context("set the node's address")?;
            node.add_neighbour(index, pod, self.hardware("pod"))
                .context("set its neighbour")?;
        }
        if let Some(rate) = self.bandwidth.to_pod {
            bandwidth::limit(node, index, rate)?;
        }
        // Forward packets from the pod, whatever the node's setting for other interfaces is.
        fs::write(format!("/proc/sys/net/ipv4/conf/{name}/forwarding"), "1")
            .context("enable forwarding on its interface")
    }

    fn pod_end(&self) -> Result<(Netlink, u32), InterfaceError> {
        let mut pod = Netlink::open().context("open a netlink socket inside")?;
        if self.addresses.v6.is_some() {
            ipv6::enable("lo").context("enable IPv6 on the loopback")?;
            ipv6::enable_in_pod("eth0").context("enable IPv6 on eth0")?;
        }
        let loopback = pod.index_of("lo").context("find the loopback")?;
        pod.set_up(loopback).context("set the loopback up")?;
        let index = pod.index_of("eth0").context("find eth0")?;
        pod.set_up(index).context("set eth0 up")?;
        if let Some(rate) = self.bandwidth.from_pod {
            bandwidth::limit(&mut pod, index, rate)?;
        }
        for gateway in GATEWAY.iter().take(self.addresses.iter().count()) {
            pod.add_neighbour(index, gateway, self.hardware("node"))
                .context("set its gateway's neighbour")?;
            pod.add_default_route(index, gateway).context("set its default route")?;
        }
        Ok((pod, index))
    }

    /// Returns the request that creates both ends, each in its namespace.
    fn pair(&self, name: &str, namespace: &File) -> LinkMessage {
        let ends = [
            (name, Some(self.hardware("node"))),
            ("eth0", Some(self.hardware("pod"))),
        ];
        sampan_netlink::veth_pair(ends, namespace.as_fd(), self.mtu)
    }

    /// Deletes the pair, if it exists. Blocks.
    pub fn disconnect(&self) -> Result<(), InterfaceError> {
        let mut node = Netlink::open().context("open a netlink socket")?;
        match node.index_and_alias_of(&self.name()) {
            Ok((index, alias)) if !self.is_foreign(alias.as_deref()) => match node.delete_link(index) {
                // It was deleted together with the pod's namespace.
                Err(error) if error.raw_os_error() == Some(libc::ENODEV) => Ok(()),
                result => result.context("remove its interface"),
            },
            _ => Ok(()),
        }
    }
}

pub(super) fn alias_prefix(owner: &str) -> String {
    // The kernel limits an alias to 255 bytes.
    let tail: String = owner.chars().skip(owner.chars().count().saturating_sub(180)).collect();
    format!("sampan:{tail}:")
}

/// Deletes the veth pairs of `owner` whose pod is not in `keep`, and returns their number. Blocks.
pub fn sweep(owner: &str, keep: impl Fn(&str) -> bool) -> Result<usize, InterfaceError> {
    let mut node = Netlink::open().context("open a netlink socket")?;
    let prefix = alias_prefix(owner);
    let mut swept = 0;
    for (index, alias) in node.aliases().context("list interfaces")? {
        if alias.strip_prefix(&prefix).is_some_and(|uid| !keep(uid)) && node.delete_link(index).is_ok() {
            swept += 1;
        }
    }
    Ok(swept)
}

/// Returns the MTU of the interface with the default route; 1500 if there is none.
pub fn mtu() -> u32 {
    let routes = fs::read_to_string("/proc/thread-self/net/route").unwrap_or_default();
    let uplink = routes.lines().skip(1).find_map(|line| {
        let mut fields = line.split_whitespace();
        let name = fields.next()?;
        let destination = fields.next()?;
        (destination == "00000000").then(|| name.to_owned())
    });
    // Ask the kernel, since /sys may belong to another network namespace.
    let of_link = |name: String| Netlink::open().and_then(|mut node| node.mtu_of(&name)).ok()?;
    uplink.and_then(of_link).unwrap_or(1500)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        io::Write,
        net::{TcpListener, TcpStream, UdpSocket},
        os::unix::process::CommandExt,
        process::Command,
        time::{Duration, Instant},
    };

    /// A process in its own network namespace. It ends with the test.
    struct Namespace(std::process::Child);

    impl Namespace {
        fn new() -> Option<Self> {
            if !rustix::process::geteuid().is_root() {
                test_support::skip!("needs root");
                return None;
            }
            let mut command = Command::new("sleep");
            command.arg("60");
            #[allow(unsafe_code)]
            // SAFETY: between fork and exec only the system call is made.
            unsafe {
                command.pre_exec(|| match libc::unshare(libc::CLONE_NEWNET) {
                    0 => Ok(()),
                    _ => Err(io::Error::last_os_error()),
                });
            }
            Some(Namespace(command.spawn().unwrap()))
        }

        fn handle(&self) -> File {
            File::open(format!("/proc/{}/ns/net", self.0.id())).unwrap()
        }

        /// Runs a function inside.
        fn inside<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
            let handle = self.handle();
            let thread = std::thread::spawn(move || {
                let kind = Some(rustix::thread::LinkNameSpaceType::Network);
                rustix::thread::move_into_link_name_space(handle.as_fd(), kind).unwrap();
                work()
            });
            thread.join().unwrap()
        }
    }

    impl Drop for Namespace {
        fn drop(&mut self) {
            let _ = self.0.kill();
            let _ = self.0.wait();
        }
    }

    fn veth(uid: &str, last: u8) -> VethPair {
        let owner = format!("/test/{}", std::process::id());
        let node = Ipv4Addr::new(10, 201, 7, 1).into();
        VethPair {
            owner,
            uid: uid.into(),
            addresses: Ipv4Addr::new(10, 201, 7, last).into(),
            node,
            mtu: 1400,
            bandwidth: Bandwidth::default(),
        }
    }

    fn links() -> String {
        fs::read_to_string("/proc/thread-self/net/dev").unwrap()
    }

    #[tokio::test]
    async fn pods_reach_each_other_and_the_node() {
        let Some(a) = Namespace::new() else { return };
        sampan_netlink::enter_new_namespace().unwrap();
        let b = Namespace::new().unwrap();
        let (wire_a, wire_b) = (veth("a", 2), veth("b", 3));
        let begun = Instant::now();
        wire_a.clone().connect(a.handle()).await.unwrap();
        eprintln!("first veth pair up in {:?}", begun.elapsed());
        let begun = Instant::now();
        wire_b.clone().connect(b.handle()).await.unwrap();
        eprintln!("second veth pair up in {:?}", begun.elapsed());

        let receive = |socket: &UdpSocket| {
            socket
                .set_read_timeout(Some(std::time::Duration::from_secs(2)))
                .unwrap();
            let mut buffer = [0; 16];
            let (length, from) = socket.recv_from(&mut buffer).unwrap();
            (buffer[..length].to_vec(), from.ip().to_string())
        };
        let at_b = b.inside(|| UdpSocket::bind("10.201.7.3:7001").unwrap());
        a.inside(|| {
            UdpSocket::bind("10.201.7.2:0")
                .unwrap()
                .send_to(b"from a", "10.201.7.3:7001")
                .unwrap()
        });
        assert_eq!(receive(&at_b), (b"from a".to_vec(), "10.201.7.2".to_owned()));
        UdpSocket::bind("0.0.0.0:0")
            .unwrap()
            .send_to(b"node", "10.201.7.3:7001")
            .unwrap();
        assert_eq!(receive(&at_b), (b"node".to_vec(), "10.201.7.1".to_owned()));
        let at_node = UdpSocket::bind("10.201.7.1:0").unwrap();
        let port = at_node.local_addr().unwrap().port();
        b.inside(move || {
            UdpSocket::bind("0.0.0.0:0")
                .unwrap()
                .send_to(b"up", ("10.201.7.1", port))
                .unwrap()
        });
        assert_eq!(receive(&at_node).1, "10.201.7.3");

        let routes = fs::read_to_string("/proc/thread-self/net/ipv6_route").unwrap_or_default();
        assert!(!routes.contains(&wire_a.name()), "{routes}");
        assert!(links().contains(&wire_a.name()));
        assert_eq!(sweep(&wire_a.owner, |uid| uid == "a").unwrap(), 1);
        assert!(links().contains(&wire_a.name()) && !links().contains(&wire_b.name()));
        wire_a.disconnect().unwrap();
        wire_a.disconnect().unwrap();
        assert!(!links().contains(&wire_a.name()));
    }

    #[tokio::test]
    async fn both_families_are_there_at_once() {
        if !rustix::process::geteuid().is_root() {
            return test_support::skip!("needs root");
        }
        let played = std::thread::spawn(|| {
            sampan_netlink::enter_new_namespace().unwrap();
            if let Err(why) = ipv6::available() {
                return test_support::skip!("{why}");
            }
            fs::write("/proc/sys/net/ipv6/conf/all/forwarding", "1").unwrap();
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            runtime.block_on(async {
                let (a, b) = (Namespace::new().unwrap(), Namespace::new().unwrap());
                let address = |last: u8| Ipv6Addr::new(0xfd42, 0xc9, 7, 0, 0, 0, 0, last.into());
                let with_v6 = |veth: VethPair, last: u8| {
                    let mut veth = veth;
                    (veth.addresses.v6, veth.node.v6) = (Some(address(last)), Some(address(1)));
                    veth
                };
                with_v6(veth("a", 2), 2).connect(a.handle()).await.unwrap();
                with_v6(veth("b", 3), 3).connect(b.handle()).await.unwrap();
                // With duplicate address detection, the address could not be bound for a second.
                let listener = b.inside(move || TcpListener::bind((address(3), 7000)).unwrap());
                a.inside(move || {
                    let to = (address(3), 7000).into();
                    // A worker of Linux adds the address's local route, so a packet in the first moment can be lost.
                    let connect = |_| TcpStream::connect_timeout(&to, Duration::from_millis(100)).ok();
                    (0..100).find_map(connect).unwrap()
                });
                assert_eq!(listener.accept().unwrap().1.ip(), address(2));
                TcpStream::connect_timeout(&(address(3), 7000).into(), Duration::from_millis(500)).unwrap();
                assert_eq!(listener.accept().unwrap().1.ip(), address(1));
            });
        });
        played.join().unwrap();
    }

    #[tokio::test]
    async fn a_pod_leaves_another_pods_interface_of_the_same_name() {
        let Some(a) = Namespace::new() else { return };
        sampan_netlink::enter_new_namespace().unwrap();
        let b = Namespace::new().unwrap();
        let mut seen = std::collections::HashMap::new();
        let collision = (0..u32::MAX).find_map(|uid| Some((seen.insert(veth(&uid.to_string(), 2).name(), uid)?, uid)));
        let (first, second) = collision.unwrap();
        let (first, second) = (veth(&first.to_string(), 2), veth(&second.to_string(), 3));
        first.clone().connect(a.handle()).await.unwrap();
        let error = second.clone().connect(b.handle()).await.unwrap_err();
        assert!(error.to_string().contains("another pod's interface"), "{error}");
        second.disconnect().unwrap();
        assert!(a.inside(links).contains("eth0"));
        first.disconnect().unwrap();
        assert!(!links().contains(&first.name()));
    }

    #[test]
    fn names_fit_and_differ() {
        assert_eq!(veth("a", 2).name().len(), 14);
        assert_ne!(veth("a", 2).name(), veth("b", 2).name());
        let other = VethPair {
            owner: "/other".into(),
            ..veth("a", 2)
        };
        assert!(!other.name().starts_with(&pod_prefix(&veth("a", 2).owner)));
        assert!(other.name().starts_with(&pod_prefix("/other")));
        assert_ne!(veth("a", 2).hardware("pod"), veth("a", 2).hardware("node"));
        assert!(mtu() >= 576);
    }

    #[test]
    fn the_way_out_is_that_of_this_network() {
        let Some(ip) = test_support::programs::find("ip") else {
            return;
        };
        let Some(host) = Namespace::new() else { return };
        host.inside(move || {
            assert_eq!(mtu(), 1500, "there is none");
            let mut node = Netlink::open().unwrap();
            node.set(1, LinkAttribute::Mtu(8900)).unwrap();
            node.set_up(1).unwrap();
            let route = ["route", "add", "default", "dev", "lo"];
            assert!(Command::new(&ip).args(route).status().unwrap().success());
            assert_eq!(mtu(), 8900);
        });
    }

    /// Returns the time in which a number of bytes is sent from one pod to the other.
    fn takes(from: &Namespace, to: &Namespace, address: Ipv4Addr, bytes: usize) -> Duration {
        // A child process of another test may still hold the last listener, so each takes a new port.
        let listener = to.inside(move || TcpListener::bind((address, 0)).unwrap());
        let address = listener.local_addr().unwrap();
        let reads = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            io::copy(&mut stream, &mut io::sink()).unwrap()
        });
        let begun = Instant::now();
        from.inside(move || {
            let mut stream = TcpStream::connect(address).unwrap();
            stream.write_all(&vec![0; bytes]).unwrap();
        });
        assert_eq!(reads.join().unwrap(), bytes as u64);
        begun.elapsed()
    }

    #[tokio::test]
    async fn a_limited_pod_is_slower_both_ways() {
        if !rustix::process::geteuid().is_root() {
            return test_support::skip!("needs root");
        }
        // In a separate network namespace, since it sends much.
        let played = std::thread::spawn(|| {
            sampan_netlink::enter_new_namespace().unwrap();
            // The datapath does the same: packets that are not for the node itself are forwarded.
            fs::write("/proc/sys/net/ipv4/ip_forward", "1").unwrap();
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap();
            runtime.block_on(async {
                let (free, slow) = (Namespace::new().unwrap(), Namespace::new().unwrap());
                // 8 Mbit/s.
                let limited = VethPair {
                    bandwidth: Bandwidth {
                        to_pod: Some(1_000_000),
                        from_pod: Some(1_000_000),
                    },
                    ..veth("slow", 5)
                };
                let open = veth("free", 4);
                open.clone().connect(free.handle()).await.unwrap();
                if let Err(error) = limited.clone().connect(slow.handle()).await {
                    assert!(error.to_string().contains("sch_tbf"), "{error}");
                    return test_support::skip!("{error}");
                }
                // The first 128 KiB go at once; the rest takes 1.4 s, where it takes milliseconds without a limit.
                const BYTES: usize = 1_500_000;
                let to = takes(&free, &slow, limited.addresses.v4, BYTES);
                let from = takes(&slow, &free, open.addresses.v4, BYTES);
                let third = Namespace::new().unwrap();
                let other = veth("third", 6);
                other.clone().connect(third.handle()).await.unwrap();
                let transfers = (0..3).map(|_| takes(&free, &third, other.addresses.v4, BYTES));
                let unlimited = transfers.min().unwrap();
                println!("to the limited pod {to:?}, from it {from:?}, without a limit {unlimited:?}");
                for limited in [to, from] {
                    assert!(
                        limited > Duration::from_millis(1000) && limited > 4 * unlimited,
                        "{limited:?}"
                    );
                }
            });
        });
        played.join().unwrap();
    }
}
