//! The public interface of the overlay.
use crate::{
    driver::{Command, CommandQueue, Driver},
    mesh::{Mesh, MeshConfig, OVERHEAD, Peer, Transport, payload},
    socket::UdpPort,
    status::{Drops, PeerStatus},
    tun::Tun,
};
use ipnet::IpNet;
use sampan_tls::{Credentials, CredentialsError};
use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        mpsc::{Sender, channel},
    },
    thread::JoinHandle,
};

/// Minimum MTU of the network between nodes: QUIC's minimum and its headers.
pub const LEAST_MTU: u16 = 1280;

/// Configuration of a node's overlay.
#[derive(Clone, Debug)]
pub struct Config {
    /// Name of the node, as in its certificate.
    pub name: String,
    /// UDP address for all traffic between nodes.
    pub bind: SocketAddr,
    /// This node's certificate and the cluster's authority.
    pub credentials: Arc<Credentials>,
    /// Name of the interface.
    pub tun: String,
    /// Addresses of this node's pods, and of the node itself towards its peers.
    pub ranges: Vec<IpNet>,
    /// MTU of the network between nodes, at least [`LEAST_MTU`]. Smaller MTUs of paths are discovered.
    pub mtu: u16,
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

/// A running overlay. Dropping it removes the interface with its routes.
#[derive(Debug)]
pub struct Overlay {
    commands: Arc<CommandQueue>,
    thread: Option<JoinHandle<Option<()>>>,
    address: SocketAddr,
    mtu: u16,
}

impl std::fmt::Debug for CommandQueue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Orders")
    }
}

impl Overlay {
    /// Starts an overlay in the network namespace of the calling thread. The new interface is down: the caller brings
    /// it up with addresses, routes and the MTU of [`Overlay::mtu`].
    ///
    /// # Errors
    /// If the interface cannot be created, or the port cannot be bound.
    pub fn start(config: Config) -> Result<Self, OverlayError> {
        let Config {
            name,
            bind,
            credentials,
            tun,
            ranges,
            mtu,
        } = config;
        if mtu < LEAST_MTU {
            return Err(OverlayError::Mtu(mtu));
        }
        let longest = payload(mtu, bind.is_ipv6());
        let transport = Transport::new(&credentials, longest)?;
        let port = UdpPort::bind(bind).map_err(|source| OverlayError::Bind { address: bind, source })?;
        let address = port.local_addr().map_err(OverlayError::System)?;
        let tun = Tun::make(&tun).map_err(|source| OverlayError::Device { name: tun, source })?;
        let mesh = Mesh::new(MeshConfig {
            name,
            ranges,
            transport,
            joins_udp: tun.takes_udp(),
            discovers_mtu: !port.may_fragment(),
            seed: rand::random(),
        });
        let commands = CommandQueue::new().map_err(OverlayError::System)?;
        let driver = Driver::new(mesh, port, tun, commands.clone());
        let thread = std::thread::Builder::new().name("overlay".to_owned());
        // A peer's packet must not end the process: the owner gets `Ended`, and starts another overlay.
        let run = || sampan_supervision::catch(|| driver.run());
        let thread = thread.spawn(run).map_err(OverlayError::System)?;
        Ok(Overlay {
            commands,
            thread: Some(thread),
            address,
            mtu: longest.saturating_sub(OVERHEAD),
        })
    }

    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Returns the MTU for the interface, or for routes through it.
    pub fn mtu(&self) -> u16 {
        self.mtu
    }

    /// Replaces the list of peers. Connections to remaining peers continue. A range moves between peers without loss if
    /// all nodes are configured within two seconds of each other: for so long packets still use the old peer, from
    /// which the range is accepted for ten seconds. The caller sets the routes to [`Peer::ranges`].
    pub fn set_peers(&self, peers: Vec<Peer>) {
        self.commands.leave(Command::SetPeers(peers));
    }

    /// Returns the status of all configured peers, sorted by name. Former peers that are kept for a moment because
    /// their ranges moved are left out.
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

    /// Binds another address, or the same one again after the machine's addresses have changed. Connections continue.
    ///
    /// # Errors
    /// If the address cannot be bound. The overlay then uses any free port until the next call.
    pub fn rebind(&mut self, address: SocketAddr) -> Result<(), OverlayError> {
        let bound = self.ask(|answer| Command::Rebind(address, answer))?;
        self.address = bound.map_err(|source| OverlayError::Bind { address, source })?;
        Ok(())
    }

    /// Closes all connections and stops.
    pub fn shutdown(self) {
        drop(self);
    }

    fn ask<T>(&self, order: impl FnOnce(Sender<T>) -> Command) -> Result<T, OverlayError> {
        if self.thread.as_ref().is_none_or(JoinHandle::is_finished) {
            return Err(OverlayError::Ended);
        }
        let (sender, answer) = channel();
        self.commands.leave(order(sender));
        answer.recv().map_err(|_| OverlayError::Ended)
    }
}

impl Drop for Overlay {
    fn drop(&mut self) {
        self.commands.leave(Command::Leave);
        if let Some(thread) = self.thread.take()
            && thread.join().ok().flatten().is_none()
        {
            tracing::error!("the overlay's thread has panicked");
        }
    }
}
