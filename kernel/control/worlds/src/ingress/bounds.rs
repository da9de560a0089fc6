//! The node's own knowledge of the cluster, against which ingress plans are checked.
use sampan_api::Key;
use std::collections::BTreeMap;

/// Limits of a node's routing table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bounds {
    /// This node's pods have loopback addresses, beyond 127.0.0.0/16.
    pub is_rootless: bool,
    /// The Secrets and ConfigMaps that Ingresses and the Gateway API refer to, and how often. No number is 0.
    pub references: BTreeMap<Key, usize>,
}
