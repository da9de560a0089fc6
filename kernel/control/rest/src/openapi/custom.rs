//! The definitions of custom kinds: the schema of the CustomResourceDefinition, with the fields that every object has.
use super::{
    Version,
    built_in::{Definitions, KIND_EXTENSION, group_version_kind, reversed_name},
};
use sampan_api::{json_schema::JsonSchema, rpc};
use serde_json::{Map, Value, json};

/// Adds the definition of a custom kind, and returns its name.
pub fn define(definitions: &mut Definitions, kind: &rpc::Kind) -> String {
    let name = reversed_name(kind);
    definitions.add(&name, |definitions| {
        let mut schema = Value::Object(serde_json::from_slice(&kind.schema).unwrap_or_default());
        let is_open = schema == json!({}) || JsonSchema::new(&schema).preserves_unknown_fields();
        if is_open && definitions.version == Version::V2 {
            schema = json!({});
        } else {
            let header = definitions.header();
            complete(&mut schema, &header, definitions.version, true);
        }

        schema["type"] = json!("object");
        schema[KIND_EXTENSION] = json!([group_version_kind(&kind.api_version, &kind.kind)]);
        schema
    });
    name
}

/// Adds the `header` to the root and to embedded objects, and removes what this version of OpenAPI cannot express.
fn complete(schema: &mut Value, header: &Map<String, Value>, version: Version, is_root: bool) {
    if version == Version::V2 {
        reduce(schema);
    }

    let given = JsonSchema::new(schema);
    let is_resource = is_root || given.is_embedded_resource();
    let may_list_fields = version == Version::V3 || !given.preserves_unknown_fields();
    let Some(keywords) = schema.as_object_mut() else {
        return;
    };

    for (keyword, value) in keywords.iter_mut() {
        let inner: Vec<&mut Value> = match (keyword.as_str(), value) {
            ("properties", Value::Object(properties)) => properties.values_mut().collect(),
            ("items" | "additionalProperties", one) => vec![one],
            _ => Vec::new(),
        };
        for inner in inner {
            complete(inner, header, version, false);
        }
    }

    if is_resource
        && may_list_fields
        && let Value::Object(properties) = keywords.entry("properties").or_insert_with(|| json!({}))
    {
        properties.extend(header.clone());
    }
}

/// Makes a schema one of version 2. kubectl must accept all that the server does, so the result may allow more.
fn reduce(schema: &mut Value) {
    let given = JsonSchema::new(schema);
    if given.is_nullable() || given.preserves_unknown_fields() {
        remove(schema, &["items", "properties"]);
    }
    if !has_v2_type(JsonSchema::new(schema)) {
        remove(schema, &["type"]);
    }

    let required = never_null(JsonSchema::new(schema));
    if required.is_empty() {
        remove(schema, &["required"]);
    } else {
        schema["required"] = required.into();
    }
    remove(
        schema,
        &["$ref", "allOf", "anyOf", "default", "not", "nullable", "oneOf"],
    );
}

/// Returns whether version 2 can state the type of a schema.
fn has_v2_type(schema: JsonSchema<'_>) -> bool {
    match schema.type_() {
        _ if schema.is_nullable() => false,
        "array" => schema.items().is_schema(),
        "object" => !schema.preserves_unknown_fields(),
        // kubectl refuses the whole document for one type that it does not know.
        other => matches!(other, "string" | "integer" | "number" | "boolean"),
    }
}

/// Returns the names of the required fields that are not nullable.
fn never_null(schema: JsonSchema<'_>) -> Vec<String> {
    let is_nullable = |name: &str| {
        let field = schema.properties().get(name);
        field.unwrap_or(schema.additional_properties()).is_nullable()
    };
    let required = schema.required().iter();
    required.filter(|name| !is_nullable(name)).map(str::to_owned).collect()
}

fn remove(schema: &mut Value, unwanted: &[&str]) {
    if let Some(keywords) = schema.as_object_mut() {
        keywords.retain(|keyword, _| !unwanted.contains(&keyword.as_str()));
    }
}
