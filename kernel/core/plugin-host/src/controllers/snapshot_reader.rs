//! Gives controller plugins read access to the state at one revision.
use super::{
    Documents,
    snapshot_index::{SnapshotIndexes, meets, node_of},
};
use sampan_api::{Key, Object, Selection, kinds};
use sampan_sandbox::controller::{Query, SnapshotReader};
use sampan_state::Snapshot;
use std::sync::Arc;

/// A snapshot that plugins can read.
pub struct RevisionReader {
    snapshot: Snapshot,
    indexes: Arc<SnapshotIndexes>,
    documents: Documents,
}

impl RevisionReader {
    pub fn new(snapshot: Snapshot, indexes: Arc<SnapshotIndexes>, documents: Documents) -> Self {
        RevisionReader {
            snapshot,
            indexes,
            documents,
        }
    }

    pub fn state(&self) -> &Snapshot {
        &self.snapshot
    }

    pub fn contains(&self, key: &Key) -> bool {
        self.snapshot.get(key).is_some()
    }

    /// Selects objects: by owner, label, field or node through an index if there is one, else by resource and namespace.
    fn select(&self, query: &Query) -> Vec<(Key, Arc<Object>)> {
        let selection = Selection {
            resource: query.resource.clone(),
            namespace: query.namespace.clone().unwrap_or_default(),
            ..Selection::default()
        };
        let is_there = |object: &Object| query.on_node.as_ref().is_none_or(|node| is_on(object, node));
        let matches = |object: &Object| meets(object, query) && is_there(object);

        if let Some(owner) = &query.owner {
            let owned = self.snapshot.owned_by(owner).into_iter();
            return owned
                .filter(|(key, object)| selection.matches_key(key) && matches(object))
                .collect();
        }

        if let Some(keys) = self.indexes.keys(query, &self.snapshot) {
            let found = keys.into_iter().filter_map(|key| {
                let object = self.snapshot.get(&key).filter(|object| matches(object))?;
                Some((key, object))
            });
            return found.collect();
        }

        let listed = |selection: &Selection| {
            let objects = self.snapshot.list(selection).filter(|(_, object)| matches(object));
            objects.collect::<Vec<_>>()
        };
        if selection.resource == "*" && !selection.namespace.is_empty() {
            // The objects of a namespace are adjacent only within a resource.
            let mut resources: Vec<&str> = kinds::all().iter().map(|kind| kind.resource).collect();
            resources.extend(self.snapshot.custom_kinds().map(|kind| &*kind.resource));
            resources.sort_unstable();
            let of = |resource: &str| Selection {
                resource: resource.to_owned(),
                ..selection.clone()
            };
            return resources
                .into_iter()
                .flat_map(|resource| listed(&of(resource)))
                .collect();
        }
        listed(&selection)
    }
}

/// Returns whether an object is a pod that is bound to a node.
pub fn is_on(object: &Object, node: &str) -> bool {
    // Without an index, most pods are on other nodes: they are not parsed.
    object.may_mention("spec", node) && node_of(object).is_some_and(|name| name == node)
}

impl SnapshotReader for RevisionReader {
    fn revision(&self) -> u64 {
        self.snapshot.revision()
    }

    fn get(&self, key: &Key) -> Option<Arc<Object>> {
        self.snapshot.get(key).or_else(|| (self.documents)(key, &self.snapshot))
    }

    fn list(&self, query: &Query) -> Vec<(Key, Arc<Object>)> {
        self.select(query)
    }

    fn count(&self, query: &Query) -> u32 {
        let count = self.indexes.count(query, &self.snapshot);
        u32::try_from(count.unwrap_or_else(|| self.select(query).len())).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{Operation, Plan, Write};
    use sampan_sandbox::controller::LabelRequirement;
    use sampan_state::{Command, Store};
    use serde_json::{Value, json};

    #[test]
    fn a_list_has_only_objects_that_meet_all_conditions_on_labels() {
        let mut store = Store::new("test");
        let nodes = [
            ("a", json!({"zone": "x"})),
            ("b", json!({"zone": "y", "spare": ""})),
            ("c", json!({"zone": "z"})),
            ("d", json!({})),
        ];
        for (name, labels) in nodes {
            let metadata = json!({"name": name, "labels": labels});
            let node = Object::from_value(&json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata})).unwrap();
            let plan = Plan::from(Write::new(node.key().unwrap(), Operation::Create(node)));
            let command = Command {
                plans: vec![plan],
                ..Command::default()
            };
            let applied = store.apply(store.applied() + 1, command);
            applied.results[0].as_ref().unwrap();
        }
        let reader = RevisionReader::new(store.snapshot(), Arc::default(), Box::new(|_, _| None));
        let zones = |zones: &[&str]| {
            let zones = zones.iter().map(|zone| (*zone).to_owned()).collect();
            ("zone".to_owned(), zones)
        };
        let (zone, spare) = ("zone".to_owned(), "spare".to_owned());
        for (requirements, expected) in [
            (vec![LabelRequirement::Exists(zone.clone())], &["a", "b", "c"][..]),
            (
                vec![
                    LabelRequirement::In(zones(&["x", "y"])),
                    LabelRequirement::DoesNotExist(spare),
                ],
                &["a"],
            ),
            (vec![LabelRequirement::NotIn(zones(&["x", "y"]))], &["c", "d"]),
            (vec![LabelRequirement::DoesNotExist(zone)], &["d"]),
        ] {
            let query = Query {
                resource: "nodes".to_owned(),
                requirements,
                ..Query::default()
            };
            let found = reader.list(&query);
            let names: Vec<&str> = found.iter().map(|(key, _)| &*key.name).collect();
            assert_eq!(names, expected, "{query:?}");
            assert_eq!(reader.count(&query) as usize, expected.len());
        }
    }

    #[test]
    fn pods_are_found_by_their_node() {
        let object = |kind: &str, spec: Value| {
            let manifest = json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "a"}, "spec": spec});
            Object::from_value(&manifest).unwrap()
        };
        let containers = json!([{"name": "c", "image": "nodeName"}]);
        let bound = object("Pod", json!({"containers": containers, "nodeName": "n\u{e9}\"1"}));
        assert!(is_on(&bound, "n\u{e9}\"1") && !is_on(&bound, "n"));
        for other in [json!({"containers": containers}), json!({"nodeName": null}), json!(7)] {
            assert!(!is_on(&object("Pod", other), "n"));
        }
        assert!(!is_on(&object("ConfigMap", json!({"nodeName": "n"})), "n"));
    }
}
