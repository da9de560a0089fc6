//! Keeps the direct routes in step with the operator's trust, the machine's addresses and the datapath.
use super::NetworkController;
use crate::{direct::trusted_networks, trace::TraceStep};

impl NetworkController {
    pub(super) fn set_trusted_networks(&mut self, listed: &[String]) {
        self.trusted_networks = trusted_networks(listed);
        if !self.direct_routes.is_trusted(&self.trusted_networks) {
            self.find_trusted_links();
        }
    }

    pub(super) fn find_trusted_links(&mut self) {
        let trusted = self.trusted_networks.clone();
        let interfaces = self.direct_routes.set_links(trusted, &self.machine.networks);
        self.host_network.set_direct_interfaces(interfaces);
    }

    /// Waits for the table that knows the links, without which clients from outside would get a wrong source address.
    pub(super) fn probe_direct_routes(&mut self) {
        let network = &self.host_network;
        if network.has_datapath() && network.overlay.is_up() && !network.has_pending_work() {
            let entries = self.slots.sums().flat_map(|(_, datapath)| datapath.entries());
            self.direct_routes.follow(entries, &network.overlay.interface);
        }
    }

    pub(super) fn mark_direct_steps(&self, mut steps: Vec<TraceStep>) -> Vec<TraceStep> {
        let direct = self.health.direct_peers();
        for step in &mut steps {
            if let Some((node, packet)) = &step.next
                && direct.contains(node)
                && packet.destination.is_ipv4()
            {
                step.text = format!("{node} on the same link, without encryption");
            }
        }
        steps
    }
}
