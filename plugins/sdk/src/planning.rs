//! The planner that all plugins on nodes share: it stores the objects that the plugin received and the entries that it
//! returned, and computes the operations between them.
//!
//! ```
//! use sampan_sdk::{network::*, testing::network_node};
//! # use std::collections::BTreeSet;
//! # #[derive(Default)]
//! # struct Mine;
//! # impl Network for Mine {
//! #     type Key = ();
//! #     fn describe() -> Description { description("mine", "1.0.0", "") }
//! #     fn watches() -> &'static [&'static str] { &["nodes", "endpointslices.discovery.k8s.io"] }
//! #     fn tables() -> &'static [Table] { &[] }
//! #     fn touched(&self, _: &Change<'_>, _: &View, _: &mut BTreeSet<()>) {}
//! #     fn desired(&self, _: &(), _: &View) -> Vec<Entry> { Vec::new() }
//! # }
//!
//! let mut planner = Planner::<Mine>::default();
//! planner.start(Identity { node: "a".into(), pod_ranges: Vec::new(), service_ranges: Vec::new() });
//! let key = Key { resource: "nodes".into(), namespace: String::new(), name: "b".into() };
//! let json = network_node("b", "10.244.2.0/24", "192.0.2.2").to_string();
//! planner.plan(vec![Delta::Changed(Object { key: key.clone(), json })]);
//! assert!(planner.view().is_within_nodes(address("10.244.2.7").unwrap()));
//! planner.plan(vec![Delta::Gone(key)]);
//! assert!(planner.view().nodes.is_empty());
//! ```
use crate::{
    Value,
    watched::view::{Change, View},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
};
use world_network::sampan::network::types::{Delta, Identity};

/// An entry of a table.
pub trait TableEntry: Clone + Debug + PartialEq + 'static {
    /// Identifies the entry within its table.
    type Key: Clone + Debug + Ord;
    /// The operations of the contract.
    type Op;

    fn key(&self) -> Self::Key;
    fn set(self) -> Self::Op;
    fn remove(key: Self::Key) -> Self::Op;
    /// Returns the entry that an operation sets, or the key of the entry that it removes.
    fn said(op: &Self::Op) -> Result<&Self, &Self::Key>;
}

/// Implements [`TableEntry`] for the generated types `Entry`, `EntryKey` and `Op` of a world.
macro_rules! table_entry {
    () => {
        impl $crate::planning::TableEntry for Entry {
            type Key = EntryKey;
            type Op = Op;

            fn key(&self) -> EntryKey {
                Entry::key(self)
            }

            fn set(self) -> Op {
                Op::Set(self)
            }

            fn remove(key: EntryKey) -> Op {
                Op::Remove(key)
            }

            fn said(op: &Op) -> Result<&Self, &EntryKey> {
                match op {
                    Op::Set(entry) => Ok(entry),
                    Op::Remove(key) => Err(key),
                }
            }
        }
    };
}
pub(crate) use table_entry;

/// A policy of one of these worlds.
pub trait Policy: Default + 'static {
    type Key: Ord + Clone;
    type Entry: TableEntry;

    /// # Errors
    /// Returns a message for the operator if the config is invalid.
    fn configure(&mut self, config: &Value) -> Result<(), String>;
    /// Returns true if the policy keeps the object itself.
    fn receive(&mut self, _delta: &Delta, _view: &View, _keys: &mut BTreeSet<Self::Key>) -> bool {
        false
    }
    fn touched(&self, change: &Change<'_>, view: &View, keys: &mut BTreeSet<Self::Key>);
    fn desired(&self, key: &Self::Key, view: &View) -> Vec<Self::Entry>;
}

/// Defines the wrapper that implements [`Policy`] for all types with the trait `$trait` of a world. Each world needs
/// its own wrapper, since two blanket implementations would overlap.
macro_rules! policy {
    ($wrapper:ident, $trait:ident $(, $receive:ident)?) => {
        #[doc(hidden)]
        #[derive(Default)]
        pub struct $wrapper<P>(P);

        impl<P: $trait> $crate::planning::Policy for $wrapper<P> {
            type Key = P::Key;
            type Entry = Entry;

            fn configure(&mut self, config: &$crate::Value) -> Result<(), String> {
                self.0.configure(config)
            }

            $(fn $receive(&mut self, delta: &Delta, view: &View, keys: &mut BTreeSet<P::Key>) -> bool {
                self.0.$receive(delta, view, keys)
            })?

            fn touched(
                &self,
                change: &$crate::watched::view::Change<'_>,
                view: &$crate::watched::view::View,
                keys: &mut ::std::collections::BTreeSet<P::Key>,
            ) {
                self.0.touched(change, view, keys);
            }

            fn desired(&self, key: &P::Key, view: &$crate::watched::view::View) -> Vec<Entry> {
                self.0.desired(key, view)
            }
        }
    };
}
pub(crate) use policy;

type EntryKey<P> = <<P as Policy>::Entry as TableEntry>::Key;
type Op<P> = <<P as Policy>::Entry as TableEntry>::Op;

/// Boxed, since most keys have one entry, and a node of the tree has room for eleven.
type Entries<P> = BTreeMap<EntryKey<P>, Box<<P as Policy>::Entry>>;

/// Adapts a policy to its contract.
///
/// `claims` is the inverse of `desired`: it lists a key under an entry key exactly if `desired` has that entry for the key.
/// Neither holds an empty collection.
pub struct Planner<P: Policy> {
    policy: P,
    view: View,
    /// The entries of each key.
    desired: BTreeMap<P::Key, Entries<P>>,
    /// The keys that return an entry with the same entry key. The entry of the first is used, regardless of which came
    /// first.
    claims: BTreeMap<EntryKey<P>, BTreeSet<P::Key>>,
}

impl<P: Policy> Default for Planner<P> {
    fn default() -> Self {
        Planner {
            policy: P::default(),
            view: View::default(),
            desired: BTreeMap::new(),
            claims: BTreeMap::new(),
        }
    }
}

impl<P: Policy> Planner<P> {
    /// Passes the config to the policy.
    ///
    /// # Errors
    /// Fails if the config is not JSON, or if the policy refuses it.
    pub fn configure(&mut self, config: &str) -> Result<(), String> {
        let config = serde_json::from_str(config).map_err(|error| format!("the config is not JSON: {error}"))?;
        self.policy.configure(&config)
    }

    /// Sets the node that the plugin runs on, and discards all objects.
    pub fn start(&mut self, me: Identity) {
        self.view = View::new(me);
        self.desired.clear();
        self.claims.clear();
    }

    /// Returns all objects that the plugin received.
    pub fn view(&self) -> &View {
        &self.view
    }

    /// Applies changes and returns the operations that update the tables.
    pub fn plan(&mut self, deltas: Vec<Delta>) -> Vec<Op<P>> {
        let mut touched = BTreeSet::new();
        for delta in deltas {
            if self.policy.receive(&delta, &self.view, &mut touched) {
                continue;
            }
            let policy = &self.policy;
            self.view
                .apply(delta, &mut |view, change| policy.touched(change, view, &mut touched));
        }
        let mut before = BTreeMap::new();
        for key in touched {
            self.decide(key, &mut before);
        }
        let op = |(key, before): (EntryKey<P>, Option<P::Entry>)| match self.entry(&key) {
            after if after == before.as_ref() => None,
            Some(entry) => Some(entry.clone().set()),
            None => Some(P::Entry::remove(key)),
        };
        before.into_iter().filter_map(op).collect()
    }

    /// Recomputes the entries of a key. Records in `before` the former state of each entry that has changed.
    fn decide(&mut self, key: P::Key, before: &mut BTreeMap<EntryKey<P>, Option<P::Entry>>) {
        let wanted = self.policy.desired(&key, &self.view);
        let wanted: Entries<P> = wanted.into_iter().map(|entry| (entry.key(), Box::new(entry))).collect();
        let was = self.desired.get(&key);
        let differs = |entry: &&EntryKey<P>| was.and_then(|was| was.get(*entry)) != wanted.get(*entry);
        let changed = was
            .into_iter()
            .flat_map(BTreeMap::keys)
            .chain(wanted.keys())
            .filter(differs);
        let changed: BTreeSet<EntryKey<P>> = changed.cloned().collect();

        for entry in &changed {
            if !before.contains_key(entry) {
                before.insert(entry.clone(), self.entry(entry).cloned());
            }
        }
        for entry in changed {
            let claims = self.claims.entry(entry.clone()).or_default();
            if wanted.contains_key(&entry) {
                claims.insert(key.clone());
            } else {
                claims.remove(&key);
            }
            if claims.is_empty() {
                self.claims.remove(&entry);
            }
        }

        if wanted.is_empty() {
            self.desired.remove(&key);
        } else {
            self.desired.insert(key, wanted);
        }
    }

    /// Returns the entry that is used for an entry key.
    fn entry(&self, key: &EntryKey<P>) -> Option<&P::Entry> {
        let first = self.claims.get(key)?.first()?;
        self.desired.get(first)?.get(key).map(Box::as_ref)
    }
}

/// Exports a policy as the plugin of this crate, for `export_network!` and `export_ingress!`.
#[doc(hidden)]
#[macro_export]
macro_rules! export_on_nodes {
    ($policy:ty, $world:ident, $trait:ident) => {
        $crate::export_on_nodes!($policy, $world, $trait, $world);
    };
    ($policy:ty, $world:ident, $trait:ident, $package:ident) => {
        #[cfg(target_arch = "wasm32")]
        const _: () = {
            use $crate::$world::{
                Delta, Identity, Op, Planner, Table,
                bindings::exports::sampan::{lifecycle::lifecycle, $package::policy},
            };
            std::thread_local! {
                static PLANNER: std::cell::RefCell<Planner<$policy>> = Default::default();
            }
            struct Export;
            impl lifecycle::Guest for Export {
                fn describe() -> lifecycle::Description {
                    let said = <$policy as $crate::$world::$trait>::describe();
                    lifecycle::Description {
                        name: said.name,
                        version: said.version,
                        summary: said.summary,
                    }
                }
                fn configure(config: String) -> Result<(), String> {
                    $crate::panic_hook::install();
                    PLANNER.with_borrow_mut(|planner| planner.configure(&config))
                }
            }
            impl policy::Guest for Export {
                fn watches() -> Vec<String> {
                    <$policy as $crate::$world::$trait>::watches()
                        .iter()
                        .map(|&name| name.to_owned())
                        .collect()
                }
                fn tables() -> Vec<Table> {
                    <$policy as $crate::$world::$trait>::tables().to_vec()
                }
                fn start(me: Identity) -> Result<(), String> {
                    PLANNER.with_borrow_mut(|planner| planner.start(me));
                    Ok(())
                }
                fn plan(deltas: Vec<Delta>) -> Result<Vec<Op>, String> {
                    PLANNER.with_borrow_mut(|planner| Ok(planner.plan(deltas)))
                }
            }
    $crate::$world::bindings::export_world!(Export with_types_in $crate::$world::bindings);
        };
    };
}
