//! Lists the known kinds for controllers. A controller reads the kinds of an apiVersion as an object of the resource
//! `APIResourceList` with that name: `apps/v1`. It is the discovery document of Kubernetes' API.
use sampan_api::{Key, Object, definition, kinds};
use sampan_state::Snapshot;
use serde_json::{Value, json};
use std::sync::Arc;

/// The resource of the documents. They are not stored, so it is no known resource.
const RESOURCE: &str = "APIResourceList";

/// Returns the document with this key; `None` for other resources, and for an apiVersion without kinds.
pub fn document(key: &Key, state: &Snapshot) -> Option<Arc<Object>> {
    if &*key.resource != RESOURCE {
        return None;
    }

    let kinds = kinds::all().iter().filter(|kind| *kind.api_version == *key.name);
    let mut resources: Vec<Value> = kinds
        .map(|kind| json!({"name": kind.plural, "kind": kind.kind, "namespaced": kind.namespaced}))
        .collect();

    // The garbage collector must also find out that the objects of a definition are gone with it.
    let group = definition::group_of(&key.name);
    let removed = state.removed_kinds_in(group);
    let custom = state.custom_kinds_in(group).map(|kind| &**kind).chain(&removed);
    let specs = custom
        .map(|kind| &kind.definition)
        .filter(|spec| spec.version(&key.name).is_some());
    resources.extend(
        specs.map(
            |spec| json!({"name": spec.names.plural, "kind": spec.names.kind, "namespaced": spec.is_namespaced()}),
        ),
    );
    if resources.is_empty() {
        return None;
    }

    let mut document = Object {
        api_version: "v1".to_owned(),
        kind: RESOURCE.to_owned(),
        ..Object::default()
    };
    document.metadata.name = key.name.to_string();
    let document = document.with_field("groupVersion", &*key.name);
    Some(Arc::new(document.with_field("resources", &resources)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Controllers make the resource of a kind from the document, as clients of Kubernetes do.
    #[test]
    fn every_kind_and_its_resource_can_be_found() {
        for kind in kinds::all() {
            let document = document(&Key::new(RESOURCE, "", kind.api_version), &Snapshot::default()).unwrap();
            let resources = document.field_value("resources");
            let found = resources
                .as_array()
                .unwrap()
                .iter()
                .find(|one| one["kind"] == kind.kind);
            let found = found.unwrap();
            let plural = found["name"].as_str().unwrap();
            let resource = match kind.api_version.split_once('/') {
                Some((group, _)) => format!("{plural}.{group}"),
                None => plural.to_owned(),
            };
            assert_eq!(
                (&*resource, &found["namespaced"]),
                (kind.resource, &json!(kind.namespaced))
            );
        }
        for (resource, version) in [(RESOURCE, "apps/v1beta1"), (RESOURCE, ""), ("pods", "v1")] {
            assert_eq!(document(&Key::new(resource, "", version), &Snapshot::default()), None);
        }
    }
}
