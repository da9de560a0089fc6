//! The ingress world 0.1: hosts and paths. New plugins use [`ingress_02`](crate::ingress_02).
//!
//! [`Ingress`] works like [`Network`](crate::network::Network), with the same rule: `desired` depends only on the key
//! and the view, and `touched` returns every key whose result may have changed.
//!
//! ```
//! use sampan_sdk::{Value, ingress::*, serde_json::json, testing::Routing};
//! use std::collections::BTreeSet;
//!
//! /// Serves each host with the TLS Secret of its first Ingress.
//! #[derive(Default)]
//! struct Certificates;
//!
//! impl Ingress for Certificates {
//!     type Key = String;
//!
//!     fn describe() -> Description {
//!         description("certificates", "1.0.0", "The certificates of hosts.")
//!     }
//!     fn watches() -> &'static [&'static str] {
//!         &["ingresses.networking.k8s.io"]
//!     }
//!     fn tables() -> &'static [Table] {
//!         &[Table::Certificates]
//!     }
//!     fn touched(&self, change: &Change<'_>, _: &View, hosts: &mut BTreeSet<String>) {
//!         if let Change::Ingress(pair) = change {
//!             hosts.extend(pair.both().flat_map(|ingress| ingress.hosts()).map(str::to_owned));
//!         }
//!     }
//!     fn desired(&self, host: &String, view: &View) -> Vec<Entry> {
//!         let secrets = view.ingresses_for_host(host).filter_map(|(key, ingress)| {
//!             let (_, name) = ingress.tls().find(|(own, _)| own == host)?;
//!             Some(Secret { namespace: key.namespace.clone(), name: name.to_owned() })
//!         });
//!         let entry = |secret| Entry::Certificate(Certificate { host: HostName::Exact(host.clone()), secret });
//!         secrets.take(1).map(entry).collect()
//!     }
//! }
//!
//! sampan_sdk::export_ingress!(Certificates);
//!
//! let mut routing = Routing::<Certificates>::new("a", &Value::Null);
//! routing.apply(&[json!({"kind": "Ingress", "metadata": {"namespace": "shop", "name": "web"},
//!     "spec": {"tls": [{"hosts": ["shop.example.com"], "secretName": "web-tls"}]}})]);
//! assert!(matches!(&routing.entries()[..], [Entry::Certificate(one)] if one.secret.name == "web-tls"));
//! ```
pub use crate::network::{
    Address, Change, Delta, Description, Identity, Key, NamespacedName, Object, Pair, Range, View, address,
    description, range,
};

/// The generated bindings, for policies that implement the contract directly.
#[doc(hidden)]
pub use world_ingress as bindings;

pub use bindings::sampan::ingress::types::{
    Backend, Certificate, Entry, EntryKey, HostName, Op, Path, Pool, Protocol, Route, Secret, Table, VirtualHost,
};

use crate::planning::{self, policy, table_entry};
use std::collections::BTreeSet;

table_entry!();
policy!(OfIngress, Ingress);

#[deprecated(note = "renamed to `NamespacedName`")]
pub type Name = NamespacedName;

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

    /// Adds the keys whose entries may have changed because of `change`. The view includes the change already.
    fn touched(&self, change: &Change<'_>, view: &View, keys: &mut BTreeSet<Self::Key>);

    /// Returns the entries of a key; none if the key no longer exists. If two keys return an entry with the same entry
    /// key, that of the first key is used.
    fn desired(&self, key: &Self::Key, view: &View) -> Vec<Entry>;
}

/// Exports an [`Ingress`] as the plugin of this crate.
/// See the example of [`ingress`](crate::ingress).
#[macro_export]
macro_rules! export_ingress {
    ($policy:ty) => {
        $crate::export_on_nodes!($policy, ingress, Ingress);
    };
}
