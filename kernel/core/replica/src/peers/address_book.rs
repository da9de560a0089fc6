//! The addresses of the servers, from their Member objects; until a server that has joined receives the state, from the
//! join.
use parking_lot::RwLock;
use sampan_api::{Key, Object, Selection, views::MemberSpec};
use sampan_state::Snapshot;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

/// The resource of Member objects.
pub const RESOURCE: &str = "members.sampan.dev";

/// Size limit of an address: a host name and a port.
const MAX_ADDRESS_BYTES: usize = 300;

/// A server of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub id: u64,
    pub name: String,
    /// `HOST:PORT`
    pub address: String,
    /// It stays a learner until it is promoted.
    #[serde(default)]
    pub standby: bool,
}

impl Peer {
    /// Reads a Member object.
    pub fn of(object: &Object) -> Option<Self> {
        let spec = object.field_value("spec");
        Some(Peer {
            id: spec[MemberSpec::ID].as_u64()?,
            name: object.metadata.name.clone(),
            address: spec[MemberSpec::ADDRESS].as_str()?.to_owned(),
            standby: MemberSpec::new(&spec).standby() == Some(true),
        })
    }
}

/// Returns all members in the state.
pub fn members(state: &Snapshot) -> Vec<Peer> {
    let members = Selection::of(RESOURCE);
    state
        .list(&members)
        .filter_map(|(_, object)| Peer::of(&object))
        .collect()
}

/// Returns whether an object is the Member of another server than `own`.
pub(crate) fn is_other_member(key: &Key, object: &Object, own: u64) -> bool {
    *key.resource == *RESOURCE && Peer::of(object).is_none_or(|peer| peer.id != own)
}

/// Returns the Member object of a server.
pub fn member(state: &Snapshot, id: u64) -> Option<(Key, Arc<Object>)> {
    state
        .list(&Selection::of(RESOURCE))
        .find(|(_, object)| Peer::of(object).is_some_and(|peer| peer.id == id))
}

/// The known servers by id.
#[derive(Default)]
pub struct AddressBook {
    peers: RwLock<BTreeMap<u64, Peer>>,
}

impl AddressBook {
    pub fn new(peers: impl IntoIterator<Item = Peer>) -> Self {
        let book = AddressBook::default();
        book.replace(peers);
        book
    }

    /// Replaces all entries.
    pub fn replace(&self, peers: impl IntoIterator<Item = Peer>) {
        *self.peers.write() = peers.into_iter().map(|peer| (peer.id, peer)).collect();
    }

    pub fn get(&self, member: u64) -> Option<Peer> {
        self.peers.read().get(&member).cloned()
    }

    pub fn all(&self) -> Vec<Peer> {
        self.peers.read().values().cloned().collect()
    }

    /// Adds a peer that has sent its address, if it is not known yet.
    pub fn learn(&self, peer: Peer) {
        self.peers.write().entry(peer.id).or_insert(peer);
    }

    /// Updates the address that a peer has sent. A server that has moved can write its new address to the state only once
    /// others reach it.
    pub fn moved(&self, member: u64, address: &str) {
        if let Some(peer) = self.peers.write().get_mut(&member)
            && peer.address != address
            && address.len() <= MAX_ADDRESS_BYTES
            && is_better(address, &peer.address)
        {
            tracing::info!(
                peer = peer.name,
                before = peer.address,
                now = address,
                "a member's address has changed"
            );
            address.clone_into(&mut peer.address);
        }
    }
}

/// Returns whether an address should replace the known one: a loopback address replaces only another loopback address.
pub fn is_better(new: &str, known: &str) -> bool {
    let is_loopback = |address: &str| {
        let host = address.rsplit_once(':').map_or("", |(host, _)| host);
        host == "localhost"
            || host
                .trim_matches(['[', ']'])
                .parse()
                .is_ok_and(|ip: IpAddr| ip.is_loopback())
    };
    !is_loopback(new) || is_loopback(known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loopback_address_does_not_replace_a_peers_address() {
        assert!(is_better("10.0.0.2:1", "10.0.0.1:1"));
        assert!(is_better("10.0.0.2:1", "127.0.0.1:1"));
        assert!(is_better("127.0.0.1:2", "127.0.0.1:1"));
        assert!(!is_better("127.0.0.1:7443", "10.0.0.1:7443"));
        assert!(!is_better("[::1]:7443", "[fd00::1]:7443"));
    }
}
