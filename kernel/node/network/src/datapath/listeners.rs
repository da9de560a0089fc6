//! Sockets that the cluster itself listens on, on this machine and on others. Connections to them are never redirected,
//! whatever frontends are wanted.
//!
//! Keeps the invariant N11 of `docs/internals/networking.md`.
use super::{
    changes::Changes,
    connections::own_addresses,
    layout::PASS,
    nft::Element,
    registers::{named, number},
    service_chains::ConnectionOrigin,
    services::{Elements, FrontendState, Frontends, bytes, differ, family},
};
use imbl::{OrdSet, ordset::DiffItem};
use sampan_node_plugins::network::{Address, Destination, Family, FrontendKey, Protocol};
use std::{collections::BTreeSet, io, net::SocketAddr, sync::Arc};

/// A listening socket. The unspecified address stands for all addresses of this machine.
pub type Listener = (SocketAddr, Protocol);

/// Adds the addresses and ports that these sockets reserve to `keys`.
pub(super) fn keys(listeners: &BTreeSet<Listener>, mut keys: OrdSet<FrontendKey>) -> io::Result<OrdSet<FrontendKey>> {
    let is_everywhere = |(at, _): &&Listener| at.ip().is_unspecified();
    let own = if listeners.iter().any(|listener| is_everywhere(&listener)) {
        own_addresses()?
    } else {
        BTreeSet::new()
    };
    for listener in listeners {
        let (at, protocol) = *listener;
        let key = |destination| FrontendKey::new(destination, at.port(), protocol);
        if !is_everywhere(&listener) {
            keys.insert(key(Destination::Address(at.ip().into())));
            continue;
        }
        // An IPv6 socket accepts IPv4 connections, too: ipv6(7), IPV6_V6ONLY.
        let takes = |address: &&Address| at.is_ipv6() || address.family() == Family::V4;
        keys.extend(
            own.iter()
                .filter(takes)
                .map(|address| key(Destination::Address(*address))),
        );
        keys.insert(key(Destination::Node(Family::V4)));
        if at.is_ipv6() {
            keys.insert(key(Destination::Node(Family::V6)));
        }
    }
    Ok(keys)
}

impl Frontends {
    /// Reserves exactly these addresses and ports. Frontends there are kept, and served once the port is free.
    pub(super) fn reserve(&mut self, reserved: &OrdSet<FrontendKey>, changes: &mut Changes) {
        let before = std::mem::replace(&mut self.reserved, reserved.clone());
        changes.clear_origin();
        for DiffItem::Add(key) | DiffItem::Remove(key) in before.diff(reserved) {
            let wanted = self
                .all
                .get(key)
                .map(|served| served.elements(key, self))
                .unwrap_or_default();
            if reserved.contains(key) {
                differ(&wanted, &pass(key), changes)
            } else {
                differ(&pass(key), &wanted, changes)
            }
            if self.all.contains_key(key) {
                changes.left.frontends.insert(*key);
            }
        }
    }

    pub(super) fn is_reserved(&self, key: &FrontendKey) -> bool {
        self.reserved.contains(key)
    }

    pub(super) fn elements(&self, key: &FrontendKey, served: Option<&Arc<FrontendState>>) -> Elements {
        if self.reserved.contains(key) {
            return pass(key);
        }
        served.map(|served| served.elements(key, self)).unwrap_or_default()
    }
}

/// Returns the map elements of a reserved address and port.
fn pass(key: &FrontendKey) -> Elements {
    let side = |side: ConnectionOrigin| {
        let element = Element::value(bytes(key), number(PASS));
        ((named(side.name(), family(key)), bytes(key)), element)
    };
    [ConnectionOrigin::Inside, ConnectionOrigin::Outside].map(side).into()
}
