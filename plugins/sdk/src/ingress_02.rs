//! The ingress world 0.2: how connections and requests from outside the cluster are routed.
//!
//! [`Ingress`] works like [`Network`](crate::network::Network), with the same rule: `desired` depends only on the key
//! and the view, and `touched` returns every key whose result may have changed.
//!
//! ```
//! use sampan_sdk::{Value, ingress_02::*, serde_json::json, testing::Routing02};
//! use std::collections::BTreeSet;
//!
//! /// Answers the requests for the hosts of all Ingresses with 503.
//! #[derive(Default)]
//! struct Maintenance;
//!
//! impl Ingress for Maintenance {
//!     type Key = String;
//!
//!     fn describe() -> Description {
//!         description("maintenance", "1.0.0", "Closes all hosts.")
//!     }
//!     fn watches() -> &'static [&'static str] {
//!         &["ingresses.networking.k8s.io"]
//!     }
//!     fn tables() -> &'static [Table] {
//!         &[Table::Routes]
//!     }
//!     fn touched(&self, change: &Change<'_>, _: &View, hosts: &mut BTreeSet<String>) {
//!         if let Change::Ingress(pair) = change {
//!             hosts.extend(pair.both().flat_map(|ingress| ingress.hosts()).map(str::to_owned));
//!         }
//!     }
//!     fn desired(&self, host: &String, view: &View) -> Vec<Entry> {
//!         let key = RouteKey::new("", HostName::Exact(host.clone()), "maintenance");
//!         let route = Route::new(key, Path::Prefix("/".into()), Action::respond(503, "back soon"));
//!         Vec::from_iter(view.ingresses_for_host(host).next().map(|_| Entry::Route(route)))
//!     }
//! }
//!
//! sampan_sdk::export_ingress_02!(Maintenance);
//!
//! let mut routing = Routing02::<Maintenance>::new("a", &Value::Null);
//! routing.apply(&[json!({"kind": "Ingress", "metadata": {"namespace": "shop", "name": "web"},
//!     "spec": {"rules": [{"host": "shop.example.com"}]}})]);
//! assert!(matches!(&routing.entries()[..], [Entry::Route(route)] if route.name == "maintenance"));
//! ```
pub use crate::network::{
    Address, Change, Delta, Description, Identity, Key, NamespacedName, Object, Pair, Range, View, address,
    description, range,
};

/// The generated bindings, for policies that implement the contract directly.
#[doc(hidden)]
pub use world_ingress as bindings;

pub use bindings::sampan::ingress::types::*;

use crate::planning::{self, policy, table_entry};
use std::collections::BTreeSet;

table_entry!();
policy!(OfIngress, Ingress, receive);

/// Adapts an [`Ingress`] to the contract.
pub type Planner<I> = planning::Planner<OfIngress<I>>;

/// A policy that routes requests from outside the cluster.
pub trait Ingress: Default + 'static {
    /// The unit that entries are computed for: a host, a Service.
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

    /// Receives a change before the view does, for a policy that keeps objects or indexes of its own, and adds the keys that
    /// it affects. If it returns true, neither the view nor `touched` gets the change.
    fn receive(&mut self, _delta: &Delta, _view: &View, _keys: &mut BTreeSet<Self::Key>) -> bool {
        false
    }

    /// Adds the keys whose entries may have changed because of `change`. The view includes the change already.
    fn touched(&self, change: &Change<'_>, view: &View, keys: &mut BTreeSet<Self::Key>);

    /// Returns the entries of a key; none if the key no longer exists. If two keys return an entry with the same entry
    /// key, that of the first key is used.
    fn desired(&self, key: &Self::Key, view: &View) -> Vec<Entry>;
}

/// Exports an [`Ingress`] as the plugin of this crate.
/// See the example of [`ingress_02`](crate::ingress_02).
#[macro_export]
macro_rules! export_ingress_02 {
    ($policy:ty) => {
        $crate::export_on_nodes!($policy, ingress_02, Ingress, ingress);
    };
}
