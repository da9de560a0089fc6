//! ConfigMaps.
use crate::{Causes, Document, FieldValue, Strategy};
use sampan_printers::columns::{AGE, NAME, standard};
use serde_json::Map;

pub(crate) const CONFIG_MAP: Strategy = Strategy {
    kinds: &["ConfigMap"],
    schema: include_str!("schema.txt"),
    validate,
    normalize: |map| join_lines(map, "binaryData"),
    check_immutable,
    columns: &[
        NAME,
        standard("DATA", |o, _| {
            (o["data"].entries().count() + o["binaryData"].entries().count()).to_string()
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn validate(map: &Document, causes: &mut Causes) {
    causes.data_keys(map, ["binaryData", "data"]);
    for (key, _) in map["data"].entries() {
        if map["binaryData"].get(key).is_some() {
            causes.add(format!("data.{key}"), "is in binaryData, too");
        }
    }
}

/// Removes the line breaks from values in base64, which `base64` writes and Kubernetes ignores.
pub(crate) fn join_lines(object: &mut Document, field: &str) {
    object.update(field, |values| {
        let mut has_changed = false;
        for value in values.as_object_mut().into_iter().flat_map(Map::values_mut) {
            if value.text().contains('\n') || value.text().contains('\r') {
                *value = value.text().replace(['\r', '\n'], "").into();
                has_changed = true;
            }
        }
        has_changed
    });
}

pub(crate) fn check_immutable(stored: &Document, next: &Document, causes: &mut Causes) {
    for field in ["data", "binaryData", "immutable"] {
        if stored["immutable"] == true && stored[field] != next[field] {
            causes.immutable(field, " when `immutable` is set");
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use crate::validate::manifest;
    use sampan_api::Cause;
    use serde_json::{Value, json};

    /// Returns the wrong fields with their messages.
    pub fn wrong(kind: &str, more: &Value) -> Vec<(String, String)> {
        let mut object = json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "a"}});
        object
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        let causes = manifest(object.to_string().as_bytes()).map_or_else(|error| error.causes, |_| Vec::new());
        let pair = |Cause { field, message }| (field, message);
        causes.into_iter().map(pair).collect()
    }

    #[test]
    fn keys_are_names_of_files() {
        let good = json!({"data": {"nginx.conf": "x", "KEY_1": "y", ".env": ""}, "binaryData": {"b": "eA=="}});
        assert_eq!(wrong("ConfigMap", &good), []);
        assert_eq!(
            wrong("Secret", &json!({"data": {"a": "eA=="}, "stringData": {"a": "x"}})),
            []
        );
        for (kind, more, field, expected) in [
            (
                "ConfigMap",
                json!({"data": {"a/b": "x"}}),
                "data.a/b",
                "\"a/b\" is not a valid key",
            ),
            (
                "ConfigMap",
                json!({"binaryData": {"..a": ""}}),
                "binaryData...a",
                "not starting with \"..\"",
            ),
            (
                "ConfigMap",
                json!({"data": {"a": "x"}, "binaryData": {"a": ""}}),
                "data.a",
                "is in binaryData, too",
            ),
            ("Secret", json!({"data": {"": ""}}), "data.", "253 at most"),
            (
                "Secret",
                json!({"stringData": {"a b": ""}}),
                "stringData.a b",
                "\"a b\" is not a valid key",
            ),
        ] {
            let wrong = wrong(kind, &more);
            let [(at, message)] = &wrong[..] else {
                panic!("{more}: {wrong:?}")
            };
            assert!(at == field && message.contains(expected), "{more}: {at}: {message}");
        }
    }
}
