//! Takes the addresses of cordoned nodes out of `status.loadBalancer`, so that clients have left before such a node stops.
//!
//! Nodes serve a Service at the addresses of its status, and clients remember addresses for a while. So the status names
//! these addresses in a condition, which the nodes read too.
use sampan_sdk::{
    controller::Object,
    views::{Condition, NodeSpec},
};
use std::{collections::BTreeSet, net::IpAddr};

/// The type of the condition. Its message is the addresses, separated by commas.
pub const CONDITION: &str = "sampan.dev/CordonedAddresses";

/// The addresses of the nodes that serve a Service or an Ingress.
#[derive(Default)]
pub struct NodeAddresses {
    pub all: BTreeSet<IpAddr>,
    schedulable: BTreeSet<IpAddr>,
    /// Those of the nodes that are not ready. Such a node may still serve, and must not stop when its agent returns.
    pub away: BTreeSet<IpAddr>,
}

impl NodeAddresses {
    pub fn insert(&mut self, node: &Object, address: IpAddr) {
        self.all.insert(address);
        if !NodeSpec::new(node.spec()).unschedulable() {
            self.schedulable.insert(address);
        }
    }

    /// Returns the addresses for `status.loadBalancer`. Those of cordoned nodes are among them only if their family has no
    /// other.
    pub fn listed(&self) -> BTreeSet<IpAddr> {
        let mut listed = self.schedulable.clone();
        for is_v6 in [false, true] {
            if !self.schedulable.iter().any(|address| address.is_ipv6() == is_v6) {
                listed.extend(self.all.iter().filter(|address| address.is_ipv6() == is_v6));
            }
        }
        listed
    }
}

/// Returns the addresses that a Service has besides those of `status.loadBalancer`.
pub fn recorded(service: &Object) -> BTreeSet<IpAddr> {
    let message = service
        .condition(CONDITION)
        .map(|found| Condition::new(found).message());
    let texts = message.unwrap_or_default().split(',');
    texts.filter_map(|text| text.parse().ok()).collect()
}

#[cfg(test)]
mod tests;
