//! The public interface of the overlay.
use crate::{
    driver::{Command, CommandQueue, Driver, OverlayEvent},
    mesh::{Mesh, MeshConfig, OVERHEAD, Peer, Transport, payload},
    output::{Device, Network},
    socket::{self, UdpPort},
    status::{Drops, PeerStatus},
    tun::{self, Tun},
};
use ipnet::IpNet;
use sampan_tls::{Credentials, CredentialsError};
use std::{
    io,
    net::{IpAddr, SocketAddr},
    os::fd::OwnedFd,
    sync::{
        Arc,
        mpsc::{Sender, channel},
    },
    thread::JoinHandle,
    time::Instant,
};

/// Minimum MTU of the network between nodes: QUIC's minimum and its headers.
pub const LEAST_MTU: u16 = 1280;

/// Configuration of a node's overlay.
pub struct Config {
    /// Name of the node, as in its certificate.
    pub name: String,
    /// This node's certificate and the cluster's authority.
    pub credentials: Arc<Credentials>,
    /// Addresses of this node's pods, and of the node itself towards its peers.
    pub ranges: Vec<IpNet>,
    /// MTU of the network between nodes, at least [`LEAST_MTU`]. Smaller MTUs of paths are discovered.
    pub mtu: u16,
    /// The first peers. The standing ones are dialled at once, whatever the order of names.
    pub peers: Vec<Peer>,
    /// The first addresses of [`Overlay::set_starting`].
    pub starting: Vec<IpAddr>,
    /// A socket of [`bind_socket`].
    pub socket: OwnedFd,
    /// A device of [`create_device`].
    pub device: OwnedFd,
    /// Two more threads make the large writes to the socket and the device. They pay only with processors to spare.
    pub has_output_threads: bool,
    /// Called on the overlay's thread: it must not block, and neither ask nor drop the [`Overlay`].
    pub on_event: Box<dyn Fn(OverlayEvent) + Send>,
}

/// Errors of starting and using an overlay.
#[derive(Debug, thiserror::Error)]
pub enum OverlayError {
    #[error(
        "cannot bind the overlay's port {address}: {source}; check that no other overlay is running and that the address is this machine's"
    )]
    Bind { address: SocketAddr, source: io::Error },
    #[error(
        "cannot create the interface \"{name}\": {source}; this needs root (CAP_NET_ADMIN), /dev/net/tun and an unused name"
    )]
    Device { name: String, source: io::Error },
    #[error("an MTU of {0} is too small for the overlay: the network between nodes must carry {LEAST_MTU} bytes")]
    Mtu(u16),
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    #[error("cannot start the overlay: {0}")]
    System(io::Error),
    #[error("the overlay has stopped: see the log")]
    Ended,
}

/// Binds the UDP socket for all traffic between nodes. With `CAP_NET_ADMIN` its buffers have 8 MiB whatever the system's
/// limits are.
///
/// # Errors
/// [`OverlayError::Bind`] if the address cannot be bound.
pub fn bind_socket(address: SocketAddr) -> Result<OwnedFd, OverlayError> {
    socket::bind(address).map_err(|source| OverlayError::Bind { address, source })
}

/// Creates the interface in the network namespace of the calling thread. It is down: the caller brings it up with
/// addresses, routes and the MTU of [`device_mtu`]. Linux removes it with its last descriptor.
///
/// # Errors
/// [`OverlayError::Device`] without `CAP_NET_ADMIN`, or if the name is invalid or taken.
pub fn create_device(name: &str) -> Result<OwnedFd, OverlayError> {
    tun::create(name).map_err(|source| OverlayError::Device {
        name: name.to_owned(),
        source,
    })
}

/// Returns the MTU for the interface, or for routes through it, from the MTU and the family of the network between nodes.
///
/// # Errors
/// [`OverlayError::Mtu`] below [`LEAST_MTU`].
pub fn device_mtu(mtu: u16, is_ipv6: bool) -> Result<u16, OverlayError> {
    Ok(longest_payload(mtu, is_ipv6)?.saturating_sub(OVERHEAD))
}

fn longest_payload(mtu: u16, is_ipv6: bool) -> Result<u16, OverlayError> {
    if mtu < LEAST_MTU {
        return Err(OverlayError::Mtu(mtu));
    }
    Ok(payload(mtu, is_ipv6))
}

/// A running overlay. Dropping it sends the packets that it has read and ends its connections, which takes a round trip,
/// or 200 ms if a peer does not answer. Only then may the next overlay start on the same socket and device.
#[derive(Debug)]
pub struct Overlay {
    commands: Arc<CommandQueue>,
    has_output_threads: bool,
    thread: Option<JoinHandle<()>>,
}

impl std::fmt::Debug for CommandQueue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Orders")
    }
}

impl Overlay {
    /// Starts an overlay. Needs no capability; without `CAP_SYS_NICE` its thread has the nice value of the calling one.
    ///
    /// # Errors
    /// If the MTU is too small, or the credentials, the socket or the device cannot be used.
    pub fn start(config: Config) -> Result<Self, OverlayError> {
        let Config {
            name,
            credentials,
            ranges,
            mtu,
            peers,
            starting,
            socket,
            device,
            has_output_threads,
            on_event,
        } = config;

        let port = UdpPort::new(socket).map_err(OverlayError::System)?;
        let address = port.local_addr().map_err(OverlayError::System)?;
        let transport = Transport::new(&credentials, longest_payload(mtu, address.is_ipv6())?)?;
        let tun = Tun::new(device).map_err(OverlayError::System)?;

        let mut mesh = Mesh::new(MeshConfig {
            name,
            ranges,
            transport,
            joins_udp: tun.takes_udp(),
            discovers_mtu: !port.may_fragment(),
            seed: rand::random(),
        });
        mesh.set_starting(starting, Instant::now());

        let commands = CommandQueue::new().map_err(OverlayError::System)?;
        let network = Network::new(port, has_output_threads).map_err(OverlayError::System)?;
        let device = Device::new(tun, has_output_threads).map_err(OverlayError::System)?;
        let driver = Driver::new(mesh, network, device, commands.clone());

        let thread = std::thread::Builder::new().name("overlay".to_owned());
        let queue = commands.clone();
        let run = move || {
            // A peer's packet must not end the process: the owner gets `Ended`, and starts another overlay.
            let result = sampan_tasks::supervision::catch(|| driver.run(peers, &on_event));
            queue.close();
            match result {
                Some(Ok(())) => return,
                Some(Err(error)) => tracing::error!(%error, "the overlay stops"),
                None => tracing::error!("the overlay's thread has panicked"),
            }
            on_event(OverlayEvent::Ended);
        };
        let thread = thread.spawn(run).map_err(OverlayError::System)?;

        Ok(Overlay {
            commands,
            has_output_threads,
            thread: Some(thread),
        })
    }

    /// Closes the connections of peers that the credentials refuse by now.
    pub fn close_refused(&self) {
        self.commands.leave(Command::CloseRefused);
    }

    /// Replaces the list of peers. Connections to remaining peers continue. A range moves between peers without loss if
    /// all nodes are configured within two seconds of each other: for so long packets still use the old peer, from
    /// which the range is accepted for ten seconds. The caller sets the routes to [`Peer::ranges`].
    pub fn set_peers(&self, peers: Vec<Peer>) {
        self.commands.leave(Command::SetPeers(peers));
    }

    /// Tells all peers the addresses of this node's pods that are still starting.
    pub fn set_starting(&self, addresses: Vec<IpAddr>) {
        self.commands.leave(Command::SetStarting(addresses));
    }

    /// Returns the status of all configured peers, sorted by name. Former peers that are kept for a moment because
    /// their ranges moved are left out, and so are idle ones, which exist beyond [`crate::FULL_MESH_PEERS`].
    ///
    /// # Errors
    /// If the overlay has ended.
    pub fn peers(&self) -> Result<Vec<PeerStatus>, OverlayError> {
        self.ask(Command::Peers)
    }

    /// Returns the numbers of dropped packets that belong to no peer.
    ///
    /// # Errors
    /// If the overlay has ended.
    pub fn drops(&self) -> Result<Drops, OverlayError> {
        self.ask(Command::Drops)
    }

    /// Continues on another socket, or on a duplicate of the same one after the machine's addresses have changed.
    /// Connections continue. Needs no capability.
    ///
    /// # Errors
    /// If the socket cannot be used, and the old one stays; or if the overlay has ended.
    pub fn set_socket(&self, socket: OwnedFd) -> Result<(), OverlayError> {
        let port = UdpPort::new(socket).map_err(OverlayError::System)?;
        let network = Network::new(port, self.has_output_threads).map_err(OverlayError::System)?;
        self.ask(|answer| Command::SetSocket(network, answer))
    }

    fn ask<T>(&self, order: impl FnOnce(Sender<T>) -> Command) -> Result<T, OverlayError> {
        let (sender, answer) = channel();
        self.commands.leave(order(sender));
        answer.recv().map_err(|_| OverlayError::Ended)
    }
}

impl Drop for Overlay {
    fn drop(&mut self) {
        self.commands.leave(Command::Leave);
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the overlay's thread has panicked");
        }
    }
}
