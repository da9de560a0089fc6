//! Rules of ConfigMaps, Secrets, Leases and namespaces.
use super::{
    add,
    names::{bad_data_key, is_data_key, is_qualified_name},
};
use crate::{Cause, service_account};
use serde_json::{Map, Value};

/// Checks the spec of a namespace.
pub(super) fn namespace(spec: &Value, causes: &mut Vec<Cause>) {
    for (at, name) in super::list(&spec["finalizers"]) {
        let text = name.as_str().unwrap_or_default();
        if text != "kubernetes" && !(text.contains('/') && is_qualified_name(text)) {
            let message =
                format!("{name} is neither \"kubernetes\" nor a name with a domain, such as example.com/backup");
            add(format!("spec.finalizers[{at}]"), message, causes);
        }
    }
}

/// Checks a ConfigMap.
pub(super) fn config_map(map: &Value, causes: &mut Vec<Cause>) {
    keys(map, &["binaryData", "data"], causes);
    for key in map["data"].as_object().into_iter().flat_map(Map::keys) {
        if map["binaryData"].get(key).is_some() {
            add(format!("data.{key}"), "is in binaryData, too", causes);
        }
    }
}

/// Checks a Secret.
pub(super) fn secret(secret: &Value, causes: &mut Vec<Cause>) {
    keys(secret, &["data", "stringData"], causes);
    let account = secret["metadata"]["annotations"][service_account::NAME_ANNOTATION].as_str();
    if secret["type"] == service_account::SECRET_TYPE && account.is_none_or(str::is_empty) {
        let field = format!("metadata.annotations[{}]", service_account::NAME_ANNOTATION);
        add(field, "required: the name of the ServiceAccount", causes);
    }
}

/// Checks the spec of a Lease.
pub(super) fn lease(spec: &Value, causes: &mut Vec<Cause>) {
    for (field, least) in [("leaseDurationSeconds", 1), ("leaseTransitions", 0)] {
        if spec[field].as_i64().is_some_and(|number| number < least) {
            add(format!("spec.{field}"), format!("must be at least {least}"), causes);
        }
    }
}

fn keys(object: &Value, fields: &[&str], causes: &mut Vec<Cause>) {
    for field in fields {
        let keys = object[*field].as_object().into_iter().flat_map(Map::keys);
        for key in keys.filter(|key| !is_data_key(key)) {
            add(format!("{field}.{key}"), bad_data_key(key), causes);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Cause, validate::manifest};
    use serde_json::{Value, json};

    /// Returns the wrong fields with their messages.
    fn wrong(kind: &str, more: &Value) -> Vec<(String, String)> {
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

    #[test]
    fn a_secret_for_a_token_names_its_account() {
        let of = |kind: &str| wrong("Secret", &json!({ "type": kind }));
        assert_eq!(of("example.com/token"), []);
        let refused = of("kubernetes.io/service-account-token");
        assert!(
            refused[0].0 == "metadata.annotations[kubernetes.io/service-account.name]",
            "{refused:?}"
        );
    }
}
