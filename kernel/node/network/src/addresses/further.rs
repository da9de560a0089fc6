//! The machine's other addresses, at which the ingress listens besides the node's. Each gets its own socket, since one for all
//! addresses could not open beside another program that has the port at one of them.
use crate::{NetworkConfig, interfaces::PodCidr};
use ipnet::IpNet;
use sampan_data_plane::sockets;
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    os::fd::OwnedFd,
};

#[derive(Default)]
pub struct FurtherAddresses {
    allowed: Vec<IpNet>,
    /// If the operator has named no ranges: the addresses that are left while `is_limited` is set, besides the loopback.
    gateways: Option<Vec<IpAddr>>,
    /// The cluster's NetworkConfiguration has `ingressAddresses: Node`.
    pub is_limited: bool,
    addresses: Vec<IpAddr>,
    /// These are not tried again, or the ingress would take the port while its program restarts.
    refused: BTreeSet<SocketAddr>,
}

impl FurtherAddresses {
    pub fn new(config: &NetworkConfig, range: PodCidr) -> Self {
        let mut allowed = config.ingress_settings.ranges.clone();
        let gateways = range.gateway().iter().map(IpNet::from);
        if allowed.is_empty() {
            // All addresses of the cluster's families.
            allowed.extend(gateways.flat_map(|gateway| IpNet::new(gateway.addr(), 0)));
        } else if !config.is_rootless {
            // A Service for the ingress leads there.
            allowed.extend(gateways);
        }
        FurtherAddresses {
            allowed,
            gateways: config
                .ingress_settings
                .ranges
                .is_empty()
                .then(|| range.gateway().iter().collect()),
            ..Self::default()
        }
    }

    pub fn set_machine(&mut self, addresses: &[IpAddr]) {
        let is_allowed = |address: &IpAddr| self.allowed.iter().any(|range| range.contains(address));
        self.addresses = addresses.iter().copied().filter(is_allowed).collect();
        if let Some(gateways) = self.gateways.as_ref().filter(|_| self.is_limited) {
            self.addresses
                .retain(|address| address.is_loopback() || gateways.contains(address));
        }
    }

    /// Returns the sockets with the ports of these, at the addresses that these do not cover.
    pub fn beside(&mut self, own: &[SocketAddr]) -> BTreeSet<SocketAddr> {
        let at_port = |own: &SocketAddr| {
            let port = own.port();
            self.addresses
                .iter()
                .map(move |address| SocketAddr::new(*address, port))
        };
        // An IPv6 socket for all addresses accepts IPv4, too.
        let covers = |own: &SocketAddr, at: &SocketAddr| {
            own == at || (own.ip().is_unspecified() && (own.is_ipv6() || at.is_ipv4()))
        };
        let mut all = BTreeSet::from_iter(own.iter().flat_map(at_port));
        all.retain(|at| !own.iter().any(|own| covers(own, at)));
        self.refused.retain(|at| all.contains(at));
        &all - &self.refused
    }

    pub fn listen(&mut self, address: SocketAddr) -> Option<OwnedFd> {
        let socket = sockets::listen(address);
        if let Err(error) = &socket {
            tracing::warn!(%address, %error, "the ingress does not answer at this address: free the port, and restart the agent");
            self.refused.insert(address);
        }
        socket.ok()
    }
}
