//! The state at one revision, as used by reads, lists, watches and plugins. Taking a snapshot copies nothing.
//!
//! Keeps the invariant S5 of `docs/internals/state.md`.
mod indexed;

use crate::{claims::Claim, index::Index, involved_objects, static_blobs};
use bytes::Bytes;
use data_encoding::HEXLOWER;
use imbl::{OrdMap, Vector};
use sampan_api::{
    ApiError, Key, Object, Reason, Revision, Selection, definition, plugin, quantity::Resources, views::PluginSpec,
};
use sha2::{Digest, Sha256};
use std::{cmp::Ordering, collections::BTreeSet, ops::Bound, sync::Arc};

/// The type of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    Added,
    Modified,
    Deleted,
}

/// One change of one object.
#[derive(Clone, Debug)]
pub struct Event {
    pub kind: EventKind,
    /// The revision of the state after the plan, which all its events share.
    pub revision: Revision,
    pub key: Key,
    /// The object after the change; for a deletion its last state, with the revision of the deletion.
    pub object: Arc<Object>,
    pub previous: Option<Arc<Object>>,
    pub cause: Cause,
}

impl Event {
    /// Returns the revision that the change has given its object. The last event of a plan has that of the state.
    pub fn object_revision(&self) -> Revision {
        self.object.metadata.resource_version
    }
}

/// The time and the author of a change. No replicated decision reads them, and checkpoints do not keep them.
#[derive(Clone, Debug, Default)]
pub struct Cause {
    /// Milliseconds of Unix time; 0 if it is not known.
    pub time_ms: u64,
    pub origin: Option<Arc<sampan_api::rpc::Origin>>,
}

/// The state at one revision.
///
/// `index` is derived from `objects`; `put` updates both, and `bytes`. `events` has the changes after `compacted`, and their
/// size is `recorded_bytes - dropped_bytes`.
#[derive(Clone, Default)]
pub struct Snapshot {
    pub(crate) revision: Revision,
    pub(crate) compacted: Revision,
    pub(crate) objects: OrdMap<Key, Arc<Object>>,
    pub(crate) events: Vector<Arc<Event>>,
    /// Sizes of all events that were recorded, and of those that were dropped.
    pub(crate) recorded_bytes: u64,
    pub(crate) dropped_bytes: u64,
    pub(crate) blobs: OrdMap<String, Bytes>,
    pub(crate) index: Index,
    /// Approximate size of objects and blobs.
    bytes: u64,
}

impl Snapshot {
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the revision up to which events were dropped.
    pub fn compacted(&self) -> Revision {
        self.compacted
    }

    /// Returns the approximate size of the objects and blobs in bytes, in memory and on disk.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Stores an object, or removes it.
    pub(crate) fn put(&mut self, key: &Key, object: Option<Arc<Object>>) {
        let mut key = key.clone();
        self.index.share(&mut key);
        let key = &key;
        let weight = |object: &Arc<Object>| (object.footprint() + key.name.len()) as u64;
        let added = object.as_ref().map_or(0, weight);
        let before = match object.clone() {
            Some(object) => self.objects.insert(key.clone(), object),
            None => self.objects.remove(key),
        };
        if object.is_none() && key.resource == definition::RESOURCE {
            self.index.definition_removed_at = self.revision;
            self.index.changed_at.remove(&*key.name);
        }
        self.index.changed_at.insert(key.resource.clone(), self.revision);
        let level = self.index.level;
        self.index.change(key, before.as_deref(), object.as_deref());
        if self.index.level != level {
            // The level decides how the requests of pods are added up.
            let first = Bound::Included(Key::new("pods", "", ""));
            let pods = self.objects.range((first, Bound::Unbounded));
            let pods = pods.take_while(|(key, _)| &*key.resource == "pods");
            self.index.recount(pods.map(|(_, pod)| &**pod));
        }
        self.bytes = self.bytes + added - before.as_ref().map_or(0, weight);
    }

    /// Returns an object that is about to be stored under a new key, sharing memory with the object before that key.
    pub(crate) fn share_new(&self, key: &Key, mut object: Object) -> Arc<Object> {
        if let Some((_, neighbour)) = self.objects.get_prev(key) {
            object.share_with_neighbour(neighbour);
        }
        Arc::new(object)
    }

    pub(crate) fn keep_blob(&mut self, blob: Bytes) {
        let added = blob.len() as u64;
        let digest = digest_of(&blob);
        let blob = static_blobs::find(&digest).unwrap_or(blob);
        if self.blobs.insert(digest, blob).is_none() {
            self.bytes += added;
        }
    }

    pub(crate) fn forget_blob(&mut self, digest: &str) {
        self.bytes -= self.blobs.remove(digest).map_or(0, |blob| blob.len() as u64);
    }

    /// Returns the number of objects.
    pub fn len(&self) -> usize {
        self.objects.len()
    }

    pub fn is_empty(&self) -> bool {
        self.objects.is_empty()
    }

    pub fn get(&self, key: &Key) -> Option<Arc<Object>> {
        self.objects.get(key).cloned()
    }

    /// Returns an object that must exist.
    ///
    /// # Errors
    /// `NotFound`.
    pub fn require(&self, key: &Key) -> Result<Arc<Object>, ApiError> {
        self.get(key).ok_or_else(|| ApiError::not_found(key))
    }

    /// Returns the selected objects, sorted by key.
    pub fn list<'a>(&'a self, selection: &'a Selection) -> impl Iterator<Item = (Key, Arc<Object>)> + 'a {
        self.list_after(selection, None)
    }

    /// Returns the selected objects after a key, sorted by key.
    pub fn list_after<'a>(
        &'a self,
        selection: &'a Selection,
        after: Option<&Key>,
    ) -> impl Iterator<Item = (Key, Arc<Object>)> + 'a {
        let every = selection.resource == "*";
        let first = Key::new(if every { "" } else { &selection.resource }, &selection.namespace, "");
        let start = match after {
            Some(key) => Bound::Excluded(key.clone()),
            None => Bound::Included(first),
        };
        let objects = self.objects.range((start, Bound::Unbounded));
        let within = move |key: &Key| {
            every
                || (*key.resource == *selection.resource
                    && (selection.namespace.is_empty() || *key.namespace == *selection.namespace))
        };

        let indexed = self.indexed_keys(selection).map(|mut keys| {
            keys.retain(|key| after.is_none_or(|after| key > after));
            keys
        });
        let scanned = indexed
            .is_none()
            .then(|| objects.take_while(move |(key, _)| within(key)));
        let indexed = indexed
            .into_iter()
            .flatten()
            .filter_map(|key| self.objects.get_key_value(&key));

        indexed
            .chain(scanned.into_iter().flatten())
            .filter(|(key, object)| selection.matches(key, object))
            .map(|(key, object)| (key.clone(), object.clone()))
    }

    /// Returns the keys that may be selected, for the selections of which each node or each object has its own.
    fn indexed_keys(&self, selection: &Selection) -> Option<Vec<Key>> {
        let Selection {
            resource,
            namespace,
            fields,
            ..
        } = selection;
        let is_name_unique = resource == "nodes" || (resource != "*" && !namespace.is_empty());
        match (fields.name(), fields.demanded("spec.nodeName")) {
            (Some(name), _) if is_name_unique => Some(vec![Key::new(resource, namespace, name)]),
            (_, Some(node)) if resource == "pods" && !node.is_empty() => Some(self.pods_on(node).cloned().collect()),
            _ if resource == involved_objects::EVENTS => {
                let name = fields
                    .demanded(involved_objects::NAME_FIELD)
                    .filter(|name| !name.is_empty())?;
                Some(self.index.involved_objects.keys(namespace, name))
            }
            _ => None,
        }
    }

    /// Returns the sorted keys of the pods that are bound to a node, also finished ones.
    pub fn pods_on(&self, node: &str) -> impl Iterator<Item = &Key> {
        self.index.pods.keys(node.to_owned())
    }

    pub fn count(&self, selection: &Selection) -> usize {
        self.list(selection).count()
    }

    /// Returns the objects that have this uid in their owner references, sorted by key.
    pub fn owned_by(&self, uid: &str) -> Vec<(Key, Arc<Object>)> {
        let keys = self.index.dependents(uid);
        keys.filter_map(|key| self.get(key).map(|object| (key.clone(), object)))
            .collect()
    }

    /// Returns the sum of the requests of the pods that are bound to a node and have not finished.
    pub fn usage(&self, node: &str) -> Resources {
        self.index.usage(node).usual
    }

    /// Returns the Service that holds a cluster IP or a node port.
    pub fn holder(&self, claim: &Claim) -> Option<&Key> {
        self.index.claims.holder(claim)
    }

    /// Returns a marker that two states share (`Arc::ptr_eq`) only if their webhooks, admission policies and bindings are the same.
    pub fn admission_marker(&self) -> &Arc<()> {
        &self.index.admission
    }

    /// Returns a revision after which no object of a resource has changed, or 0 if there is none. Replicas differ in it: a
    /// checkpoint counts as a change.
    pub fn changed_at(&self, resource: &str) -> Revision {
        self.index.changed_at.get(resource).copied().unwrap_or_default()
    }

    /// Returns a blob by its digest (`sha256:…`).
    pub fn blob(&self, digest: &str) -> Option<Bytes> {
        self.blobs.get(digest).cloned()
    }

    /// Returns the digests of all blobs.
    pub fn blobs(&self) -> impl Iterator<Item = &String> {
        self.blobs.keys()
    }

    /// Returns the digests that Plugin objects name, also those of a world that this build does not know.
    pub fn plugin_digests(&self) -> BTreeSet<String> {
        let digest = |object: &Object| Some(object.field_value("spec")[PluginSpec::DIGEST].as_str()?.to_owned());
        let plugins = Selection::of(plugin::RESOURCE);
        self.list(&plugins).filter_map(|(_, object)| digest(&object)).collect()
    }

    /// Returns the change of an object by the plan that ends at a revision, if it is kept.
    pub fn event(&self, revision: Revision, key: &Key) -> Option<&Event> {
        // The events of one revision are sorted by key.
        let found = self
            .events
            .binary_search_by(|event| (event.revision, &event.key).cmp(&(revision, key)));
        Some(&self.events[found.ok()?])
    }

    /// Returns all events after a revision, in order. The revision may be that of an object in the middle of a plan.
    ///
    /// # Errors
    /// `Expired` if some of them were dropped.
    pub fn since(&self, revision: Revision) -> Result<Vec<Arc<Event>>, ApiError> {
        if revision < self.compacted {
            let message = format!(
                "revision {revision} is compacted: events are kept after {}; list again and watch from there",
                self.compacted
            );
            return Err(ApiError::new(Reason::Expired, message));
        }
        // No event compares as equal, so the search ends between the earlier events and the later ones.
        let side = |event: &Arc<Event>| event.object_revision().cmp(&revision).then(Ordering::Less);
        let (Ok(first) | Err(first)) = self.events.binary_search_by(side);
        Ok(self.events.focus().narrow(first..).into_iter().cloned().collect())
    }
}

/// Returns the digest that identifies a blob: `sha256:` and 64 hexadecimal digits.
pub fn digest_of(bytes: &[u8]) -> String {
    format!("sha256:{}", HEXLOWER.encode(&Sha256::digest(bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::rpc;
    use serde_json::json;

    fn event(kind: &str, name: &str) -> Option<Arc<Object>> {
        let about = json!({"kind": kind, "name": name});
        Some(Arc::new(Object::default().with_field("involvedObject", &about)))
    }

    /// Returns the names of the selected Events, and the number of objects that the list has visited.
    fn list(state: &Snapshot, namespace: &str, fields: &str) -> (String, usize) {
        let selection = rpc::Selection::within("events", namespace).with_fields(fields.to_owned());
        let selection = Selection::try_from(&selection).unwrap();
        let names = Vec::from_iter(state.list(&selection).map(|(key, _)| key.name.to_string()));
        let visited = state.indexed_keys(&selection).map_or(state.len(), |keys| keys.len());
        (names.join(" "), visited)
    }

    #[test]
    fn a_list_of_the_events_of_one_object_visits_only_those_of_its_name() {
        let key = |namespace, name: &str| Key::new("events", namespace, name);
        let mut state = Snapshot::default();
        for number in 0..100 {
            state.put(&key("a", &format!("e{number}")), event("Pod", &format!("p{number}")));
        }
        state.put(&key("a", "service"), event("Service", "p7"));
        state.put(&key("b", "b7"), event("Pod", "p7"));

        let about = "involvedObject.kind=Pod,involvedObject.name=p7";
        assert_eq!(list(&state, "a", about), ("e7".to_owned(), 2));
        assert_eq!(list(&state, "", about), ("e7 b7".to_owned(), 3));
        assert_eq!(list(&state, "b", "involvedObject.name!=p1").0, "b7");

        state.put(&key("a", "e8"), event("Pod", "p7"));
        state.put(&key("a", "e7"), None);
        state.put(&key("a", "nameless"), Some(Arc::default()));
        assert_eq!(list(&state, "a", about), ("e8".to_owned(), 2));
        assert_eq!(list(&state, "a", "involvedObject.name=p8"), (String::new(), 0));
        assert_eq!(list(&state, "a", "involvedObject.name=").0, "nameless");
    }
}
