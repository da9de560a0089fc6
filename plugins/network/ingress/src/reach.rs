//! Removes from each pool what its namespace may not reach. Every pool passes here, whether an Ingress, a login or a route of a
//! Gateway names it.
//!
//! Keeps the invariant I11 of `docs/internals/networking.md`.
mod decision;

use crate::addresses::Addresses;
use decision::Decision;
use network_annotations::backends::NODE_BACKENDS;
use sampan_sdk::{
    Value,
    ingress_02::{Address, Change, Delta, NamespacedName, Pool, View},
    serde_json,
    views::Namespace,
};
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

/// Something that a decision has read.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Input {
    /// With its EndpointSlices.
    Service(NamespacedName),
    Address(Address),
    Grants(String),
    Namespace(String),
    Nodes,
}

/// The inputs of each key's pools, and the inverse. A Service's own pods need none.
struct Readers<K> {
    inputs: BTreeMap<K, BTreeSet<Input>>,
    keys: BTreeMap<Input, BTreeSet<K>>,
}

/// `K` is the key that returns a pool.
pub struct Reach<K> {
    addresses: RefCell<Addresses>,
    /// The specs of the ReferenceGrants.
    grants: BTreeMap<NamespacedName, Value>,
    /// The namespaces with [`NODE_BACKENDS`].
    reaching_nodes: BTreeSet<String>,
    readers: RefCell<Readers<K>>,
}

impl<K> Default for Reach<K> {
    fn default() -> Self {
        Reach {
            addresses: RefCell::default(),
            grants: BTreeMap::new(),
            reaching_nodes: BTreeSet::new(),
            readers: RefCell::new(Readers {
                inputs: BTreeMap::new(),
                keys: BTreeMap::new(),
            }),
        }
    }
}

impl<K: Ord + Clone> Reach<K> {
    /// Follows a change of a Namespace or a ReferenceGrant, and adds the keys that it touches.
    pub fn receive(&mut self, delta: &Delta, keys: &mut BTreeSet<K>) {
        let (key, json) = match delta {
            Delta::Changed(object) => (&object.key, object.json.as_str()),
            Delta::Gone(key) => (key, ""),
        };
        let object = || serde_json::from_str::<Value>(json).unwrap_or_default();

        if key.resource == "namespaces" {
            let namespace = object();
            let labels = Namespace::new(&namespace).metadata().labels();
            let has_changed = if labels.get(NODE_BACKENDS) == Some("true") {
                self.reaching_nodes.insert(key.name.clone())
            } else {
                self.reaching_nodes.remove(&key.name)
            };
            self.touch(has_changed.then(|| Input::Namespace(key.name.clone())), keys);
        } else if key.resource == gateway_model::GRANTS {
            let name = NamespacedName::new(&key.namespace, &key.name);
            match object().get("spec") {
                Some(spec) => self.grants.insert(name, spec.clone()),
                None => self.grants.remove(&name),
            };
            self.touch([Input::Grants(key.namespace.clone())], keys);
        }
    }

    /// Follows another change, and adds the keys that it touches.
    pub fn touched(&self, change: &Change<'_>, keys: &mut BTreeSet<K>) {
        let moved = self.addresses.borrow_mut().update(change);
        self.touch(moved.into_iter().map(Input::Address), keys);

        match change {
            Change::Service(pair) => self.touch([Input::Service(pair.name.clone())], keys),
            Change::EndpointSlice(pair) => {
                let names = pair.both().filter_map(|slice| slice.service());
                let services = names.map(|name| NamespacedName::new(&pair.name.namespace, name));
                self.touch(services.map(Input::Service), keys);
            }
            Change::Node(pair) if pair.before.map(|node| &node.spec) != pair.after.map(|node| &node.spec) => {
                self.touch([Input::Nodes], keys);
            }
            _ => {}
        }
    }

    fn touch(&self, inputs: impl IntoIterator<Item = Input>, keys: &mut BTreeSet<K>) {
        let readers = self.readers.borrow();
        let touched = inputs.into_iter().filter_map(|input| readers.keys.get(&input));
        keys.extend(touched.flatten().cloned());
    }

    /// Limits all pools of a key.
    pub fn limit<'a>(&self, key: &K, pools: impl Iterator<Item = &'a mut Pool>, view: &View) {
        let mut decision = Decision {
            reach: self,
            addresses: &self.addresses.borrow(),
            view,
            inputs: BTreeSet::new(),
            followed: 0,
        };
        pools.for_each(|pool| decision.limit(pool));

        let readers = &mut *self.readers.borrow_mut();
        for input in readers.inputs.remove(key).unwrap_or_default() {
            let keys = readers.keys.get_mut(&input);
            if keys.is_some_and(|keys| keys.remove(key) && keys.is_empty()) {
                readers.keys.remove(&input);
            }
        }
        for input in &decision.inputs {
            readers.keys.entry(input.clone()).or_default().insert(key.clone());
        }
        if !decision.inputs.is_empty() {
            readers.inputs.insert(key.clone(), decision.inputs);
        }
    }
}
