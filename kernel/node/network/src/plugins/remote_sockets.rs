//! The addresses and ports that the cluster uses on other machines. They grow with the cluster, so they are kept by their changes.
use crate::datapath::Listener;
use imbl::OrdSet;
use sampan_node_plugins::network::{Destination, FrontendKey};
use std::collections::BTreeMap;

/// Sockets that an object or a route has begun or ceased to name.
#[derive(Debug, Default)]
pub struct SocketChanges {
    pub added: Vec<Listener>,
    /// Each was added before, or is in `added`.
    pub removed: Vec<Listener>,
}

#[derive(Default)]
pub struct RemoteSockets {
    /// A Node and a route name the same port of the overlay, and two Nodes may have the same address.
    counts: BTreeMap<FrontendKey, usize>,
    keys: OrdSet<FrontendKey>,
}

impl RemoteSockets {
    /// Returns whether the keys may have changed.
    pub fn apply(&mut self, changes: &SocketChanges) -> bool {
        let mut has_changed = false;
        for key in changes.added.iter().map(key_of) {
            let count = self.counts.entry(key).or_default();
            *count += 1;
            has_changed |= *count == 1 && self.keys.insert(key).is_none();
        }
        for key in changes.removed.iter().map(key_of) {
            match self.counts.remove(&key) {
                Some(count @ 2..) => drop(self.counts.insert(key, count - 1)),
                _ => has_changed |= self.keys.remove(&key).is_some(),
            }
        }
        has_changed
    }

    /// Returns a copy. It shares what has not changed with earlier ones, so that their comparison costs only the changes.
    pub fn keys(&self) -> OrdSet<FrontendKey> {
        self.keys.clone()
    }
}

fn key_of((at, protocol): &Listener) -> FrontendKey {
    FrontendKey::new(Destination::Address(at.ip().into()), at.port(), *protocol)
}

#[cfg(test)]
mod tests {
    use super::*;
    use imbl::ordset::DiffItem;
    use sampan_node_plugins::network::Protocol;
    use std::{collections::BTreeSet, net::Ipv4Addr};
    use test_support::seeded::Random;

    #[test]
    fn a_socket_is_reserved_for_as_long_as_anything_names_it() {
        let mut random = Random::new(94);
        let mut sockets = RemoteSockets::default();
        let mut named = Vec::new();
        let mut followed = BTreeSet::new();
        for _ in 0..100 {
            let mut socket = || ((Ipv4Addr::LOCALHOST, random.below(3000) as u16).into(), Protocol::Udp);
            let added = Vec::from_iter((0..40).map(|_| socket()));
            named.extend(&added);
            let removed = Vec::from_iter((0..20).map(|_| named.swap_remove(random.index(named.len()))));

            let before = sockets.keys();
            assert!(sockets.apply(&SocketChanges { added, removed }));
            for item in before.diff(&sockets.keys()) {
                assert!(match item {
                    DiffItem::Add(key) => followed.insert(*key),
                    DiffItem::Remove(key) => followed.remove(key),
                });
            }
            assert_eq!(followed, named.iter().map(key_of).collect::<BTreeSet<_>>());
        }
    }
}
