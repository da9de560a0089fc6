//! Index of label selectors by namespace: finds the controller's own objects that select a given object.
use sampan_api::{Key, LabelSelector, Object};
use std::collections::{BTreeMap, HashMap};

/// Objects with a `spec.selector`. Each is in one group, so an object is compared only with the groups of its labels.
#[derive(Debug, Default)]
pub struct SelectorIndex {
    groups: HashMap<String, BTreeMap<Key, LabelSelector>>,
    group_of: HashMap<Key, String>,
}

/// Returns the group of the selectors that require a label, or of those that require none.
fn group(namespace: &str, label: Option<(&String, &String)>) -> String {
    label.map_or_else(
        || namespace.to_owned(),
        |(name, value)| format!("{namespace}/{name}={value}"),
    )
}

impl SelectorIndex {
    /// Updates the selector of an object; `None` if the object was deleted.
    pub fn learn(&mut self, key: &Key, object: Option<&Object>) {
        if let Some((name, mut known)) = self
            .group_of
            .remove(key)
            .and_then(|name| self.groups.remove_entry(&name))
        {
            known.remove(key);
            self.groups.extend((!known.is_empty()).then_some((name, known)));
        }
        let Some(selector) = object.and_then(LabelSelector::of) else {
            return;
        };
        let names = selector
            .required_labels()
            .map(|label| group(&key.namespace, Some(label)));
        let smallest = names.min_by_key(|name| self.groups.get(name).map_or(0, BTreeMap::len));
        let name = smallest.unwrap_or_else(|| group(&key.namespace, None));
        self.group_of.insert(key.clone(), name.clone());
        self.groups.entry(name).or_default().insert(key.clone(), selector);
    }

    /// Returns the keys of the objects in the same namespace whose selectors match.
    pub fn of<'a>(&'a self, object: &'a Object) -> impl Iterator<Item = Key> + 'a {
        self.candidates(object)
            .filter(|(_, selector)| selector.matches(&object.metadata.labels))
            .map(|(key, _)| key.clone())
    }

    fn candidates<'a>(&'a self, object: &'a Object) -> impl Iterator<Item = (&'a Key, &'a LabelSelector)> {
        let labels = object.metadata.labels.iter().map(Some).chain([None]);
        labels
            .take_while(|_| !self.groups.is_empty())
            .filter_map(move |label| self.groups.get(&group(&object.metadata.namespace, label)))
            .flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn object(kind: &str, namespace: &str, name: &str, more: &serde_json::Value) -> Object {
        let mut manifest =
            json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "namespace": namespace}});
        manifest["metadata"]["labels"] = more["labels"].clone();
        manifest["spec"] = more["spec"].clone();
        Object::from_value(&manifest).unwrap()
    }

    #[test]
    fn finds_objects_of_the_namespace_whose_selectors_match() {
        let mut selectors = SelectorIndex::default();
        let service = |namespace: &str, name: &str, selector: serde_json::Value| {
            let object = object(
                "Service",
                namespace,
                name,
                &json!({"labels": {}, "spec": {"selector": selector}}),
            );
            (Key::new("services", namespace, name), object)
        };
        for (key, object) in [
            service("a", "web", json!({"app": "web"})),
            service("a", "front", json!({"app": "web", "tier": "front"})),
            service("a", "none", json!({})),
            service("b", "web", json!({"app": "web"})),
        ] {
            selectors.learn(&key, Some(&object));
        }
        let pod = object("Pod", "a", "p", &json!({"labels": {"app": "web"}, "spec": {}}));
        let takers = |selectors: &SelectorIndex| selectors.of(&pod).map(|key| key.name.to_string()).collect::<Vec<_>>();
        assert_eq!(takers(&selectors), ["web"]);
        // One selector changes, and another object is deleted.
        let (key, object) = service("a", "front", json!({"app": "web"}));
        selectors.learn(&key, Some(&object));
        selectors.learn(&Key::new("services", "a", "web"), None);
        assert_eq!(takers(&selectors), ["front"]);
        selectors.learn(&key, None);
        assert_eq!(takers(&selectors), [""; 0]);
        assert_eq!((selectors.groups.len(), selectors.group_of.len()), (1, 1));
    }

    #[test]
    fn an_object_is_compared_with_few_of_many_selectors() {
        let mut selectors = SelectorIndex::default();
        let labels = |number: usize| json!({"app": "shop", "part": format!("p{number}")});
        // The last one selects everything.
        let all = (0..100).map(|number| json!({"matchLabels": labels(number)}));
        for (number, selector) in all.chain([json!({})]).enumerate() {
            let (name, more) = (
                format!("s{number}"),
                json!({"labels": {}, "spec": {"selector": selector}}),
            );
            let set = object("ReplicaSet", "a", &name, &more);
            selectors.learn(&Key::new("replicasets.apps", "a", &name), Some(&set));
        }
        let pod = object("Pod", "a", "p", &json!({"labels": labels(7), "spec": {}}));
        let names: Vec<String> = selectors.of(&pod).map(|key| key.name.to_string()).collect();
        assert_eq!(names, ["s7", "s100"]);
        assert_eq!(selectors.candidates(&pod).count(), 3);
    }
}
