//! API objects on the client: a JSON tree and its kind.
use anyhow::Result;
use sampan_api::{ApiError, Key, KindInfo, kinds, rpc};
use serde_json::Value;
use std::collections::BTreeMap;

/// Annotation with the manifest that `apply` sent last. Only `apply` sets it.
pub const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// An object and its kind. Missing fields read as empty.
#[derive(Clone, Debug)]
pub struct Doc {
    pub kind: &'static KindInfo,
    pub value: Value,
}

impl Doc {
    /// # Errors
    /// `BadRequest` if the kind is unknown.
    pub fn new(value: Value) -> Result<Self, ApiError> {
        let kind = kinds::of_manifest(text(&value, "/apiVersion"), text(&value, "/kind"))?;
        Ok(Doc { kind, value })
    }

    /// Decodes an object of the gRPC protocol.
    ///
    /// # Errors
    /// `BadRequest` if the JSON is invalid or the kind is unknown.
    pub fn from_message(message: &rpc::Object) -> Result<Self, ApiError> {
        let value = serde_json::from_slice(&message.json)
            .map_err(|e| ApiError::bad_request(format!("the server's response is not valid JSON: {e}")))?;
        Self::new(value)
    }

    /// Returns the object without the owners of its fields, which are longer than the fields.
    #[must_use]
    pub fn without_managed_fields(mut self) -> Self {
        if let Some(Value::Object(metadata)) = self.value.get_mut("metadata") {
            metadata.remove("managedFields");
        }
        self
    }

    pub fn name(&self) -> &str {
        self.text("/metadata/name")
    }

    /// Empty for cluster-scoped objects.
    pub fn namespace(&self) -> &str {
        if self.kind.namespaced {
            self.text("/metadata/namespace")
        } else {
            ""
        }
    }

    pub fn uid(&self) -> &str {
        self.text("/metadata/uid")
    }

    pub fn revision(&self) -> u64 {
        self.text("/metadata/resourceVersion").parse().unwrap_or(0)
    }

    pub fn key(&self) -> Key {
        Key::new(self.kind.resource, self.namespace(), self.name())
    }

    /// Returns the name in kubectl's form: `deployment.apps/web`.
    pub fn full_name(&self) -> String {
        format!("{}/{}", typed(self.kind), self.name())
    }

    /// Returns the value at a JSON pointer, or null.
    pub fn at(&self, pointer: &str) -> &Value {
        at(&self.value, pointer)
    }

    /// Returns the string at a JSON pointer, or an empty one.
    pub fn text(&self, pointer: &str) -> &str {
        text(&self.value, pointer)
    }

    /// Returns the condition of that type, or null.
    pub fn condition(&self, name: &str) -> &Value {
        condition(&self.value, name)
    }
}

/// `deployment.apps`: the singular with its group.
pub fn typed(kind: &KindInfo) -> String {
    let group = kind.resource.strip_prefix(kind.plural).unwrap_or_default();
    format!("{}{group}", kind.singular)
}

static NULL: Value = Value::Null;

/// Returns the value at a JSON pointer, or null.
pub fn at<'a>(value: &'a Value, pointer: &str) -> &'a Value {
    value.pointer(pointer).unwrap_or(&NULL)
}

/// Returns the string at a JSON pointer, or an empty one.
pub fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    at(value, pointer).as_str().unwrap_or_default()
}

/// Returns the list at a JSON pointer, or an empty one.
pub fn list<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    at(value, pointer).as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Joins the strings of the list at a JSON pointer with commas.
pub fn texts(value: &Value, pointer: &str) -> String {
    let all: Vec<&str> = list(value, pointer).iter().filter_map(Value::as_str).collect();
    all.join(",")
}

/// Returns the entries of the map at a JSON pointer, sorted by key.
pub fn entries<'a>(value: &'a Value, pointer: &str) -> impl Iterator<Item = (&'a String, &'a Value)> {
    at(value, pointer).as_object().into_iter().flatten()
}

/// Returns the map at a JSON pointer with its values as texts: labels or annotations, as selectors take them.
pub fn text_map(value: &Value, pointer: &str) -> BTreeMap<String, String> {
    let texts = entries(value, pointer).map(|(key, value)| (key.clone(), plain(value)));
    texts.collect()
}

/// Returns the number at a JSON pointer, or 0.
pub fn number(value: &Value, pointer: &str) -> i64 {
    at(value, pointer).as_i64().unwrap_or_default()
}

/// Formats a scalar: strings without quotes, null as an empty string.
pub fn plain(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Returns the condition of that type in `status.conditions`, or null.
pub fn condition<'a>(value: &'a Value, name: &str) -> &'a Value {
    let found = list(value, "/status/conditions").iter();
    found.into_iter().find(|c| c["type"] == name).unwrap_or(&NULL)
}

/// Reports whether the condition of that type is `True`.
pub fn is_true(value: &Value, name: &str) -> bool {
    condition(value, name)["status"] == "True"
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn names_itself_as_kubectl_does() {
        let doc = Doc::new(
            json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web",
            "namespace": "default", "resourceVersion": "7"}}),
        );
        let doc = doc.unwrap();
        assert_eq!(doc.full_name(), "deployment.apps/web");
        assert_eq!((doc.revision(), doc.key().path()), (7, "default/web".to_owned()));
        assert_eq!(doc.text("/spec/none"), "");
    }
}
