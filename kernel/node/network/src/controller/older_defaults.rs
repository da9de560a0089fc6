//! Applies the older defaults that the cluster keeps to the ingress, whichever plugin plans its routes.
use super::NetworkController;
use sampan_api::defaults::{Defaults, Setting};
use sampan_data_plane::tables::InsideBackends;
use std::{collections::BTreeSet, net::IpAddr};

impl NetworkController {
    pub(super) fn set_defaults(&mut self, defaults: Defaults) {
        self.defaults = defaults;
        self.ingress_listeners.further.is_limited = defaults.keeps(Setting::IngressAddresses);
        let is_on_loopback = self.node_address.now().is_loopback() && !self.host_network.is_rootless;
        let gateway = self.host_network.gateways().first().copied();
        let gateway = gateway.filter(|_| is_on_loopback && defaults.keeps(Setting::LoopbackBackends));
        self.resuming |= std::mem::replace(&mut self.ingress_routes.loopback_alias, gateway) != gateway;
        let changes = self
            .derived
            .set_needs_tls(defaults.keeps(Setting::SslRedirect), &mut self.objects);
        self.update(changes);
        self.follow_addresses();
    }

    /// Gives the proxy the addresses of the nodes, while it may reach nothing else outside the cluster's ranges.
    pub(super) fn limit_backends(&mut self) {
        // The pods of a node without root are on its loopback, and 0.3 served no Ingress there.
        if !self.defaults.keeps(Setting::OutsideBackends) || self.host_network.is_rootless {
            self.changes.set::<InsideBackends>(&(), None);
        } else if self.objects.is_synced("nodes") || self.data_plane.is_empty::<InsideBackends>() {
            let nodes = self
                .cluster_bounds
                .bounds()
                .nodes
                .values()
                .flat_map(|node| &node.addresses);
            let all = nodes
                .map(|address| IpAddr::from(*address))
                .chain(self.node_address.all());
            self.changes.set::<InsideBackends>(&(), Some(&BTreeSet::from_iter(all)));
        }
    }
}
