//! API objects on the client: a JSON tree and its kind.
use crate::custom_kinds;
use sampan_api::{
    ApiError, Key, KindInfo,
    plan::POLICY_ANNOTATION,
    pod_model::conditions,
    rpc,
    views::{Map, ObjectMeta, OwnerReference, Pod},
};
use serde_json::Value;
use std::collections::BTreeMap;

pub use sampan_api::{meta::LAST_APPLIED, views::AnyObject};
pub use sampan_printers::json::{at, condition, entries, is_true, list, number, plain, text, text_map, texts, typed};

/// Returns a copy of labels or annotations, as selectors take them.
pub fn owned_texts<'a>(map: Map<'a, &'a str>) -> BTreeMap<String, String> {
    text_map(map.json(), "")
}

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
        let object = AnyObject::new(&value);
        let kind = custom_kinds::of_manifest(object.api_version(), object.kind())?;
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
        if let Some(Value::Object(metadata)) = self.value.get_mut(AnyObject::METADATA) {
            metadata.remove(ObjectMeta::MANAGED_FIELDS.name);
        }
        self
    }

    /// Adds to a bound pod the annotation with its scheduler's digest. It is not stored: tools would report it as drift.
    #[must_use]
    pub fn with_policy_annotation(mut self) -> Self {
        if self.built_in_kind() == "Pod"
            && let Some(digest) = conditions::scheduled_by(self.object().status()).map(Value::from)
        {
            self.value[Pod::METADATA][ObjectMeta::ANNOTATIONS][POLICY_ANNOTATION] = digest;
        }
        self
    }

    /// Returns the view of the fields that all kinds have.
    pub fn object(&self) -> AnyObject<'_> {
        AnyObject::new(&self.value)
    }

    pub fn metadata(&self) -> ObjectMeta<'_> {
        self.object().metadata()
    }

    pub fn name(&self) -> &str {
        self.metadata().name()
    }

    /// Empty for cluster-scoped objects.
    pub fn namespace(&self) -> &str {
        if self.kind.namespaced {
            self.metadata().namespace()
        } else {
            ""
        }
    }

    pub fn uid(&self) -> &str {
        self.metadata().uid()
    }

    pub fn revision(&self) -> u64 {
        self.metadata().resource_version().parse().unwrap_or(0)
    }

    pub fn key(&self) -> Key {
        Key::new(self.kind.resource, self.namespace(), self.name())
    }

    /// Returns the key that the object has in all of its versions.
    pub fn identity(&self) -> Key {
        let mut key = self.key();
        if custom_kinds::is_custom(self.kind) {
            key.resource = format!("{}.{}", self.kind.plural, self.kind.group()).into();
        }
        key
    }

    /// Returns the name of a built-in kind. It is empty for a custom kind, which may have the same name.
    pub fn built_in_kind(&self) -> &'static str {
        if custom_kinds::is_custom(self.kind) {
            ""
        } else {
            self.kind.kind
        }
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

    /// Returns the owner reference of the object's controller.
    pub fn controller(&self) -> Option<&Value> {
        self.object().controller().map(OwnerReference::json)
    }

    pub fn is_owned_by(&self, owner: &Doc) -> bool {
        let mut owners = self.metadata().owner_references().iter();
        owners.any(|reference| reference.has(OwnerReference::UID) && reference.uid() == owner.uid())
    }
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
