//! An object as watches send it. It is encoded when the first client reads it, and shared with all others.
use super::{hash::hash, metrics, projection::Projection};
use bytes::Bytes;
use parking_lot::Mutex;
use sampan_api::{Key, Object, Revision, rpc, watch_patch};
use sampan_auth::authorization::reduced;
use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
};

/// An object under a projection. The arrays are indexed by whether it is reduced first.
pub struct Item {
    key: Key,
    object: Arc<Object>,
    /// An object that leaves a selection is sent with the revision at which it left.
    revision: Revision,
    projection: Projection,
    /// The object's size in memory.
    pub bytes: usize,
    node: OnceLock<String>,
    json: [OnceLock<Bytes>; 2],
    content: [OnceLock<u64>; 2],
}

impl Item {
    pub fn new(key: Key, object: Arc<Object>, revision: Revision, projection: &Projection) -> Arc<Self> {
        Arc::new(Item {
            bytes: object.footprint(),
            key,
            object,
            revision,
            projection: projection.clone(),
            node: OnceLock::new(),
            json: Default::default(),
            content: Default::default(),
        })
    }

    /// Returns the node for which the object is not reduced; empty if there is none.
    pub fn node(&self) -> &str {
        match &*self.key.resource {
            "nodes" => &self.key.name,
            "pods" => self
                .node
                .get_or_init(|| sampan_state::node_of(&self.object).unwrap_or_default())
                .as_str(),
            _ => "",
        }
    }

    /// Returns a hash of all that a client sees but the revision.
    pub fn content(&self, is_reduced: bool) -> u64 {
        *self.content[usize::from(is_reduced)].get_or_init(|| {
            if self.projection.omits_revision {
                hash(&self.json(is_reduced)[..])
            } else {
                hash(self.json_at(0, is_reduced))
            }
        })
    }

    pub fn message(&self, is_reduced: bool) -> rpc::Object {
        rpc::Object {
            key: Some((&self.key).into()),
            revision: self.revision,
            json: self.json(is_reduced).clone(),
        }
    }

    /// Returns the difference to the same object's earlier item, unless that saves nothing.
    pub fn patch_of(&self, before: &Item) -> Option<Bytes> {
        let uid = &self.object.metadata.uid;
        let json = self.json(false);
        let patch = watch_patch::encode(uid, before.json(false), json);
        (patch.len() < json.len() && *uid == before.object.metadata.uid).then(|| patch.into())
    }

    pub fn count_sent(&self, objects: usize, bytes: usize) {
        metrics::EVENTS.add([&self.key.resource], objects as u64);
        metrics::BYTES.add([&self.key.resource], bytes as u64);
    }

    fn json(&self, is_reduced: bool) -> &Bytes {
        self.json[usize::from(is_reduced)].get_or_init(|| {
            metrics::ENCODINGS.add([&self.key.resource], 1);
            let revision = if self.projection.omits_revision {
                0
            } else {
                self.revision
            };
            self.json_at(revision, is_reduced).into()
        })
    }

    fn json_at(&self, revision: Revision, is_reduced: bool) -> Vec<u8> {
        if self.object.metadata.resource_version == revision && !is_reduced {
            return self.projection.json(&self.object);
        }
        let mut object = if is_reduced {
            reduced(&self.object)
        } else {
            Object::clone(&self.object)
        };
        object.metadata.resource_version = revision;
        self.projection.json(&object)
    }
}

/// A cache of items, which is emptied when it is full.
pub struct Items {
    entries: Mutex<Entries>,
    max_bytes: usize,
}

#[derive(Default)]
struct Entries {
    /// By the address of the object, the revision and the projection. An item holds its object, so no other gets that address.
    items: HashMap<(usize, Revision, u64), Arc<Item>>,
    bytes: usize,
}

impl Items {
    pub fn new(max_bytes: usize) -> Self {
        Items {
            entries: Mutex::default(),
            max_bytes,
        }
    }

    pub fn get(&self, key: &Key, object: &Arc<Object>, revision: Revision, projection: &Projection) -> Arc<Item> {
        let place = (Arc::as_ptr(object).addr(), revision, projection.id);
        let mut entries = self.entries.lock();
        if let Some(item) = entries.items.get(&place) {
            return item.clone();
        }
        if entries.bytes > self.max_bytes {
            *entries = Entries::default();
        }
        let item = Item::new(key.clone(), object.clone(), revision, projection);
        entries.bytes += item.bytes;
        entries.items.insert(place, item.clone());
        item
    }

    pub fn clear(&self) {
        // They are freed without the lock.
        let _entries = std::mem::take(&mut *self.entries.lock());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_shared_within_a_limit() {
        let (items, key) = (Items::new(1000), Key::new("secrets", "default", "a"));
        let large = Arc::new(Object::default().with_field("data", &"x".repeat(1000)));
        let json = |revision| {
            items
                .get(&key, &large, revision, &Projection::default())
                .message(false)
                .json
        };
        let first = json(7);
        assert_eq!(json(7).as_ptr(), first.as_ptr());
        assert_eq!(Object::from_json(&json(8)).unwrap().metadata.resource_version, 8);
        assert_eq!(Arc::strong_count(&large), 2);
    }
}
