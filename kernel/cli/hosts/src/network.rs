//! Network namespaces, and a bridge between them. They have no names, so the kernel removes them with their last process.
use ipnet::Ipv4Net;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use sampan_netlink::{Netlink, enter_new_namespace};
use std::{
    fs::File,
    io,
    net::Ipv4Addr,
    os::fd::{AsFd, AsRawFd},
    path::PathBuf,
    thread,
};

/// A network namespace.
pub struct Namespace(File);

impl Namespace {
    /// Creates one that has only a loopback interface. This needs root.
    pub fn new() -> io::Result<Self> {
        on_scoped_thread(|| enter_new_namespace().and_then(|()| Self::current()))
    }

    /// Returns that of the calling thread.
    pub fn current() -> io::Result<Self> {
        File::open("/proc/thread-self/ns/net").map(Namespace)
    }

    /// Moves the calling thread here, and with it the threads and processes that it starts.
    pub fn enter(&self) -> io::Result<()> {
        Ok(move_into_link_name_space(
            self.0.as_fd(),
            Some(LinkNameSpaceType::Network),
        )?)
    }

    /// Does work here. The sockets that it opens stay in this namespace.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        on_scoped_thread(|| self.enter().and_then(|()| work()))
    }

    /// Returns a path for `nsenter --net`, which is valid as long as this value.
    pub fn path(&self) -> PathBuf {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd()).into()
    }

    /// Creates a veth pair between the interface `name` here and `peer` in another namespace, and sets both up.
    pub fn connect(&self, name: &str, other: &Namespace, peer: &str, mtu: u32) -> io::Result<()> {
        self.run(Netlink::open)?
            .add_veth_pair(name, peer, other.0.as_fd(), mtu)?;
        let mut there = other.run(Netlink::open)?;
        let index = there.index_of(peer)?;
        there.set_up(index)
    }

    /// Gives `eth0` an address with its network, and a default route if there is a gateway.
    pub fn configure(&self, address: Ipv4Net, gateway: Option<Ipv4Addr>) -> io::Result<()> {
        let mut netlink = self.run(Netlink::open)?;
        let index = netlink.index_of("eth0")?;
        netlink.add_network_address(index, address.into())?;
        gateway.map_or(Ok(()), |gateway| netlink.add_default_route(index, gateway.into()))
    }
}

fn on_scoped_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| {
        let thread = thread::Builder::new().spawn_scoped(scope, work)?;
        thread.join().unwrap_or_else(|cause| std::panic::resume_unwind(cause))
    })
}

/// The bridge `br0`. It has a namespace of its own, where no firewall of the machine sees its packets.
pub struct Bridge {
    pub namespace: Namespace,
    index: u32,
    mtu: u32,
}

impl Bridge {
    /// Creates a bridge whose links will have this MTU. This needs root.
    pub fn new(mtu: u32) -> io::Result<Self> {
        let namespace = Namespace::new()?;
        let index = namespace.run(Netlink::open)?.add_bridge("br0")?;
        Ok(Bridge { namespace, index, mtu })
    }

    /// Connects a new interface of a host to a new port.
    pub fn attach(&self, port: &str, host: &Namespace, interface: &str) -> io::Result<()> {
        self.namespace.connect(port, host, interface, self.mtu)?;
        self.namespace.run(Netlink::open)?.add_port(self.index, port)
    }

    /// Creates a host whose `eth0` is connected to a new port.
    pub fn add_host(&self, port: &str, address: Ipv4Net, gateway: Option<Ipv4Addr>) -> io::Result<Namespace> {
        let host = Namespace::new()?;
        self.attach(port, &host, "eth0")?;
        host.configure(address, gateway)?;
        Ok(host)
    }
}
