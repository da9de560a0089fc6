//! Applies the limits of the cluster's NetworkConfiguration to the ingress, whichever plugin plans its routes.
use super::NetworkController;
use sampan_api::ingress_limits::IngressLimits;
use sampan_data_plane::tables::InsideBackends;
use std::{collections::BTreeSet, net::IpAddr};

impl NetworkController {
    pub(super) fn set_ingress_limits(&mut self, limits: IngressLimits) {
        self.ingress_limits = limits;
        self.ingress_listeners.further.is_limited = limits.has_only_node_address;
        self.follow_addresses();
    }

    /// Gives the proxy the addresses of the nodes, while it may reach nothing else outside the cluster's ranges.
    pub(super) fn limit_backends(&mut self) {
        // The pods of a node without root are on its loopback.
        if !self.ingress_limits.has_only_cluster_backends || self.host_network.is_rootless {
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
