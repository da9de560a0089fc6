//! The control plane's objects that network plugins watch.
use sampan_api::{Key, Object};
use sampan_client::WatchEvent;
use sampan_worlds::{ObjectChange, changed, network::Delta};
use std::collections::{BTreeMap, HashMap};

/// All objects of the resources that are followed.
#[derive(Default)]
pub struct ObjectIndex {
    by_resource: HashMap<String, Resource>,
}

#[derive(Default)]
struct Resource {
    /// Boxed, because the nodes of the tree are often half empty.
    objects: BTreeMap<Key, Box<Object>>,
    synced: bool,
    is_partial: bool,
}

impl ObjectIndex {
    /// Applies an event of a resource, and returns the resulting changes.
    pub fn take(&mut self, resource: &str, change: WatchEvent) -> Vec<ObjectChange> {
        let known = self.by_resource.entry(resource.to_owned()).or_default();
        // `Object::key` knows no custom kinds.
        let key_of = |object: &Object| {
            let custom = |_| Key::new(resource, &object.metadata.namespace, &object.metadata.name);
            object.key().unwrap_or_else(custom)
        };

        match change {
            WatchEvent::Applied(object) => {
                let key = key_of(&object);
                let before = known.objects.insert(key.clone(), object.clone());
                // A revision comes again with more or fewer fields when the node's rights have changed.
                let same = before.is_some_and(|before| {
                    before.metadata.resource_version == object.metadata.resource_version && before == object
                });
                if same {
                    Vec::new()
                } else {
                    vec![ObjectChange {
                        key,
                        object: Some(object),
                    }]
                }
            }
            WatchEvent::Deleted(object) => match key_of(&object) {
                key if known.objects.remove(&key).is_some() => vec![ObjectChange { key, object: None }],
                _ => Vec::new(),
            },
            WatchEvent::Synced(uids) => {
                known.synced = true;
                let gone = known
                    .objects
                    .extract_if(.., |_, object| !uids.contains(&object.metadata.uid));
                gone.map(|(key, _)| ObjectChange { key, object: None }).collect()
            }
        }
    }

    /// Returns whether the first list of a resource is complete.
    pub fn is_synced(&self, resource: &str) -> bool {
        self.by_resource.get(resource).is_some_and(|known| known.synced)
    }

    /// Returns whether a resource has only the objects and fields that the built-in plugins need.
    pub fn is_partial(&self, resource: &str) -> bool {
        self.by_resource.get(resource).is_some_and(|known| known.is_partial)
    }

    pub fn set_partial(&mut self, resource: &str, is_partial: bool) {
        self.by_resource.entry(resource.to_owned()).or_default().is_partial = is_partial;
    }

    /// Returns the known objects of a resource in a namespace.
    pub fn within<'a>(&'a self, resource: &'a str, namespace: &'a str) -> impl Iterator<Item = &'a Object> {
        let known = self.by_resource.get(resource).into_iter();
        known
            .flat_map(move |known| known.objects.range(Key::new(resource, namespace, "")..))
            .take_while(move |(key, _)| *key.namespace == *namespace)
            .map(|(_, object)| &**object)
    }

    /// Returns all known objects of a resource.
    pub fn of<'a>(&'a self, resource: &str) -> impl Iterator<Item = (&'a Key, &'a Object)> + use<'a> {
        self.by_resource
            .get(resource)
            .into_iter()
            .flat_map(|known| &known.objects)
            .map(|(key, object)| (key, &**object))
    }

    pub fn get(&self, key: &Key) -> Option<&Object> {
        self.by_resource.get(&*key.resource)?.objects.get(key).map(Box::as_ref)
    }

    /// Returns all known objects of some resources as changes for a fresh plugin.
    pub fn deltas<'a>(&self, resources: impl IntoIterator<Item = &'a String>) -> Vec<Delta> {
        let all = resources.into_iter().flat_map(|resource| self.of(resource));
        all.map(|(key, object)| changed(key, object)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::kinds;
    use std::collections::HashSet;

    fn node(name: &str, uid: &str, version: u64) -> Box<Object> {
        let mut node = Object::new(kinds::of_resource("nodes").unwrap(), "", name);
        node.metadata.uid = uid.to_owned();
        node.metadata.resource_version = version;
        Box::new(node)
    }

    fn signed_names(change: &[ObjectChange]) -> Vec<String> {
        let text =
            |change: &ObjectChange| format!("{}{}", if change.object.is_some() { "+" } else { "-" }, change.key.name);
        change.iter().map(text).collect()
    }

    #[test]
    fn news_is_what_differs() {
        let mut objects = ObjectIndex::default();
        assert_eq!(
            signed_names(&objects.take("nodes", WatchEvent::Applied(node("a", "1", 1)))),
            ["+a"]
        );
        assert_eq!(
            signed_names(&objects.take("nodes", WatchEvent::Applied(node("b", "2", 2)))),
            ["+b"]
        );
        assert!(!objects.is_synced("nodes"));
        let all = HashSet::from(["1".to_owned(), "2".to_owned()]);
        assert_eq!(signed_names(&objects.take("nodes", WatchEvent::Synced(all))), [""; 0]);
        assert!(objects.is_synced("nodes") && !objects.is_synced("pods"));
        // After an interruption all objects are sent again: known ones are not reported, and missing ones are reported
        // as deleted.
        assert_eq!(
            signed_names(&objects.take("nodes", WatchEvent::Applied(node("a", "1", 1)))),
            [""; 0]
        );
        assert_eq!(
            signed_names(&objects.take("nodes", WatchEvent::Applied(node("b", "3", 9)))),
            ["+b"]
        );
        let all = HashSet::from(["3".to_owned()]);
        assert_eq!(signed_names(&objects.take("nodes", WatchEvent::Synced(all))), ["-a"]);
        assert_eq!(
            signed_names(&objects.take("nodes", WatchEvent::Deleted(node("b", "3", 9)))),
            ["-b"]
        );
        assert_eq!(
            signed_names(&objects.take("nodes", WatchEvent::Deleted(node("b", "3", 9)))),
            [""; 0]
        );
        assert!(objects.deltas(&["nodes".to_owned()]).is_empty());
    }
}
