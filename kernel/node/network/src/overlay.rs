//! The agent's part of the overlay: it creates the socket and the device, configures the interface, and gives the data plane
//! the peers and a certificate.
use crate::{
    NetworkConfig,
    interfaces::{self, Gateway, InterfaceError, PodCidr},
};
use sampan_api::dual_stack::DualStackRange;
use sampan_data_plane::{
    Changes, DataPlane, OverlayStatus, sockets,
    tables::{Identity, OverlayAddress, OverlayDevice, OverlaySocket, Peers, Revoked},
};
use sampan_netlink::Netlink;
use sampan_overlay::{OverlayError, Peer, PeerStatus, Reason};
use sampan_tasks::supervision::spawn_loop;
use sampan_tls::Credentials;
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};
use tokio_util::task::AbortOnDropHandle;

/// An error in the setup of the overlay.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    #[error(transparent)]
    Overlay(#[from] OverlayError),
    #[error(transparent)]
    Gateway(#[from] InterfaceError),
}

pub struct OverlaySetup {
    data_plane: DataPlane,
    pub interface: String,
    /// The socket's address. Port 0: the system has not chosen one yet.
    pub address: SocketAddr,
    pub range: PodCidr,
    services: DualStackRange,
    /// None until the socket and the interface are set up.
    gateway: Option<Gateway>,
}

/// Returns the MTU of the network between nodes.
pub fn underlay_mtu() -> u16 {
    u16::try_from(interfaces::mtu()).unwrap_or(u16::MAX)
}

/// Returns the name of the interface of the node whose directory is `owner`.
pub fn interface_name(owner: &str) -> String {
    interfaces::owned_name(interfaces::OVERLAY_PREFIX, owner, "overlay")
}

/// Gives the data plane the overlay's certificate, the authorities and the revocations, and their changes until the handle is
/// dropped. Must be called within a tokio runtime.
pub fn share_identity(data_plane: &DataPlane, credentials: &Arc<Credentials>) -> AbortOnDropHandle<()> {
    let data_plane = data_plane.clone();
    let credentials = credentials.clone();
    // The node's own pair also changes with the authorities.
    let mut own = credentials.overlay_pair.subscribe();
    let mut authorities = credentials.pairs();
    let mut revocations = credentials.revocations();
    let share = move || {
        let mut changes = Changes::default();
        let own = credentials.overlay_pair.borrow().clone();
        if let Some(own) = own {
            changes.set::<Identity>(&(), Some(&(credentials.authority_pem(), own.into())));
        }
        changes.set::<Revoked>(&(), Some(&credentials.revocations().borrow()));
        data_plane.commit(changes);
    };
    share();
    AbortOnDropHandle::new(spawn_loop(async move {
        loop {
            tokio::select! {
                Ok(()) = own.changed() => {}
                Ok(()) = authorities.changed() => {}
                Ok(()) = revocations.changed() => {}
                else => return,
            }
            share();
        }
    }))
}

impl OverlaySetup {
    pub fn new(config: &NetworkConfig, range: PodCidr, data_plane: &DataPlane) -> Self {
        OverlaySetup {
            data_plane: data_plane.clone(),
            interface: interface_name(&config.data.to_string_lossy()),
            address: config.overlay,
            range,
            services: config.ranges.services,
            gateway: None,
        }
    }

    pub fn is_up(&self) -> bool {
        self.gateway.is_some()
    }

    /// Creates the socket and the device unless the data plane has them, and configures the interface.
    pub fn start(&mut self) -> Result<(), SetupError> {
        let gateway = Gateway {
            interface: self.interface.clone(),
            mtu: sampan_overlay::device_mtu(underlay_mtu(), self.address.is_ipv6())?.into(),
            range: self.range,
            services: self.services,
        };
        self.bind(None)?;
        if !self.has_device() {
            let device = Arc::new(sampan_overlay::create_device(&self.interface)?);
            let mut changes = Changes::default();
            changes.set_with::<OverlayDevice>(&(), &self.index().unwrap_or_default(), device);
            self.data_plane.commit(changes);
        }
        gateway.raise()?;
        self.gateway = Some(gateway);
        Ok(())
    }

    fn index(&self) -> Option<u32> {
        Netlink::open().and_then(|mut node| node.index_of(&self.interface)).ok()
    }

    fn has_device(&self) -> bool {
        let device = self.data_plane.get::<OverlayDevice>(&());
        device.is_some_and(|device| Some(device.value) == self.index())
    }

    fn bind(&mut self, moved_to: Option<IpAddr>) -> Result<(), OverlayError> {
        let wanted = self.address;
        let fits = |bound: SocketAddr| bound.ip() == wanted.ip() && [0, bound.port()].contains(&wanted.port());
        let known = self.data_plane.get::<OverlaySocket>(&());
        let moved_to = moved_to.or(known.as_ref().and_then(|known| known.value.moved_to));
        let socket = known.and_then(|known| known.descriptor.filter(|_| fits(known.value.bound)));
        let socket = socket.map_or_else(|| sampan_overlay::bind_socket(wanted).map(Arc::new), Ok);
        // Without a new socket the old one goes too, since it may be what has the port.
        let mut changes = Changes::default();
        changes.set::<OverlaySocket>(&(), None);
        if let Ok(socket) = &socket {
            self.address = sockets::local_address(socket).unwrap_or(wanted);
            let bound = self.address;
            changes.set_with::<OverlaySocket>(&(), &OverlayAddress { bound, moved_to }, socket.clone());
        }
        self.data_plane.commit(changes);
        socket.map(drop)
    }

    /// Moves the overlay to another address of this machine. After a failure it must be started again.
    pub fn moved(&mut self, address: IpAddr) {
        if !self.address.ip().is_unspecified() {
            self.address.set_ip(address);
        }
        if let Err(error) = self.bind(Some(address)) {
            tracing::error!(%error, "the overlay cannot listen on the machine's new address");
            self.gateway = None;
        }
    }

    /// Restores the interface's state, address and routes, which the host's network service may remove. If the interface
    /// itself is gone, the overlay must be started again.
    pub fn repair(&mut self) -> Result<(), InterfaceError> {
        if self.is_up() && !self.has_device() {
            tracing::warn!("the overlay's interface was removed: creating it again");
            self.gateway = None;
        }
        self.gateway.as_ref().map_or(Ok(()), Gateway::repair)
    }

    /// Sets or removes peers by name. With `is_whole` it removes all others.
    pub fn set_peers(&self, peers: &[(String, Option<Peer>)], is_whole: bool) {
        let mut changes = Changes::default();
        if is_whole {
            changes.clear::<Peers>();
        }
        for (name, peer) in peers {
            changes.set::<Peers>(name, peer.as_ref());
        }
        self.data_plane.commit(changes);
    }
}

/// Returns the peers, and the dropped packets that belong to none of them. Blocks.
pub fn status(data_plane: &DataPlane, interface: &str) -> OverlayStatus {
    let mut status = data_plane.overlay();
    status.drops.add(Reason::QueueFull, dropped_by(interface));
    status
}

/// Returns the peers for users. Linux does not know for which peer the device has dropped a packet, so each peer has the
/// device's number. Blocks.
pub fn peers(data_plane: &DataPlane, interface: &str) -> Vec<PeerStatus> {
    let mut peers = data_plane.overlay().peers;
    let dropped = dropped_by(interface);
    for peer in &mut peers {
        peer.drops.add(Reason::QueueFull, dropped);
    }
    peers
}

fn dropped_by(interface: &str) -> u64 {
    let dropped = Netlink::open().and_then(|mut node| node.dropped_by(interface));
    dropped.unwrap_or(0)
}
