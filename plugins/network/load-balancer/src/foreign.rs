//! Recognises the Services that another load balancer serves, such as a cloud's or MetalLB.
use crate::{LoadBalancer, addresses, nodes, sharing};
use network_annotations::service::{SERVED_BY_OTHER, is_served};
use sampan_sdk::{
    controller::{Object, Plan},
    views::{LoadBalancerIngress, ServiceStatus},
};
use std::net::IpAddr;

/// The finalizer that a cloud-controller-manager adds before it creates a load balancer.
const CLOUD_FINALIZER: &str = "service.kubernetes.io/load-balancer-cleanup";

impl LoadBalancer {
    /// Returns whether a Service's addresses are for another controller to write.
    pub fn is_foreign(&self, service: &Object, nodes: &[Object]) -> bool {
        let class = crate::spec(service).load_balancer_class().unwrap_or_default();
        if !class.is_empty() {
            return !is_served(class);
        }

        let listed = || ServiceStatus::new(service.status()).load_balancer().ingress().iter();
        // This plugin writes no other mode. A mark alone may have come with a manifest from another cluster.
        let is_marked = listed().any(|one| one.ip_mode() != Some("VIP"))
            || service.metadata().finalizers().contains(CLOUD_FINALIZER)
            || sharing::annotation(service, &SERVED_BY_OTHER).is_some();
        self.requires_class
            || listed().any(|one| one.has(LoadBalancerIngress::HOSTNAME))
            || (is_marked && self.unknown_address(service, nodes).is_some())
    }

    /// Returns an address of the status that is neither of a pool nor of a node.
    fn unknown_address(&self, service: &Object, nodes: &[Object]) -> Option<IpAddr> {
        let mut unknown = addresses(service);
        unknown.retain(|address| self.pool_of(*address).is_none());
        // Beside addresses of nodes, an unknown one is that of a node that was deleted.
        unknown
            .first()
            .copied()
            .filter(|_| nodes::all_addresses(nodes).is_disjoint(&unknown))
    }

    /// Emits an event if the address that is being replaced may be another controller's.
    pub fn warn_of_replacement(&self, plan: &mut Plan, service: &Object, nodes: &[Object]) {
        if let Some(address) = self.unknown_address(service, nodes) {
            let message = format!(
                "{address} is removed from the status, since it is neither of the pool nor of a node: if another controller is \
                 to serve the Service, set its spec.loadBalancerClass, or requireClass in the configuration of the plugin \
                 load-balancer"
            );
            plan.warning(service, "AddressReplaced", message);
        }
    }
}
