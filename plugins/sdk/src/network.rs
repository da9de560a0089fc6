//! The network world: computes the datapath of a node.
//!
//! A [`Network`] policy divides the datapath by keys of its own, such as Services. It returns the keys that a change
//! affects, and the entries of a key. The SDK parses each object once, stores all objects in a [`View`], and computes
//! the operations. So a change costs only what its keys cost. The SDK relies on one rule: `desired` depends only on the
//! key and the view, and `touched` returns every key whose result may have changed.
//!
//! ```
//! use sampan_sdk::{Value, network::*, testing::{Datapath, network_node}};
//! use std::collections::BTreeSet;
//!
//! /// Routes the pod ranges of each other node directly to it.
//! #[derive(Default)]
//! struct Direct;
//!
//! impl Network for Direct {
//!     type Key = NamespacedName;
//!
//!     fn describe() -> Description {
//!         description("direct", "1.0.0", "Direct routes between all nodes.")
//!     }
//!     fn watches() -> &'static [&'static str] {
//!         &["nodes"]
//!     }
//!     fn tables() -> &'static [Table] {
//!         &[Table::Routes]
//!     }
//!     fn touched(&self, change: &Change<'_>, _: &View, keys: &mut BTreeSet<NamespacedName>) {
//!         if let Change::Node(node) = change {
//!             keys.insert(node.name.clone());
//!         }
//!     }
//!     fn desired(&self, key: &NamespacedName, view: &View) -> Vec<Entry> {
//!         let Some(node) = view.nodes.get(key).filter(|_| key.name != view.node) else { return Vec::new() };
//!         let Some(&underlay) = node.internal_addresses().first() else { return Vec::new() };
//!         let route = |range| Entry::Route(Route { range, peer: key.name.clone(), via: key.name.clone(), underlay });
//!         node.pod_ranges().into_iter().map(route).collect()
//!     }
//! }
//!
//! sampan_sdk::export_network!(Direct);
//!
//! let mut datapath = Datapath::<Direct>::new("a", &Value::Null);
//! datapath.apply(&[network_node("a", "10.244.1.0/24", "192.0.2.1"), network_node("b", "10.244.2.0/24", "192.0.2.2")]);
//! assert_eq!(datapath.entries().len(), 1);
//! assert_eq!(datapath.delete("Node", "", "b"), [Op::Remove(EntryKey::Route(range("10.244.2.0/24").unwrap()))]);
//! datapath.assert_matches_fresh_instance();
//! ```
pub use crate::watched::{
    endpoints::{Chosen, Endpoints, TrafficPolicy},
    ingresses::{Ingress, IngressBackend, IngressClass, IngressPath, IngressPort, IngressRule, IngressService},
    objects::{
        Endpoint, EndpointConditions, EndpointPort, EndpointSlice, Expression, IpBlock, Labels, Namespace,
        NetworkPolicy, Node, Pod, PolicyPeer, PolicyPort, PolicyRule, Selector, Service, ServicePort, Transport,
    },
    view::{Change, NamespacedName, Pair, View},
};

pub use crate::lifecycle::{Description, description};

/// The generated bindings, for policies that implement the contract directly.
#[doc(hidden)]
pub use world_network as bindings;

pub use bindings::{address, dedup_ranges, range};

pub use bindings::sampan::network::types::{
    Address, Backend, Delta, Destination, Entry, EntryKey, Fallback, Family, Frontend, FrontendKey, Identity, Key,
    Object, Op, PeerSet, PodKey, PodRules, Pool, Ports, Protocol, Range, Route, Rule, Scope, Table,
};

use crate::planning::{self, policy, table_entry};
use std::collections::BTreeSet;

table_entry!();
policy!(OfNetwork, Network);

/// Adapts a [`Network`] to the contract.
pub type Planner<N> = planning::Planner<OfNetwork<N>>;

/// A policy that computes the datapath.
pub trait Network: Default + 'static {
    /// The unit that entries are computed for: a Service, a node.
    type Key: Ord + Clone;

    fn describe() -> Description;

    /// Receives the `config` of the Plugin object. By default a plugin has no configuration, and any key is refused. One
    /// that has some passes its keys to [`check_keys`](crate::check_keys) first.
    ///
    /// # Errors
    /// Returns a message for the operator if the config is invalid. The plugin is then refused.
    fn configure(&mut self, config: &crate::Value) -> Result<(), String> {
        crate::check_keys(config, &[])
    }

    /// Returns the resources whose changes the policy receives.
    fn watches() -> &'static [&'static str];

    /// Returns the tables that the policy fills.
    fn tables() -> &'static [Table];

    /// Adds the keys whose entries may have changed because of `change`. The view includes the change already.
    fn touched(&self, change: &Change<'_>, view: &View, keys: &mut BTreeSet<Self::Key>);

    /// Returns the entries of a key; none if the key no longer exists. If two keys return an entry with the same entry
    /// key, that of the first key is used.
    fn desired(&self, key: &Self::Key, view: &View) -> Vec<Entry>;
}

/// Exports a [`Network`] as the plugin of this crate.
/// See the example of [`network`](crate::network).
#[macro_export]
macro_rules! export_network {
    ($policy:ty) => {
        $crate::export_on_nodes!($policy, network, Network);
    };
}
