//! Finds the nodes that reach the servers but not this node's overlay, as behind a firewall.
use crate::health::{HealthReporter, Part};
use sampan_api::{Key, pod_model::conditions};
use sampan_client::ControlPlane;
use sampan_overlay::PeerStatus;
use sampan_tasks::supervision::spawn_loop;
use std::collections::BTreeSet;
use tokio::sync::mpsc;

/// Passes the peers that are away to a task. No watch has the conditions of other Nodes, so that task reads them.
pub struct AwayPeers(mpsc::Sender<BTreeSet<String>>);

impl AwayPeers {
    /// Must be called within a tokio runtime.
    pub fn start(plane: ControlPlane, health: HealthReporter) -> Self {
        let (sender, mut receiver) = mpsc::channel(1);
        spawn_loop(async move {
            let mut suspect = Suspect::default();
            while let Some(away) = receiver.recv().await {
                let is_ready = suspect.choose(&away) && is_ready(&plane, &suspect.name).await;
                health.set(Part::Peers, suspect.check(is_ready));
            }
        });
        AwayPeers(sender)
    }

    pub fn report(&self, peers: Vec<PeerStatus>) {
        let away = peers.into_iter().filter(|peer| peer.connected.is_none());
        let _ = self.0.try_send(away.map(|peer| peer.name).collect());
    }
}

async fn is_ready(plane: &ControlPlane, name: &str) -> bool {
    let node = plane.get(&Key::new("nodes", "", name)).await.ok().flatten();
    node.is_some_and(|node| conditions::is_true(&node.field_value("status"), "Ready"))
}

/// The one node that a check reads, however many have died.
#[derive(Default)]
struct Suspect {
    name: String,
    was_ready: bool,
}

impl Suspect {
    /// Stays with a ready node that is still away, or else goes to the next. Returns false if none is away.
    fn choose(&mut self, away: &BTreeSet<String>) -> bool {
        self.was_ready &= away.contains(&self.name);
        if !self.was_ready {
            let next = away.iter().find(|name| **name > self.name).or(away.first());
            self.name = next.cloned().unwrap_or_default();
        }
        !away.is_empty()
    }

    /// Returns a message if the node is ready and away at two checks in a row. One that restarts or has died is not.
    fn check(&mut self, is_ready: bool) -> Option<String> {
        let name = (std::mem::replace(&mut self.was_ready, is_ready) && is_ready).then_some(&self.name)?;
        Some(format!(
            "the overlay does not reach the ready node {name}: open the UDP ports that `sampan get peers` shows"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{host_network::tests::with_network, testing::TIMEOUT};
    use sampan_overlay::Peer;

    #[test]
    fn a_peer_that_drops_packets_is_away() {
        with_network(|network, _, data_plane| {
            let overlay = &network.overlay;
            let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
            let (name, address) = ("ready".to_owned(), silent.local_addr().unwrap());
            let peer = Peer {
                name: name.clone(),
                address,
                ranges: vec!["10.42.2.0/24".parse().unwrap()],
            };
            overlay.set_peers(&[(name, Some(peer))], false);
            test_support::until!(data_plane.overlay().peers.len() == 1,
                within TIMEOUT, every 5 ms, "the overlay does not start");
            let (sender, mut receiver) = mpsc::channel(1);
            let mut away = || {
                AwayPeers(sender.clone()).report(data_plane.overlay().peers);
                receiver.try_recv().unwrap()
            };
            assert!(away().contains("ready"));
            overlay.set_peers(&[], true);
            assert!(away().is_empty());
        });
    }

    #[test]
    fn only_a_ready_node_that_stays_away_is_reported() {
        let mut suspect = Suspect::default();
        let mut check = |away: &str| {
            suspect.choose(&away.split(' ').map(str::to_owned).collect());
            suspect.check(suspect.name == "ready")
        };
        assert_eq!([check("dead ready"), check("dead ready")], [None, None]);
        assert!(check("dead ready").unwrap().contains("node ready:"));
        assert_eq!(check("dead"), None);
    }
}
