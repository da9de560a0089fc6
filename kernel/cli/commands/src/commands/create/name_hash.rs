//! The hash that `--append-hash` adds to the name of a ConfigMap or Secret: other data give another name.
//!
//! Source: `pkg/util/hash/hash.go` in kubernetes/kubectl. The names that kustomize generates have another hash, without
//! the object's own name in it.
use crate::any_object::{METADATA, kind_of, metadata_of};
use sampan_api::views::{ConfigMap, ObjectMeta, Secret};
use sampan_manifests::kustomize::short_hash;
use serde_json::{Value, json};

/// Appends the hash to the name of an object.
pub fn append(object: &mut Value) {
    let name = metadata_of(object).name();
    let mut hashed = json!({"kind": kind_of(object), "name": name, "data": {}});
    for field in [ConfigMap::DATA.name, ConfigMap::BINARY_DATA.name, Secret::TYPE.name] {
        if let Some(value) = object.get(field) {
            hashed[field] = value.clone();
        }
    }

    let name = format!("{name}-{}", short_hash(&hashed));
    object[METADATA][ObjectMeta::NAME] = name.into();
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_manifests::doc::text;

    /// The names are from `kubectl create … --append-hash --dry-run=client -o name` of version 1.32.
    #[test]
    fn names_are_those_of_kubectl() {
        let named = |mut object: Value| {
            append(&mut object);
            text(&object, "/metadata/name").to_owned()
        };
        let map = |data: Value| json!({"kind": "ConfigMap", "metadata": {"name": "m"}, "data": data});
        assert_eq!(named(map(json!({"a": "1"}))), "m-6h6t2ccm85");
        assert_eq!(named(map(json!({"a": "<&>b"}))), "m-mf2d7f98tk");
        let empty = json!({"kind": "ConfigMap", "metadata": {"name": "m"}});
        assert_eq!(named(empty), "m-dc9f9c9275");
        let binary = json!({"kind": "ConfigMap", "metadata": {"name": "m"}, "binaryData": {"b.bin": "/wA="}});
        assert_eq!(named(binary), "m-6mdf7b96b7");
        let secret =
            |kind: &str| json!({"kind": "Secret", "metadata": {"name": "s"}, "type": kind, "data": {"a": "MQ=="}});
        assert_eq!(named(secret("")), "s-gtkfk5m49d");
        assert_eq!(named(secret("x")), "s-8kk7f29hc6");
    }
}
