//! Gives the proxy the challenges of the cluster's ACME orders, and a port at which to answer them.
use super::NetworkController;
use sampan_api::rpc::AcmeChallenge;
use sampan_data_plane::tables::{Challenge, Challenges};
use std::net::SocketAddr;

impl NetworkController {
    pub(super) fn set_challenges(&mut self, challenges: Vec<AcmeChallenge>) {
        let row = Vec::from_iter(challenges.iter().map(|one| Challenge {
            host: one.host.clone(),
            token: one.token.clone(),
            answer: one.answer.clone(),
            gateways: one.gateways.clone(),
        }));
        self.changes.set::<Challenges>(&(), (!row.is_empty()).then_some(&row));

        self.has_new_challenges |= !self.ingress_routes.has_hosts();
        self.challenges = challenges;
    }

    /// Returns the sockets that the ingress needs. Without an Ingress, that is only its port for HTTP, while a Gateway that has
    /// no listener there waits for a certificate.
    pub(super) fn ingress_sockets(&self) -> Vec<SocketAddr> {
        let mut addresses = self.ingress_listeners.addresses(&self.node_address);
        if self.ingress_routes.has_hosts() {
            return addresses;
        }

        let has_port = |gateway: &String| self.ingress_routes.listeners.contains_key(&format!("{gateway}/tcp-80"));
        let is_needed = !self.challenges.iter().flat_map(|one| &one.gateways).all(has_port);
        addresses.retain(|address| is_needed && !self.ingress_listeners.is_https(address));
        addresses
    }
}
