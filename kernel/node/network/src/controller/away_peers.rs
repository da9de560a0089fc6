//! Finds the nodes that reach the servers but not this node's overlay, as behind a firewall.
use crate::health::{HealthReporter, Part};
use sampan_api::{Key, pod_model::conditions};
use sampan_node_plugins::ObjectIndex;
use sampan_overlay::PeerStatus;
use std::collections::BTreeSet;

/// The ready nodes that were away at the last check.
#[derive(Default)]
pub struct AwayPeers(BTreeSet<String>);

impl AwayPeers {
    pub fn report(&mut self, peers: Vec<PeerStatus>, objects: &ObjectIndex, health: &HealthReporter) {
        let away = peers.into_iter().filter(|peer| peer.connected.is_none());
        health.set(Part::Peers, self.check(away.map(|peer| peer.name), objects));
    }

    /// Returns a message if a ready node is away at two checks in a row. One that restarts or has died is not.
    fn check(&mut self, away: impl Iterator<Item = String>, objects: &ObjectIndex) -> Option<String> {
        let is_ready = |name: &String| {
            let node = objects.get(&Key::new("nodes", "", name));
            node.is_some_and(|node| conditions::is_true(&node.field_value("status"), "Ready"))
        };
        let before = std::mem::replace(&mut self.0, away.filter(is_ready).collect());
        let name = before.intersection(&self.0).next()?;
        Some(format!(
            "the overlay does not reach the ready node {name}: open the UDP ports that `sampan get peers` shows"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{host_network::tests::with_network, testing::TIMEOUT};
    use sampan_api::Object;
    use sampan_client::WatchEvent;
    use sampan_overlay::Peer;
    use serde_json::json;

    fn nodes() -> ObjectIndex {
        let mut objects = ObjectIndex::default();
        for (name, status) in [("dead", "Unknown"), ("ready", "True")] {
            let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name},
                "status": {"conditions": [{"type": "Ready", "status": status}]}});
            objects.take("nodes", WatchEvent::Applied(Object::from_value(&node).unwrap().into()));
        }
        objects
    }

    #[test]
    fn a_peer_that_drops_packets_degrades_the_node() {
        with_network(|network, health, data_plane| {
            let overlay = &network.overlay;
            let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
            let (name, address) = ("ready".to_owned(), silent.local_addr().unwrap());
            overlay.set_peers(&[Peer {
                name,
                address,
                ranges: vec!["10.42.2.0/24".parse().unwrap()],
            }]);
            waits::until!(data_plane.overlay().peers.len() == 1,
                within TIMEOUT, every 5 ms, "the overlay does not start");
            let mut peers = AwayPeers::default();
            let mut reason = || {
                peers.report(data_plane.overlay().peers, &nodes(), &health);
                health.subscribe().borrow().degraded().map(|(reason, _)| reason)
            };
            assert_eq!([reason(), reason()], [None, Some("PeerUnreachable")]);
            overlay.set_peers(&[]);
            assert_eq!(reason(), None);
        });
    }

    #[test]
    fn only_a_ready_node_that_stays_away_is_reported() {
        let (mut peers, objects) = (AwayPeers::default(), nodes());
        let mut check = |away: &str| peers.check(away.split(' ').map(str::to_owned), &objects);
        assert_eq!(check("dead ready"), None);
        assert!(check("dead ready").unwrap().contains("node ready:"));
        assert_eq!(check("dead"), None);
    }
}
