//! The view of the schemas in CustomResourceDefinitions: Kubernetes' `JSONSchemaProps`, a dialect of OpenAPI 3.0.
//!
//! Source: <https://kubernetes.io/docs/reference/kubernetes-api/extend-resources/custom-resource-definition-v1/>
use crate::views::{self, List, Map};
use serde_json::Value;

// Kubernetes' own keys, for writes and messages.
pub const EMBEDDED: &str = "x-kubernetes-embedded-resource";
pub const INT_OR_STRING: &str = "x-kubernetes-int-or-string";
pub const LIST_KEYS: &str = "x-kubernetes-list-map-keys";
pub const LIST_TYPE: &str = "x-kubernetes-list-type";
pub const MAP_TYPE: &str = "x-kubernetes-map-type";
pub const PRESERVE: &str = "x-kubernetes-preserve-unknown-fields";
pub const RULES: &str = "x-kubernetes-validations";

views::declare! {
    /// The schema of a value. The server refuses a definition in which a key has the wrong type; `checked` does not look into
    /// the schemas below this one.
    JsonSchema {
        type_: &'a str = "type";
        /// The type as it is written, for a message about it.
        type_json: &'a Value = "type";
        format: &'a str;
        description: &'a str;
        default_value: &'a Value = "default";
        is_nullable: bool = "nullable";

        enum_values: List<'a, &'a Value> = "enum";
        required: List<'a, &'a str>;
        excludes_minimum: bool = "exclusiveMinimum";
        excludes_maximum: bool = "exclusiveMaximum";
        /// A number that may be too large for `i64`.
        max_items: &'a Value = "maxItems";
        /// A number that may be too large for `i64`.
        max_properties: &'a Value = "maxProperties";

        is_embedded_resource: bool = "x-kubernetes-embedded-resource";
        is_int_or_string: bool = "x-kubernetes-int-or-string";
        list_keys: List<'a, &'a str> = "x-kubernetes-list-map-keys";
        list_type: &'a str = "x-kubernetes-list-type";
        map_type: &'a str = "x-kubernetes-map-type";
        preserves_unknown_fields: bool = "x-kubernetes-preserve-unknown-fields";
        rules: List<'a, ValidationRule<'a>> = "x-kubernetes-validations";
    }

    /// A rule in CEL.
    ValidationRule {
        rule: &'a str;
        message: &'a str;
        message_expression: &'a str = "messageExpression";
        reason: &'a str;
        field_path: &'a str = "fieldPath";
        optional_old_self: bool = "optionalOldSelf";
    }
}

/// The schemas below this one, which `declare!` cannot express.
impl<'a> JsonSchema<'a> {
    /// Returns false if the schema is absent, or is only `true` or `false`.
    pub fn is_schema(self) -> bool {
        self.json().is_object()
    }

    pub fn properties(self) -> Map<'a, Self> {
        Map::new(&self.json()["properties"])
    }

    /// Returns the schema of a field; a view of null if there is no such field.
    pub fn property(self, name: &str) -> Self {
        Self::new(&self.properties().json()[name])
    }

    /// Returns the schema of a map's values, which may also be `true` or `false`.
    pub fn additional_properties(self) -> Self {
        Self::new(&self.json()["additionalProperties"])
    }

    pub fn items(self) -> Self {
        Self::new(&self.json()["items"])
    }

    pub fn all_of(self) -> List<'a, Self> {
        List::new(&self.json()["allOf"])
    }

    pub fn any_of(self) -> List<'a, Self> {
        List::new(&self.json()["anyOf"])
    }

    pub fn one_of(self) -> List<'a, Self> {
        List::new(&self.json()["oneOf"])
    }

    /// Returns the schema under `not`, which a value must not fit.
    pub fn negation(self) -> Self {
        Self::new(&self.json()["not"])
    }
}
