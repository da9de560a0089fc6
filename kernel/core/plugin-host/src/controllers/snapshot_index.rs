//! Indexes of objects by label or field, and of pods by node, for the lists of a controller. Without one, each list reads all
//! objects of its resource.
//!
//! An index is built when a controller first lists by its label, and follows the changes from there. So labels by which
//! nobody lists cost nothing when objects are written.
use parking_lot::Mutex;
use sampan_api::{Key, Object, Revision, Selection, selector::values_at};
use sampan_sandbox::controller::{LabelRequirement, Query};
use sampan_state::{EventKind, Snapshot};
use serde::Deserialize;
use std::{
    collections::{BTreeSet, HashMap},
    slice,
};

/// Maximum number of indexes of a controller, which chooses the labels.
const MAX_INDEXES: usize = 32;

/// The indexes of one controller.
#[derive(Debug, Default)]
pub struct SnapshotIndexes(Mutex<HashMap<IndexName, Index>>);

/// The resource of an index, and what its objects are found by.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct IndexName {
    resource: String,
    attribute: Attribute,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Attribute {
    /// A label, or a field if the name starts with a dot.
    Label(String),
    /// The node that a pod is bound to.
    Node,
}

/// The keys of the objects with an attribute, by its value.
#[derive(Debug, Default)]
struct Index {
    /// The revision that the index shows; `None` before it is built.
    revision: Option<Revision>,
    keys: HashMap<String, BTreeSet<Key>>,
}

/// Returns the attributes that a query asks for and that can have an index, with the values that it admits: `None` for
/// any value.
fn wanted(query: &Query) -> Vec<(Attribute, Option<&[String]>)> {
    let node = query.on_node.iter();
    let node = node.map(|node| (Attribute::Node, Some(slice::from_ref(node))));
    let labels = query.labels.iter();
    let labels = labels.map(|(label, value)| (Attribute::Label(label.clone()), Some(slice::from_ref(value))));
    let requirements = query.requirements.iter().filter_map(|requirement| match requirement {
        LabelRequirement::In((label, values)) => Some((Attribute::Label(label.clone()), Some(values.as_slice()))),
        LabelRequirement::Exists(label) => Some((Attribute::Label(label.clone()), None)),
        LabelRequirement::NotIn(_) | LabelRequirement::DoesNotExist(_) => None,
    });
    node.chain(labels).chain(requirements).collect()
}

impl SnapshotIndexes {
    /// Returns the number of objects that a query selects, if it has one label and no other condition.
    pub fn count(&self, query: &Query, state: &Snapshot) -> Option<usize> {
        let [(label, value)] = query.labels.as_slice() else {
            return None;
        };
        let has_others = [&query.namespace, &query.owner, &query.on_node]
            .iter()
            .any(|one| one.is_some());
        if has_others || !query.requirements.is_empty() {
            return None;
        }
        let resource = query.resource.clone();
        let attribute = Attribute::Label(label.clone());
        let name = IndexName { resource, attribute };
        let mut indexes = self.0.lock();
        let index = Self::current(&mut indexes, &name, state)?;
        Some(index.keys.get(value).map_or(0, BTreeSet::len))
    }

    /// Returns an index at the revision of a snapshot. A label beyond the limit has none.
    fn current<'a>(all: &'a mut HashMap<IndexName, Index>, name: &IndexName, state: &Snapshot) -> Option<&'a Index> {
        if name.resource == "*" || (all.len() >= MAX_INDEXES && !all.contains_key(name)) {
            return None;
        }
        let index = all.entry(name.clone()).or_default();
        index.follow(name, state)?;
        Some(&*index)
    }

    /// Returns the keys of the objects that meet one of the query's conditions on labels, or of the pods on its node,
    /// whichever are fewest, in the query's namespace. `None` if no index helps.
    pub fn keys(&self, query: &Query, state: &Snapshot) -> Option<Vec<Key>> {
        let mut indexes = self.0.lock();
        let mut names = Vec::new();
        for (attribute, values) in wanted(query) {
            let resource = query.resource.clone();
            let name = IndexName { resource, attribute };
            if Self::current(&mut indexes, &name, state).is_some() {
                names.push((name, values));
            }
        }
        let found = names.iter();
        let found = found.filter_map(|(name, values)| Some(indexes.get(name)?.with_values(name, *values)));
        let rarest = found.min_by_key(|sets| sets.iter().map(|keys| keys.len()).sum::<usize>())?;
        let namespace = query.namespace.as_deref().unwrap_or_default();
        let first = Key::new(&query.resource, namespace, "");
        let is_within = |key: &&Key| namespace.is_empty() || *key.namespace == *namespace;
        let within = rarest
            .iter()
            .flat_map(|keys| keys.range(first.clone()..).take_while(is_within));
        let mut keys: Vec<Key> = within.cloned().collect();
        if rarest.len() > 1 {
            // Each value has its own keys, and a query may name a value twice.
            keys.sort();
            keys.dedup();
        }
        Some(keys)
    }

    /// Drops the indexes whose changes are no longer kept: they would be built again anyway, and may hold many deleted objects.
    pub fn trim(&self, state: &Snapshot) {
        let is_recent = |index: &Index| index.revision.is_some_and(|known| known >= state.compacted());
        self.0.lock().retain(|_, index| is_recent(index));
    }
}

impl Index {
    /// Returns the keys of the objects with one of these values, or with any value.
    fn with_values(&self, name: &IndexName, values: Option<&[String]>) -> Vec<&BTreeSet<Key>> {
        match values {
            Some(values) => values.iter().filter_map(|value| self.keys.get(value)).collect(),
            None => {
                let is_field = matches!(&name.attribute, Attribute::Label(label) if label.starts_with('.'));
                let present = self.keys.iter().filter(|(value, _)| !(is_field && value.is_empty()));
                present.map(|(_, keys)| keys).collect()
            }
        }
    }

    /// Brings the index to the revision of a snapshot. `None` if it shows a later one.
    fn follow(&mut self, name: &IndexName, state: &Snapshot) -> Option<()> {
        match self.revision {
            Some(known) if known == state.revision() => return Some(()),
            Some(known) if known > state.revision() => return None,
            _ => {}
        }
        let attribute = &name.attribute;
        // Old changes are dropped after a while.
        match self.revision.and_then(|known| state.since(known).ok()) {
            Some(events) => {
                for event in events.iter().filter(|event| *event.key.resource == *name.resource) {
                    let before = event.previous.as_deref().map(|object| values(object, attribute));
                    let after = (event.kind != EventKind::Deleted).then(|| values(&event.object, attribute));
                    self.change(&event.key, before.unwrap_or_default(), after.unwrap_or_default());
                }
            }
            None => {
                self.keys.clear();
                for (key, object) in state.list(&Selection::of(&name.resource)) {
                    self.change(&key, Vec::new(), values(&object, attribute));
                }
            }
        }
        self.revision = Some(state.revision());
        Some(())
    }

    fn change(&mut self, key: &Key, before: Vec<String>, after: Vec<String>) {
        if before == after {
            return;
        }
        for before in before {
            let empty = self.keys.get_mut(&before).is_some_and(|keys| {
                keys.remove(key);
                keys.is_empty()
            });
            if empty {
                self.keys.remove(&before);
            }
        }
        for after in after {
            self.keys.entry(after).or_default().insert(key.clone());
        }
    }
}

fn values(object: &Object, attribute: &Attribute) -> Vec<String> {
    match attribute {
        Attribute::Label(label) => match label.strip_prefix('.') {
            Some(path) => values_at(object, path),
            None => Vec::from_iter(object.metadata.labels.get(label).cloned()),
        },
        Attribute::Node => Vec::from_iter(node_of(object)),
    }
}

/// Returns whether an object meets the conditions of a query on labels and fields.
pub fn meets(object: &Object, query: &Query) -> bool {
    let labels = &object.metadata.labels;
    let has = |(label, value): &(String, String)| match label.strip_prefix('.') {
        Some(path) => values_at(object, path).contains(value),
        None => labels.get(label) == Some(value),
    };
    let is_met = |requirement: &LabelRequirement| match requirement {
        LabelRequirement::Exists(label) if label.starts_with('.') => values_at(object, &label[1..]) != [""],
        other => other.is_met_by(labels),
    };
    query.labels.iter().all(has) && query.requirements.iter().all(is_met)
}

/// Returns the node that a pod is bound to; `None` for other objects. Nothing else of the spec is read.
pub fn node_of(object: &Object) -> Option<String> {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "camelCase")]
    struct Spec {
        node_name: Option<String>,
    }
    let spec = object.fields.get("spec").filter(|_| object.kind == "Pod")?;
    let spec: Spec = serde_json::from_str(spec.get()).unwrap_or_default();
    spec.node_name
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{Operation, Plan, Write, kinds, plan::Deletion};
    use sampan_state::{Command, Store};
    use serde_json::json;

    fn commit(store: &mut Store, write: Write) {
        let plans = vec![Plan::from(write)];
        let command = Command {
            plans,
            ..Command::default()
        };
        let applied = store.apply(store.applied() + 1, command);
        applied.results[0].as_ref().unwrap();
    }

    fn config(namespace: &str, name: &str, labels: &[(&str, &str)]) -> Write {
        let mut object = Object::new(kinds::of_resource("configmaps").unwrap(), namespace, name);
        let labels = labels
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        object.metadata.labels = labels.collect();
        Write::new(Key::new("configmaps", namespace, name), Operation::Create(object))
    }

    #[test]
    fn an_index_follows_the_changes_and_is_rebuilt_when_they_are_gone() {
        let mut store = Store::new("test");
        for namespace in ["a", "b"] {
            let object = Object::new(kinds::of_resource("namespaces").unwrap(), "", namespace);
            let key = Key::new("namespaces", "", namespace);
            commit(&mut store, Write::new(key, Operation::Create(object)));
        }
        let indexes = SnapshotIndexes::default();
        let find = |store: &Store, namespace: &str, labels: &[(&str, &str)]| {
            let labels = labels
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            let query = Query {
                resource: "configmaps".to_owned(),
                namespace: Some(namespace.to_owned()),
                labels: labels.collect(),
                ..Query::default()
            };
            let keys = indexes.keys(&query, &store.snapshot()).unwrap();
            keys.iter().map(Key::path).collect::<Vec<_>>()
        };
        commit(&mut store, config("a", "one", &[("app", "web")]));
        commit(&mut store, config("b", "two", &[("app", "web"), ("tier", "front")]));
        commit(&mut store, config("b", "other", &[("app", "job")]));
        assert_eq!(find(&store, "", &[("app", "web")]), ["a/one", "b/two"]);
        assert_eq!(find(&store, "b", &[("app", "web")]), ["b/two"]);
        assert_eq!(find(&store, "", &[("app", "web"), ("tier", "front")]), ["b/two"]);
        assert_eq!(find(&store, "", &[("app", "web"), ("tier", "back")]), [""; 0]);
        // A changed label, a deleted object and a new one.
        let key = |namespace: &str, name: &str| Key::new("configmaps", namespace, name);
        let patch = Operation::Merge(json!({"metadata": {"labels": {"app": "web"}}}));
        commit(&mut store, Write::new(key("b", "other"), patch));
        commit(
            &mut store,
            Write::new(key("a", "one"), Operation::Delete(Deletion::default())),
        );
        commit(&mut store, config("a", "new", &[("app", "web")]));
        let expected = ["a/new", "b/other", "b/two"];
        assert_eq!(find(&store, "", &[("app", "web")]), expected);
        // The events in between are dropped.
        commit(&mut store, config("a", "newer", &[("app", "web")]));
        let compact = Command {
            compact_to: store.snapshot().revision(),
            ..Command::default()
        };
        store.apply(store.applied() + 1, compact);
        let expected = ["a/new", "a/newer", "b/other", "b/two"];
        assert_eq!(find(&store, "", &[("app", "web")]), expected);
    }

    #[test]
    fn conditions_on_labels_use_the_same_indexes() {
        let mut store = Store::new("test");
        for namespace in ["a", "b"] {
            let object = Object::new(kinds::of_resource("namespaces").unwrap(), "", namespace);
            let key = Key::new("namespaces", "", namespace);
            commit(&mut store, Write::new(key, Operation::Create(object)));
        }
        commit(&mut store, config("a", "job", &[("app", "job")]));
        commit(&mut store, config("a", "web", &[("app", "web"), ("mirror", "")]));
        commit(&mut store, config("b", "api", &[("app", "api"), ("mirror", "yes")]));
        commit(&mut store, config("b", "plain", &[]));
        let (indexes, state) = (SnapshotIndexes::default(), store.snapshot());
        let find = |namespace: &str, requirements: &[LabelRequirement]| {
            let query = Query {
                resource: "configmaps".to_owned(),
                namespace: Some(namespace.to_owned()),
                requirements: requirements.to_vec(),
                ..Query::default()
            };
            let keys = indexes.keys(&query, &state)?;
            Some(keys.iter().map(Key::path).collect::<Vec<_>>())
        };
        let exists = |label: &str| LabelRequirement::Exists(label.to_owned());
        let one_of = |values: &[&str]| {
            let values = values.iter().map(|value| (*value).to_owned()).collect();
            LabelRequirement::In(("app".to_owned(), values))
        };
        let paths = |paths: &[&str]| Some(paths.iter().map(|path| (*path).to_owned()).collect::<Vec<_>>());
        assert_eq!(find("", &[exists("mirror")]), paths(&["a/web", "b/api"]));
        assert_eq!(find("b", &[exists("mirror")]), paths(&["b/api"]));
        assert_eq!(find("", &[exists("app"), exists("mirror")]), paths(&["a/web", "b/api"]));
        let found = find("", &[one_of(&["web", "job", "web", "none"])]);
        assert_eq!(found, paths(&["a/job", "a/web"]), "each once, in order");
        assert_eq!(find("", &[exists("mirror"), one_of(&["none"])]), paths(&[]));
        let absent = LabelRequirement::DoesNotExist("mirror".to_owned());
        assert_eq!(find("", &[absent]), None, "no index helps");
    }

    #[test]
    fn pods_are_found_by_their_node_and_labels_without_an_index_do_no_harm() {
        let mut store = Store::new("test");
        let namespace = Object::new(kinds::of_resource("namespaces").unwrap(), "", "default");
        let key = Key::new("namespaces", "", "default");
        commit(&mut store, Write::new(key, Operation::Create(namespace)));
        for (name, node) in [("a", "n1"), ("b", "n2"), ("c", "n1")] {
            let pod = Object::new(kinds::of_resource("pods").unwrap(), "default", name);
            let pod = pod.with_field("spec", &json!({"containers": [], "nodeName": node}));
            let key = Key::new("pods", "default", name);
            commit(&mut store, Write::new(key, Operation::Create(pod)));
        }
        let (indexes, state) = (SnapshotIndexes::default(), store.snapshot());
        let find = |node: Option<&str>, labels: &[&str]| {
            let label = |label: &&str| ((*label).to_owned(), "x".to_owned());
            let query = Query {
                resource: "pods".to_owned(),
                on_node: node.map(str::to_owned),
                labels: labels.iter().map(label).collect(),
                ..Query::default()
            };
            let keys = indexes.keys(&query, &state)?;
            Some(keys.iter().map(Key::path).collect::<Vec<_>>())
        };
        let on_node = vec!["default/a".to_owned(), "default/c".to_owned()];
        assert_eq!(find(Some("n1"), &[]), Some(on_node));
        for number in 0..MAX_INDEXES {
            find(None, &[&format!("label-{number}")]);
        }
        assert_eq!(find(None, &["beyond"]), None);
        assert_eq!(find(None, &["beyond", "label-0"]), Some(Vec::new()));
    }

    #[test]
    fn a_list_by_a_field_visits_only_the_objects_with_its_value() {
        let mut store = Store::new("test");
        let volume = |name: &str, spec: serde_json::Value| {
            let volume = Object::new(kinds::of_resource("persistentvolumes").unwrap(), "", name);
            let create = Operation::Create(volume.with_field("spec", &spec));
            Write::new(Key::new("persistentvolumes", "", name), create)
        };
        commit(
            &mut store,
            volume("a", json!({"claimRef": {"name": "x"}, "accessModes": ["r", "w"]})),
        );
        commit(
            &mut store,
            volume("b", json!({"claimRef": {"name": "y"}, "accessModes": ["w"]})),
        );
        commit(&mut store, volume("c", json!({})));
        let indexes = SnapshotIndexes::default();
        let find = |store: &Store, label: &str, value: Option<&str>| {
            let query = Query {
                resource: "persistentvolumes".to_owned(),
                labels: Vec::from_iter(value.map(|value| (label.to_owned(), value.to_owned()))),
                requirements: Vec::from_iter(value.is_none().then(|| LabelRequirement::Exists(label.to_owned()))),
                ..Query::default()
            };
            let state = store.snapshot();
            let keys = indexes.keys(&query, &state).unwrap();
            assert_eq!(indexes.count(&query, &state), value.map(|_| keys.len()));
            for (key, object) in state.list(&Selection::of("persistentvolumes")) {
                assert_eq!(meets(&object, &query), keys.contains(&key), "{query:?}");
            }
            keys.iter().map(|key| &*key.name).collect::<String>()
        };
        assert_eq!(find(&store, ".spec.claimRef.name", Some("x")), "a");
        assert_eq!(find(&store, ".spec.claimRef.name", Some("")), "c");
        assert_eq!(find(&store, ".spec.claimRef.name", None), "ab");
        assert_eq!(find(&store, ".spec.accessModes", Some("w")), "ab");
        assert_eq!(find(&store, ".metadata.deletionTimestamp", None), "");
        let patch = json!({"metadata": {"annotations": {"a.b/c": "d"}}, "spec": {"claimRef": null}});
        let key = Key::new("persistentvolumes", "", "a");
        commit(&mut store, Write::new(key, Operation::Merge(patch)));
        assert_eq!(find(&store, ".spec.claimRef.name", Some("x")), "");
        assert_eq!(find(&store, ".spec.claimRef.name", Some("")), "ac");
        assert_eq!(find(&store, ".metadata.annotations.a.b/c", Some("d")), "a");
    }
}
