//! Tells the proxy at which addresses outside its ranges the cluster answers, so that no name of a backend leads there.
//!
//! Keeps the invariant I11 of `docs/internals/networking.md`.
use super::NetworkController;
use sampan_data_plane::tables::ClusterAddresses;
use std::{collections::BTreeSet, net::IpAddr};

impl NetworkController {
    pub(super) fn share_cluster_addresses(&mut self) {
        let is_known = self.objects.is_synced("nodes") && self.objects.is_synced("services");
        // Until then, the row of the previous agent has more.
        if !self.ingress_routes.has_names() || (!is_known && !self.data_plane.is_empty::<ClusterAddresses>()) {
            return;
        }

        let bounds = self.cluster_bounds.bounds();
        let of_nodes = bounds.nodes.values().flat_map(|node| &node.addresses);
        // The ranges of single addresses are those of load balancers, and the cluster IPs of further ServiceCIDRs.
        let ranges = bounds.load_balancer_ranges.iter().chain(&bounds.service_ranges);
        let listed = of_nodes
            .chain(&bounds.external_addresses)
            .chain(ranges.map(|range| &range.address));
        let all = BTreeSet::from_iter(listed.map(|address| IpAddr::from(*address)).chain(self.machine.all()));

        if self.cluster_addresses.as_ref() != Some(&all) {
            self.changes.set::<ClusterAddresses>(&(), Some(&all));
            self.cluster_addresses = Some(all);
        }
    }
}
