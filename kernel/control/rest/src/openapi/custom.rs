//! The definitions of custom kinds: the schema of the CustomResourceDefinition, with the fields that every object has.
use super::{
    Version,
    built_in::{Definitions, KIND_EXTENSION, group_version_kind, reversed_name},
};
use sampan_api::rpc;
use serde_json::{Map, Value, json};

const PRESERVE_UNKNOWN: &str = "x-kubernetes-preserve-unknown-fields";

/// Adds the definition of a custom kind, and returns its name.
pub fn define(definitions: &mut Definitions, kind: &rpc::Kind) -> String {
    let name = reversed_name(kind);
    definitions.add(&name, |definitions| {
        let mut schema: Map<String, Value> = serde_json::from_slice(&kind.schema).unwrap_or_default();
        let is_open = schema.is_empty() || is_set(&schema, PRESERVE_UNKNOWN);
        if is_open && definitions.version == Version::V2 {
            schema.clear();
        } else {
            let header = definitions.header();
            complete(&mut schema, &header, definitions.version, true);
        }
        schema.insert("type".to_owned(), json!("object"));
        schema.insert(
            KIND_EXTENSION.to_owned(),
            json!([group_version_kind(&kind.api_version, &kind.kind)]),
        );
        Value::Object(schema)
    });
    name
}

fn is_set(schema: &Map<String, Value>, flag: &str) -> bool {
    schema.get(flag).is_some_and(|value| value == true)
}

/// Adds the `header` to the root and to embedded objects, and removes what this version of OpenAPI cannot express.
fn complete(schema: &mut Map<String, Value>, header: &Map<String, Value>, version: Version, is_root: bool) {
    if version == Version::V2 {
        reduce(schema);
    }
    for (keyword, value) in schema.iter_mut() {
        let inner: Vec<&mut Value> = match (keyword.as_str(), value) {
            ("properties", Value::Object(properties)) => properties.values_mut().collect(),
            ("items" | "additionalProperties", one) => vec![one],
            _ => Vec::new(),
        };
        for inner in inner.into_iter().filter_map(Value::as_object_mut) {
            complete(inner, header, version, false);
        }
    }
    let may_list_fields = version == Version::V3 || !is_set(schema, PRESERVE_UNKNOWN);
    if (is_root || is_set(schema, "x-kubernetes-embedded-resource"))
        && may_list_fields
        && let Value::Object(properties) = schema.entry("properties").or_insert_with(|| json!({}))
    {
        properties.extend(header.clone());
    }
}

/// Makes a schema one of version 2. kubectl must accept all that the server does, so the result may allow more.
fn reduce(schema: &mut Map<String, Value>) {
    if is_set(schema, "nullable") || is_set(schema, PRESERVE_UNKNOWN) {
        schema.remove("items");
        schema.remove("properties");
    }

    let is_typed = match schema.get("type").and_then(Value::as_str) {
        _ if is_set(schema, "nullable") => false,
        Some("array") => schema.get("items").is_some_and(Value::is_object),
        Some("object") => !is_set(schema, PRESERVE_UNKNOWN),
        // kubectl refuses the whole document for one type that it does not know.
        other => matches!(other, Some("string" | "integer" | "number" | "boolean")),
    };
    if !is_typed {
        schema.remove("type");
    }

    if let Some(Value::Array(mut required)) = schema.remove("required") {
        let of_field = |name: &Value| schema.get("properties")?.get(name.as_str()?);
        let is_nullable = |field: &Value| field["nullable"] == true;
        required.retain(|name| {
            !of_field(name)
                .or(schema.get("additionalProperties"))
                .is_some_and(is_nullable)
        });
        if !required.is_empty() {
            schema.insert("required".to_owned(), Value::Array(required));
        }
    }

    for keyword in ["$ref", "allOf", "anyOf", "default", "not", "nullable", "oneOf"] {
        schema.remove(keyword);
    }
}
