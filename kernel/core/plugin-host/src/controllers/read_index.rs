//! Remembers what the last reconciliation of each key has read, and finds the keys whose reads a change concerns.
//!
//! Each read is filed under one *anchor*: the hash of something that every object in its answer has, such as a name, an owner or
//! a label. A changed object has few anchors, so a change costs the reads under these, and not all reads.
//!
//! Keeps the invariant P14 of `docs/internals/plugins.md`.
use super::{
    snapshot_index::{meets, node_of},
    snapshot_reader::is_on,
};
use sampan_api::{Key, Object, definition, kinds};
use sampan_sandbox::controller::{LabelRequirement, Query};
use sampan_state::{Event, EventKind};
use std::{
    collections::{BTreeSet, HashMap},
    hash::{BuildHasher, RandomState},
};

/// Stands for all resources in a query.
const EVERY: &str = "*";

/// The number of resources beyond which the loop follows all of them.
const MAX_RESOURCES: usize = 64;

#[derive(Debug, PartialEq)]
pub enum Read {
    Get(Key),
    List(Box<Query>),
    /// Unlike a list, a count is the same after a change of an object that it includes.
    Count(Box<Query>),
}

#[derive(Clone, Copy, Hash)]
enum Anchor<'a> {
    Name(&'a str),
    Owner(&'a str),
    Node(&'a str),
    Label(&'a str, &'a str),
    Any,
}

impl Read {
    /// The size limit of the reads of one controller.
    pub const MAX_BYTES: usize = 32 << 20;

    /// Returns about how much memory the read takes in an index.
    pub fn bytes(&self) -> usize {
        const ENTRIES: usize = size_of::<(u64, Read)>() + 2 * size_of::<(u64, Key)>();
        let text = |text: &String| size_of::<String>() + text.len();
        let requirement = |requirement: &LabelRequirement| match requirement {
            LabelRequirement::In((name, values)) | LabelRequirement::NotIn((name, values)) => {
                text(name) + values.iter().map(text).sum::<usize>()
            }
            LabelRequirement::Exists(name) | LabelRequirement::DoesNotExist(name) => text(name),
        };
        match self {
            Read::Get(key) => ENTRIES + 32 + key.resource.len() + key.namespace.len() + key.name.len(),
            Read::List(query) | Read::Count(query) => {
                let filters = [&query.namespace, &query.owner, &query.on_node].into_iter().flatten();
                let labels = query.labels.iter().flat_map(|(name, value)| [name, value]);
                let texts: usize = filters.chain(labels).chain([&query.resource]).map(text).sum();
                ENTRIES + size_of::<Query>() + texts + query.requirements.iter().map(requirement).sum::<usize>()
            }
        }
    }

    pub fn resource(&self) -> &str {
        self.place().0
    }

    /// Returns false for samples of metrics and other documents, which have no changes.
    pub fn is_stored(&self) -> bool {
        let resource = self.resource();
        resource == EVERY || kinds::of_resource(resource).is_some() || definition::is_custom_resource(resource)
    }

    /// Returns the resource, the namespace or else an empty text, and the anchor within these.
    fn place(&self) -> (&str, &str, Anchor<'_>) {
        let query = match self {
            Read::Get(key) => return (&key.resource, &key.namespace, Anchor::Name(&key.name)),
            Read::List(query) | Read::Count(query) => query,
        };
        // The name of a field begins with a dot.
        let label = query.labels.iter().find(|(name, _)| !name.starts_with('.'));
        let anchor = (query.owner.as_deref().map(Anchor::Owner))
            .or(query.on_node.as_deref().map(Anchor::Node))
            .or(label.map(|(name, value)| Anchor::Label(name, value)));
        let namespace = query.namespace.as_deref().unwrap_or_default();
        (&query.resource, namespace, anchor.unwrap_or(Anchor::Any))
    }

    /// Returns whether a change in the read's resource and namespace may have changed its answer.
    fn is_changed_by(&self, event: &Event) -> bool {
        let is_in = |query: &Query, object: Option<&Object>| {
            object.is_some_and(|object| {
                let owners = &object.metadata.owner_references;
                query
                    .owner
                    .as_ref()
                    .is_none_or(|uid| owners.iter().any(|owner| owner.uid == *uid))
                    && query.on_node.as_ref().is_none_or(|node| is_on(object, node))
                    && meets(object, query)
            })
        };
        let (before, after) = match event.kind {
            EventKind::Deleted => (Some(event.previous.as_deref().unwrap_or(&event.object)), None),
            _ => (event.previous.as_deref(), Some(&*event.object)),
        };
        match self {
            Read::Get(key) => *key == event.key,
            Read::List(query) => is_in(query, before) || is_in(query, after),
            Read::Count(query) => is_in(query, before) != is_in(query, after),
        }
    }
}

/// The reads of a controller's keys. `readers` has each anchor that `reads` has for a key, and `bytes` is the size of all.
#[derive(Debug, Default)]
pub struct ReadIndex {
    /// The reads of each key, sorted by their anchors.
    reads: HashMap<Key, Vec<(u64, Read)>>,
    readers: BTreeSet<(u64, Key)>,
    bytes: usize,
    /// The resources that were ever read. They are never removed, since each change of them makes the loop resync.
    resources: BTreeSet<String>,
    /// True if a read has ever asked for the pods of a node. Finding a pod's node takes parsing.
    has_nodes: bool,
    hasher: RandomState,
}

impl ReadIndex {
    pub fn resources(&self) -> impl Iterator<Item = &str> {
        self.resources.iter().map(String::as_str)
    }

    /// Replaces the reads of a key. Returns false, and keeps none of them, if they do not fit.
    pub fn set(&mut self, key: &Key, mut reads: Vec<Read>) -> bool {
        self.remove(key);
        reads.retain(Read::is_stored);
        let mut reads: Vec<_> = reads
            .into_iter()
            .map(|read| (self.hasher.hash_one(read.place()), read))
            .collect();
        reads.sort_by_key(|(anchor, _)| *anchor);
        reads.dedup();
        reads.shrink_to_fit();
        let bytes = size_of_reads(key, &reads);
        if reads.is_empty() || self.bytes + bytes > Read::MAX_BYTES {
            return reads.is_empty();
        }
        for (anchor, read) in &reads {
            let (resource, _, within) = read.place();
            self.has_nodes |= matches!(within, Anchor::Node(_));
            if !self.resources.contains(resource) {
                let is_full = self.resources.len() >= MAX_RESOURCES;
                self.resources.insert(if is_full { EVERY } else { resource }.to_owned());
            }
            self.readers.insert((*anchor, key.clone()));
        }
        self.bytes += bytes;
        self.reads.insert(key.clone(), reads);
        true
    }

    /// Forgets all reads, and keeps their resources.
    pub fn clear(&mut self) {
        (self.reads, self.readers, self.bytes) = Default::default();
    }

    pub fn remove(&mut self, key: &Key) {
        let Some(reads) = self.reads.remove(key) else { return };
        self.bytes -= size_of_reads(key, &reads);
        for (anchor, _) in reads {
            self.readers.remove(&(anchor, key.clone()));
        }
    }

    /// Returns the keys whose reads a change concerns. A key may come several times.
    pub fn keys(&self, event: &Event) -> Vec<Key> {
        if self.reads.is_empty() {
            return Vec::new();
        }
        let mut keys = Vec::new();
        for anchor in self.anchors(event) {
            let readers = self.readers.range((anchor, Key::new("", "", ""))..);
            for (_, key) in readers.take_while(|(other, _)| *other == anchor) {
                let reads = self.reads.get(key).map_or(&[][..], Vec::as_slice);
                let from = reads.iter().skip(reads.partition_point(|(other, _)| *other < anchor));
                let mut filed = from.take_while(|(other, _)| *other == anchor);
                if filed.any(|(_, read)| read.is_changed_by(event)) {
                    keys.push(key.clone());
                }
            }
        }
        keys
    }

    /// Returns the anchors that an object has after a change, or had before it.
    fn anchors(&self, event: &Event) -> BTreeSet<u64> {
        let key = &event.key;
        let mut anchors = BTreeSet::new();
        let resources = [&*key.resource, EVERY].into_iter();
        let resources = resources.filter(|resource| *resource != EVERY || self.resources.contains(EVERY));
        let scopes: Vec<_> = resources
            .flat_map(|resource| [(resource, &*key.namespace), (resource, "")])
            .collect();
        for object in event.previous.iter().chain([&event.object]) {
            let meta = &object.metadata;
            let node = self.has_nodes.then(|| node_of(object)).flatten();
            let owners = meta.owner_references.iter().map(|owner| Anchor::Owner(&owner.uid));
            let labels = meta.labels.iter().map(|(name, value)| Anchor::Label(name, value));
            let others = [Anchor::Name(&key.name), Anchor::Any]
                .into_iter()
                .chain(node.as_deref().map(Anchor::Node));
            for anchor in owners.chain(labels).chain(others) {
                anchors.extend(
                    scopes
                        .iter()
                        .map(|(resource, namespace)| self.hasher.hash_one((*resource, *namespace, anchor))),
                );
            }
        }
        anchors
    }
}

fn size_of_reads(key: &Key, reads: &[(u64, Read)]) -> usize {
    let own = 2 * size_of::<(Key, Vec<Read>)>();
    own + reads
        .iter()
        .map(|(_, read)| read.bytes() + key.resource.len())
        .sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::snapshot_reader::RevisionReader;
    use sampan_api::{Operation, Plan, Write, plan::Deletion};
    use sampan_sandbox::controller::SnapshotReader;
    use sampan_state::{Command, Store};
    use serde_json::json;
    use std::sync::Arc;
    use test_support::seeded::Random;

    const NAMES: [&str; 3] = ["a", "b", "c"];

    fn commit(store: &mut Store, write: Write) -> Vec<Arc<Event>> {
        let command = Command {
            plans: vec![Plan::from(write)],
            ..Command::default()
        };
        store.apply(store.applied() + 1, command).events
    }

    fn random_key(random: &mut Random) -> Key {
        Key::new(
            random.pick(&["pods", "configmaps"]),
            random.pick(&NAMES[..2]),
            random.pick(&NAMES),
        )
    }

    fn random_read(random: &mut Random) -> Read {
        let mut sometimes = || random.chance(1, 3).then(|| random.pick(&NAMES[..2]).to_owned());
        let query = Box::new(Query {
            resource: String::new(),
            namespace: sometimes(),
            owner: sometimes(),
            on_node: sometimes(),
            labels: [("app", sometimes()), (".spec.hostname", sometimes())]
                .into_iter()
                .filter_map(|(name, value)| Some((name.to_owned(), value?)))
                .collect(),
            requirements: Vec::from_iter(
                sometimes().map(|value| LabelRequirement::NotIn(("app".to_owned(), vec![value]))),
            ),
        });
        let query = Box::new(Query {
            resource: random.pick(&["pods", "pods", "configmaps", EVERY]).to_owned(),
            ..*query
        });
        match random.below(3) {
            0 => Read::Get(random_key(random)),
            1 => Read::List(query),
            _ => Read::Count(query),
        }
    }

    fn random_write(random: &mut Random, store: &Store) -> Write {
        let key = random_key(random);
        let owner = json!({"apiVersion": "v1", "kind": "Node", "name": "n", "uid": random.pick(&NAMES)});
        let metadata = json!({"name": &*key.name, "labels": {"app": random.pick(&NAMES)}, "ownerReferences": [owner]});
        let spec = json!({"nodeName": random.pick(&NAMES), "hostname": random.pick(&NAMES)});
        let kind = kinds::of_resource(&key.resource).unwrap().kind;
        let object = json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec});
        let operation = match store.snapshot().get(&key) {
            None => Operation::Create(Object::from_value(&object).unwrap()),
            Some(_) if random.chance(1, 3) => Operation::Delete(Deletion {
                final_: true,
                ..Deletion::default()
            }),
            Some(_) => Operation::Merge(json!({ "metadata": metadata })),
        };
        Write::new(key, operation)
    }

    fn answer(read: &Read, store: &Store) -> Vec<u64> {
        let reader = RevisionReader::new(store.snapshot(), Arc::default(), Box::new(|_, _| None));
        match read {
            Read::Get(key) => Vec::from_iter(reader.get(key).map(|object| object.metadata.resource_version)),
            Read::List(query) => reader
                .list(query)
                .iter()
                .map(|(_, object)| object.metadata.resource_version)
                .collect(),
            Read::Count(query) => vec![reader.count(query).into()],
        }
    }

    #[test]
    fn a_key_is_woken_exactly_if_the_answer_to_its_read_changes() {
        let (mut store, mut index) = (Store::new("test"), ReadIndex::default());
        for name in NAMES {
            let namespace = Object::new(kinds::of_resource("namespaces").unwrap(), "", name);
            commit(
                &mut store,
                Write::new(namespace.key().unwrap(), Operation::Create(namespace)),
            );
        }
        let key = |number: u64| Key::new("nodes", "", &format!("{number:03}"));
        let read = |number: u64| random_read(&mut Random::new(number));
        (0..200).for_each(|number| assert!(index.set(&key(number), vec![read(number)])));
        let (mut random, mut woken) = (Random::new(1), 0);
        let answers = |store: &Store| Vec::from_iter((0..200).map(|number| answer(&read(number), store)));
        let mut before = answers(&store);
        for _ in 0..150 {
            let write = random_write(&mut random, &store);
            let events = commit(&mut store, write);
            let (found, after) = (
                BTreeSet::from_iter(events.iter().flat_map(|event| index.keys(event))),
                answers(&store),
            );
            let changed = (0..200)
                .zip(before.iter().zip(&after))
                .filter(|(_, (before, after))| before != after);
            assert_eq!(found, changed.map(|(number, _)| key(number)).collect(), "{events:?}");
            (before, woken) = (after, woken + found.len());
        }
        assert!(woken > 500, "{woken}");
        (0..200).for_each(|number| index.remove(&key(number)));
        assert!(index.bytes == 0 && index.readers.is_empty());
    }

    #[test]
    fn reads_beyond_the_limit_are_refused_until_there_is_room() {
        let mut index = ReadIndex::default();
        let key = |name: &str| Key::new("nodes", "", name);
        let large = || vec![Read::Get(Key::new("pods", "a", &"x".repeat(Read::MAX_BYTES / 2)))];
        assert!(index.set(&key("a"), large()) && index.set(&key("a"), large()));
        assert!(!index.set(&key("b"), large()) && index.bytes <= Read::MAX_BYTES);
        assert!(index.set(&key("a"), Vec::new()) && index.set(&key("b"), large()));
    }
}
