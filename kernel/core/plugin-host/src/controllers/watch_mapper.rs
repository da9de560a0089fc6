//! Maps changes of objects to the keys that a controller reconciles.
use super::selector_index::SelectorIndex;
use sampan_api::{Key, Object, Selection, definition, kinds};
use sampan_sandbox::controller::{Mapping, Watch};
use sampan_state::{Event, EventKind, Snapshot};
use std::iter;

/// Stands for every resource. No controller reconciles events, but their dependents are reconciled.
const EVERY: &str = "*";

/// The watches of a controller.
#[derive(Debug, Default)]
pub struct WatchMapper {
    watches: Vec<Watch>,
    /// Resources that the controller's own objects select by labels.
    selects: Vec<String>,
    /// All watched and selected resources, sorted.
    resources: Vec<String>,
    selectors: SelectorIndex,
    /// Filters of watched objects. Of those for a resource an object must match one.
    predicates: Vec<Selection>,
}

impl WatchMapper {
    pub fn new(watches: Vec<Watch>, selects: Vec<String>) -> Self {
        let watched = watches.iter().map(|watch| &watch.resource);
        let mut resources: Vec<String> = watched.chain(&selects).cloned().collect();
        resources.sort();
        resources.dedup();
        WatchMapper {
            watches,
            selects,
            resources,
            selectors: SelectorIndex::default(),
            predicates: Vec::new(),
        }
    }

    /// Sets the filters of watched objects.
    pub fn with_predicates(self, predicates: Vec<Selection>) -> Self {
        WatchMapper { predicates, ..self }
    }

    /// Returns whether an object matters to the controller.
    fn admits(&self, key: &Key, object: &Object) -> bool {
        let mut own = self.predicates.iter().filter(|one| one.matches_key(key)).peekable();
        own.peek().is_none() || own.any(|one| one.matches(key, object))
    }

    /// Returns all watched and selected resources, sorted.
    pub fn resources(&self) -> impl Iterator<Item = &str> {
        self.resources.iter().map(String::as_str)
    }

    /// Processes a change, and returns the keys to reconcile.
    pub fn keys(&mut self, event: &Event, snapshot: &Snapshot) -> Vec<Key> {
        let mut keys = Vec::new();
        if !self.selects.is_empty() && self.is_own(&event.key) {
            let object = (event.kind != EventKind::Deleted).then_some(&*event.object);
            self.selectors.learn(&event.key, object);
        }

        let now_and_before = || iter::once(&event.object).chain(&event.previous);
        if !now_and_before().any(|object| self.admits(&event.key, object)) {
            return keys;
        }

        if self.selects.iter().any(|resource| **resource == *event.key.resource) {
            keys.extend(now_and_before().flat_map(|object| self.selectors.of(object)));
        }
        for watch in self.watches.iter().filter(|watch| wants(watch, &event.key)) {
            match watch.mapping {
                Mapping::Itself if watch.resource == EVERY && !matters_to_wildcard_watch(&event.key, &event.object) => {
                }
                Mapping::Itself => keys.push(event.key.clone()),
                Mapping::Owner => {
                    keys.extend(self.owners(&event.key, &event.object, snapshot));
                    keys.extend(
                        event
                            .previous
                            .iter()
                            .flat_map(|object| self.owners(&event.key, object, snapshot)),
                    );
                }
                Mapping::Dependents if event.kind == EventKind::Deleted || watch.resource != EVERY => {
                    keys.extend(
                        snapshot
                            .owned_by(&event.object.metadata.uid)
                            .into_iter()
                            .map(|(key, _)| key),
                    );
                }
                Mapping::Dependents => {}
            }
        }

        keys.sort();
        keys.dedup();
        keys
    }

    /// Returns the keys that a controller starts with: all existing ones, and those of deleted objects whose events are
    /// still kept.
    pub fn all(&mut self, snapshot: &Snapshot) -> Vec<Key> {
        let mut keys = Vec::new();
        for watch in self.watches.iter().filter(|watch| watch.mapping == Mapping::Itself) {
            let selection = Selection::of(&watch.resource);
            let found = snapshot.list(&selection);
            let wanted = found.filter(|(key, object)| {
                watch.resource != EVERY || (wants(watch, key) && matters_to_wildcard_watch(key, object))
            });
            keys.extend(wanted.map(|(key, _)| key));
        }
        if !self.predicates.is_empty() {
            let admitted = |key: &Key| snapshot.get(key).is_some_and(|object| self.admits(key, &object));
            keys.retain(admitted);
        }
        // The previous leader may not have reconciled these deletions.
        let past = snapshot.since(snapshot.compacted()).unwrap_or_default();
        let gone = past.iter().filter(|event| event.kind == EventKind::Deleted);
        keys.extend(gone.flat_map(|event| self.keys(event, snapshot)));
        // Must follow the deletions: a deleted object may have been created again.
        self.selectors = SelectorIndex::default();
        if let Some(own) = self.own().map(Selection::of).filter(|_| !self.selects.is_empty()) {
            for (key, object) in snapshot.list(&own) {
                self.selectors.learn(&key, Some(&object));
            }
        }
        keys
    }

    /// Returns whether a watch maps the changes of an object to its own key.
    pub fn reconciles(&self, key: &Key) -> bool {
        let mut watches = self.watches.iter();
        watches.any(|watch| watch.mapping == Mapping::Itself && *watch.resource == *key.resource)
    }

    /// Returns whether any object of the controller's own resource exists.
    pub fn has_objects(&self, snapshot: &Snapshot) -> bool {
        self.own()
            .is_none_or(|own| snapshot.list(&Selection::of(own)).next().is_some())
    }

    /// Returns the controller's own resource.
    fn own(&self) -> Option<&str> {
        let own = self.watches.iter().find(|watch| watch.mapping == Mapping::Itself);
        own.map(|watch| &*watch.resource)
    }

    fn is_own(&self, key: &Key) -> bool {
        self.own().is_some_and(|own| *own == *key.resource)
    }

    /// Returns the owners that are of the controller's own resource.
    fn owners(&self, key: &Key, object: &Object, snapshot: &Snapshot) -> Vec<Key> {
        if object.metadata.owner_references.is_empty() {
            return Vec::new();
        }

        let own = self.own().unwrap_or_default();
        let (kind, group, is_namespaced) = match (kinds::of_resource(own), snapshot.custom_kind(own)) {
            (Some(kind), _) => (kind.kind, None, kind.namespaced),
            (None, Some(custom)) => {
                let spec = &custom.definition;
                (&*spec.names.kind, Some(&spec.group), spec.is_namespaced())
            }
            (None, None) => return Vec::new(),
        };
        let owners = object.metadata.owner_references.iter().filter(|owner| {
            owner.kind == kind && group.is_none_or(|group| group == definition::group_of(&owner.api_version))
        });
        let namespace = if is_namespaced { &*key.namespace } else { "" };
        owners.map(|owner| Key::new(own, namespace, &owner.name)).collect()
    }
}

/// Returns whether a change of an object matters to a controller that watches everything: the object has owners, is
/// being deleted, or is a namespace.
fn matters_to_wildcard_watch(key: &Key, object: &Object) -> bool {
    let meta = &object.metadata;
    !meta.owner_references.is_empty() || meta.deletion_timestamp.is_some() || &*key.resource == "namespaces"
}

fn wants(watch: &Watch, key: &Key) -> bool {
    if watch.resource == EVERY {
        watch.mapping == Mapping::Dependents || &*key.resource != "events"
    } else {
        *watch.resource == *key.resource
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{Operation, OwnerReference, Plan, Write, plan::Deletion};
    use sampan_state::{Command, Store};
    use serde_json::json;
    use std::sync::Arc;

    fn object(kind: &str, namespace: &str, name: &str, spec: &serde_json::Value) -> Write {
        let kind = kinds::of_manifest("v1", kind).unwrap();
        let mut object = Object::new(kind, namespace, name).with_field("spec", spec);
        object.metadata.labels.insert("app".to_owned(), "web".to_owned());
        Write::new(Key::new(kind.resource, namespace, name), Operation::Create(object))
    }

    /// Commits a write, and returns the state after it and the changes.
    fn commit(store: &mut Store, write: Write) -> (Snapshot, Vec<Arc<Event>>) {
        let plans = vec![Plan::from(write)];
        let applied = store.apply(
            store.applied() + 1,
            Command {
                plans,
                ..Command::default()
            },
        );
        applied.results[0].as_ref().unwrap();
        (store.snapshot(), applied.events)
    }

    #[test]
    fn the_dependents_of_a_deleted_object_of_any_kind_are_reconciled() {
        let mut store = Store::new("test");
        commit(&mut store, object("Namespace", "", "default", &json!({})));
        let every = Watch {
            resource: EVERY.to_owned(),
            mapping: Mapping::Dependents,
        };
        let mut watch_mapper = WatchMapper::new(vec![every], Vec::new());
        let config = kinds::of_manifest("v1", "ConfigMap").unwrap();
        for kind in kinds::all() {
            let namespace = if kind.namespaced { "default" } else { "" };
            let owner = Key::new(kind.resource, namespace, "owner");
            let create = Operation::Create(Object::new(kind, namespace, "owner"));
            let (then, _) = commit(&mut store, Write::new(owner.clone(), create));
            let mut dependent = Object::new(config, "default", kind.singular);
            dependent.metadata.owner_references.push(OwnerReference {
                uid: then.get(&owner).unwrap().metadata.uid.clone(),
                ..OwnerReference::default()
            });
            let key = Key::new(config.resource, "default", kind.singular);
            commit(&mut store, Write::new(key.clone(), Operation::Create(dependent)));
            let delete = Operation::Delete(Deletion::default());
            let (now, events) = commit(&mut store, Write::new(owner, delete));
            assert_eq!(watch_mapper.keys(&events[0], &now), [key], "{}", kind.kind);
        }
    }

    #[test]
    fn an_object_that_was_deleted_and_created_again_still_selects() {
        let mut store = Store::new("test");
        let mut commit = |write: Write| commit(&mut store, write);
        let web = json!({"selector": {"app": "web"}});
        commit(object("Namespace", "", "default", &json!({})));
        commit(object("Service", "default", "web", &web));
        let key = Key::new("services", "default", "web");
        commit(Write::new(key.clone(), Operation::Delete(Deletion::default())));
        let (then, _) = commit(object("Service", "default", "web", &web));
        let itself = Watch {
            resource: "services".to_owned(),
            mapping: Mapping::Itself,
        };
        let mut watch_mapper = WatchMapper::new(vec![itself], vec!["pods".to_owned()]);
        assert!(watch_mapper.all(&then).contains(&key));
        let (now, events) = commit(object("Pod", "default", "p", &json!({"containers": []})));
        assert_eq!(watch_mapper.keys(&events[0], &now), [key]);
    }

    #[test]
    fn only_objects_that_match_a_predicate_wake_the_controller() {
        let map = |labels: serde_json::Value| {
            let json = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "m", "labels": labels}});
            Arc::new(Object::from_value(&json).unwrap())
        };
        let itself = |resource: &str| Watch {
            resource: resource.to_owned(),
            mapping: Mapping::Itself,
        };
        let mirrored = Selection {
            labels: sampan_api::LabelSelector::parse("mirror").unwrap(),
            ..Selection::of("configmaps")
        };
        let watches = vec![itself("configmaps"), itself("secrets")];
        let mut watch_mapper = WatchMapper::new(watches, Vec::new()).with_predicates(vec![mirrored]);
        let mut wakes = |resource: &str, now: serde_json::Value, before: Option<serde_json::Value>| {
            let event = Event {
                cause: Default::default(),
                kind: EventKind::Modified,
                revision: 1,
                key: Key::new(resource, "default", "m"),
                object: map(now),
                previous: before.map(map),
            };
            !watch_mapper.keys(&event, &Snapshot::default()).is_empty()
        };
        assert!(wakes("configmaps", json!({"mirror": ""}), None));
        assert!(!wakes("configmaps", json!({"app": "web"}), Some(json!({}))));
        assert!(
            wakes("configmaps", json!({}), Some(json!({"mirror": "yes"}))),
            "it matched before"
        );
        assert!(wakes("secrets", json!({}), None), "another resource has no predicate");
    }
}
