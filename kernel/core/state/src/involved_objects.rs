//! An index of Events by the name of the object that they are about, which `describe` asks for with each object.
use fnv::FnvHasher;
use imbl::OrdSet;
use sampan_api::{Key, Object};
use std::{hash::Hasher, sync::Arc};

pub(crate) const EVENTS: &str = "events";

/// The path of the indexed field in a field selector.
pub(crate) const NAME_FIELD: &str = "involvedObject.name";

const INVOLVED_OBJECT: &str = "involvedObject";

/// The hash of the involved object's name, and the Event's namespace and name. An entry shares both texts with the Event's key,
/// and so allocates nothing.
type Entry = (u64, Arc<str>, Arc<str>);

/// The index; cloning it is cheap.
#[derive(Clone, Default)]
pub(crate) struct InvolvedObjects(OrdSet<Entry>);

impl InvolvedObjects {
    /// Updates the index after an Event was created, changed or deleted.
    pub fn change(&mut self, key: &Key, before: Option<&Object>, after: Option<&Object>) {
        let [old, new] = [before, after].map(|event| Some(event?.fields.get(INVOLVED_OBJECT)?.get()));
        if old == new {
            return;
        }

        let entry = |event: Option<&Object>| {
            let name = hash(event?.field_value(INVOLVED_OBJECT)["name"].as_str()?);
            Some((name, key.namespace.clone(), key.name.clone()))
        };
        if let Some(old) = entry(before) {
            self.0.remove(&old);
        }
        self.0.extend(entry(after));
    }

    /// Returns the sorted keys of the Events that may be about an object of this name. The empty namespace stands for all.
    pub fn keys(&self, namespace: &str, name: &str) -> Vec<Key> {
        let wanted = hash(name);
        let first: Entry = (wanted, namespace.into(), Arc::default());
        let is_within = |entry: &&Entry| entry.0 == wanted && (namespace.is_empty() || *entry.1 == *namespace);
        let key = |(_, namespace, name): &Entry| Key {
            resource: EVENTS.into(),
            namespace: namespace.clone(),
            name: name.clone(),
        };
        self.0.range(first..).take_while(is_within).map(key).collect()
    }
}

fn hash(name: &str) -> u64 {
    let mut hasher = FnvHasher::default();
    hasher.write(name.as_bytes());
    hasher.finish()
}
