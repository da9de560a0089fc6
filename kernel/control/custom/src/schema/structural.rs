//! Checks that the schema of a definition is structural: each field has a type, and `allOf`, `anyOf`, `oneOf` and `not` only
//! restrict values. Pruning, defaults and server-side apply rely on that.
mod list_types;

use super::{
    RESOURCE_FIELDS, SchemaNode, TYPES,
    report::Report,
    rules::{self, Place},
    validate::type_of,
};
use sampan_api::{
    MAX_OBJECT_BYTES,
    json::FieldValue,
    json_schema::{EMBEDDED, INT_OR_STRING, JsonSchema, LIST_KEYS, LIST_TYPE, MAP_TYPE, PRESERVE, RULES},
};
use sampan_expressions::Budget;
use sampan_kinds::schema::Path;
use serde_json::{Value, json};
use std::collections::HashSet;

/// Keys of JSON Schema that Kubernetes refuses.
const UNSUPPORTED: [&str; 7] = [
    "$ref",
    "$schema",
    "additionalItems",
    "definitions",
    "dependencies",
    "id",
    "patternProperties",
];

/// Keys that describe the structure, and so cannot be part of an alternative.
const STRUCTURE: [&str; 13] = [
    "additionalProperties",
    "default",
    "description",
    "nullable",
    "title",
    "type",
    EMBEDDED,
    INT_OR_STRING,
    LIST_KEYS,
    LIST_TYPE,
    MAP_TYPE,
    PRESERVE,
    RULES,
];

/// Limit of the reported unknown keys.
const MAX_UNKNOWN: usize = 100;

/// Checks the schema of a version.
pub fn check(schema: &Value, path: Path<'_>, report: &mut Report) {
    let schema = JsonSchema::new(schema);
    let known = report.causes.len();
    let mut checker = Checker {
        report,
        patterns: HashSet::new(),
    };
    checker.node(schema, path, "at the root");
    checker.root(schema, path);
    if report.causes.len() > known {
        return;
    }

    let root = SchemaNode::compile(schema, Place::ROOT, path, report);
    if root.rules_cost > rules::MAX_SCHEMA_COST {
        let what = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema";
        report.forbidden(path, rules::too_costly(what, root.rules_cost, rules::MAX_SCHEMA_COST));
    }
    defaults(&root, path, &mut Budget::default(), report);
}

/// Adds the paths of the keys that schemas do not have.
pub fn unknown_keys(schema: &Value, path: Path<'_>, unknown: &mut Vec<String>) {
    for (key, value) in schema.entries() {
        let path = path.field(key);
        match (key.as_str(), value) {
            ("properties", Value::Object(all)) => {
                all.iter()
                    .for_each(|(name, one)| unknown_keys(one, path.field(name), unknown));
            }
            ("allOf" | "anyOf" | "oneOf", Value::Array(all)) => {
                all.iter()
                    .enumerate()
                    .for_each(|(at, one)| unknown_keys(one, path.item(at), unknown));
            }
            ("additionalProperties" | "items" | "not", _) => unknown_keys(value, path, unknown),
            (key, _) if types_of_key(key).is_some() || UNSUPPORTED.contains(&key) => {}
            _ => unknown.extend((unknown.len() < MAX_UNKNOWN).then(|| path.to_string())),
        }
    }
}

/// Returns the types that the value of a key may have; `None` for an unknown key.
fn types_of_key(key: &str) -> Option<&'static [&'static str]> {
    Some(match key {
        "description" | "format" | "pattern" | "title" | "type" | LIST_TYPE | MAP_TYPE => &["string"],
        "exclusiveMaximum" | "exclusiveMinimum" | "nullable" | "uniqueItems" => &["boolean"],
        EMBEDDED | INT_OR_STRING | PRESERVE => &["boolean"],
        "maxItems" | "maxLength" | "maxProperties" | "minItems" | "minLength" | "minProperties" => &["integer"],
        "maximum" | "minimum" | "multipleOf" => &["number", "integer"],
        "allOf" | "anyOf" | "enum" | "oneOf" | "required" | LIST_KEYS | RULES => &["array"],
        "externalDocs" | "items" | "not" | "properties" => &["object"],
        "additionalProperties" => &["object", "boolean"],
        "default" | "example" => &TYPES,
        _ => return None,
    })
}

/// Returns whether a key asks for something.
fn is_set(value: &Value) -> bool {
    !value.is_null() && *value != false && *value != "" && *value != json!([])
}

fn restricts_more_than_names(metadata: JsonSchema<'_>) -> bool {
    let mut keys = metadata.json().entries().map(|(key, _)| key.as_str());
    let mut fields = metadata.properties().keys();
    keys.any(|key| !["type", "properties", "description"].contains(&key))
        || fields.any(|name| !["name", "generateName"].contains(&name))
}

struct Checker<'a> {
    report: &'a mut Report,
    /// The patterns that were compiled: generated schemas repeat them.
    patterns: HashSet<&'a str>,
}

impl<'a> Checker<'a> {
    fn root(&mut self, schema: JsonSchema<'_>, path: Path<'_>) {
        if is_set(schema.type_json()) && schema.type_() != "object" {
            self.report
                .invalid(path.field("type"), schema.type_json(), "must be object at the root");
        }
        if schema.is_nullable() {
            self.report
                .forbidden(path.field("nullable"), "nullable cannot be true at the root");
        }
        if schema.additional_properties().is_set() {
            self.report
                .forbidden(path.field("additionalProperties"), "must not be used at the root");
        }

        if restricts_more_than_names(schema.property("metadata")) {
            let detail =
                "must not specify anything other than name and generateName, but metadata is implicitly specified";
            self.report.forbidden(path.field("properties[metadata]"), detail);
        }
        self.resource(schema, path);
    }

    /// Checks the types of the fields that every resource has.
    fn resource(&mut self, schema: JsonSchema<'_>, path: Path<'_>) {
        for (name, of) in RESOURCE_FIELDS.into_iter().zip(["string", "string", "object"]) {
            let given = schema.property(name);
            if given.is_set() && given.type_() != of {
                let field = format_args!("{path}.properties[{name}].type");
                self.report
                    .invalid(field, given.type_json(), format_args!("must be {of}"));
            }
        }
    }

    /// Checks the keys of a schema or alternative one by one.
    fn keys(&mut self, schema: &'a Value, path: Path<'_>) {
        let Value::Object(keys) = schema else {
            return self.report.invalid(path, schema, "must be a schema object");
        };

        for (key, value) in keys.iter().filter(|(_, value)| !value.is_null()) {
            let path = path.field(key);
            let is_texts = || value.as_array().is_some_and(|items| items.iter().all(Value::is_string));
            match (key.as_str(), types_of_key(key)) {
                (key, _) if UNSUPPORTED.contains(&key) => {
                    self.report.forbidden(path, format_args!("{key} is not supported"))
                }
                ("items", _) if value.is_array() => self
                    .report
                    .forbidden(path, "items must be a schema object and not an array"),
                (_, Some(types)) if !types.contains(&type_of(value)) => {
                    self.report
                        .invalid(path, value, format_args!("must be of type {}", types[0]));
                }
                (_, Some(["integer"])) if !value.is_u64() => self.report.invalid(path, value, "must not be negative"),
                ("required" | LIST_KEYS, _) if !is_texts() => {
                    self.report.invalid(path, value, "must be a list of strings")
                }
                ("multipleOf", _) if value.as_f64() <= Some(0.0) => {
                    self.report.invalid(path, value, "must be positive")
                }
                ("uniqueItems", _) if *value == true => {
                    let detail = "uniqueItems cannot be set to true since the runtime complexity becomes quadratic";
                    self.report.forbidden(path, detail);
                }
                ("type", _) if is_set(value) => self.report.one_of(path, value, &TYPES),
                (PRESERVE, _) if *value == false => self.report.invalid(path, value, "must be true or undefined"),
                ("pattern", _) => {
                    let source = value.as_str().filter(|source| self.patterns.insert(source));
                    if let Some(Err(why)) = source.map(sampan_expressions::regex) {
                        self.report.invalid(
                            path,
                            value,
                            format_args!("must be a valid regular expression, but isn't: {why}"),
                        );
                    }
                }
                _ => {}
            }
        }
    }

    /// Checks a schema and all below it. `place` ends the message about a missing type.
    fn node(&mut self, schema: JsonSchema<'a>, path: Path<'_>, place: &str) {
        self.keys(schema.json(), path);
        self.structure(schema, path, place);
        list_types::check(schema, path, self.report);
        self.alternatives(schema, path, schema.is_int_or_string());

        let of_field = "for specified object fields";
        for (name, property) in schema.properties().iter() {
            self.node(property, Path::Key(&path.field("properties"), name), of_field);
        }
        for (key, child, place) in [
            ("additionalProperties", schema.additional_properties(), of_field),
            ("items", schema.items(), "for specified array items"),
        ] {
            if child.is_schema() {
                self.node(child, path.field(key), place);
            }
        }
    }

    /// Checks that a schema gives its value exactly one structure.
    fn structure(&mut self, schema: JsonSchema<'_>, path: Path<'_>, place: &str) {
        if schema.is_embedded_resource() {
            self.embedded(schema, path);
        } else if !is_set(schema.type_json()) && !schema.is_int_or_string() && !schema.preserves_unknown_fields() {
            self.report
                .required(path.field("type"), &format!("must not be empty {place}"));
        }

        for (key, is_true) in [
            (EMBEDDED, schema.is_embedded_resource()),
            (PRESERVE, schema.preserves_unknown_fields()),
        ] {
            if is_true && schema.is_int_or_string() {
                let detail = format_args!("must be false if {INT_OR_STRING} is true");
                self.report.invalid(path.field(key), &json!(true), detail);
            }
        }

        if schema.type_() == "array" && !schema.items().is_set() {
            self.report.required(path.field("items"), "must be specified");
        }

        let values = schema.additional_properties();
        if !schema.properties().is_empty() && values.is_set() && *values.json() != true {
            let detail = "additionalProperties and properties are mutual exclusive";
            self.report.forbidden(path.field("additionalProperties"), detail);
        }
    }

    fn embedded(&mut self, schema: JsonSchema<'_>, path: Path<'_>) {
        if schema.type_() != "object" {
            self.report
                .required(path.field("type"), &format!("must be object if {EMBEDDED} is true"));
        }
        if schema.properties().is_empty() && !schema.preserves_unknown_fields() {
            let detail = format!("must not be empty if {EMBEDDED} is true without {PRESERVE}");
            self.report.required(path.field("properties"), &detail);
        }
        if schema.additional_properties().is_set() {
            self.report.forbidden(
                path.field("additionalProperties"),
                format_args!("must not be used if {EMBEDDED} is set"),
            );
        }
        self.resource(schema, path);
    }

    /// Checks the `allOf`, `anyOf`, `oneOf` and `not` of a schema.
    fn alternatives(&mut self, schema: JsonSchema<'a>, path: Path<'_>, may_be_int_or_string: bool) {
        let is_int_or_string =
            may_be_int_or_string && *schema.any_of().json() == json!([{"type": "integer"}, {"type": "string"}]);
        for (key, list) in [
            ("allOf", schema.all_of()),
            ("anyOf", schema.any_of()),
            ("oneOf", schema.one_of()),
        ] {
            if is_int_or_string && key == "anyOf" {
                continue;
            }
            for (at, one) in list.iter().enumerate() {
                let is_first = may_be_int_or_string && (key, at) == ("allOf", 0);
                self.alternative(one, path.field(key).item(at), is_first);
            }
        }

        if schema.negation().is_schema() {
            self.alternative(schema.negation(), path.field("not"), false);
        }
    }

    fn alternative(&mut self, schema: JsonSchema<'a>, path: Path<'_>, may_be_int_or_string: bool) {
        self.keys(schema.json(), path);
        for key in STRUCTURE.into_iter().filter(|key| is_set(&schema.json()[key])) {
            self.report.forbidden(path.field(key), "must be empty to be structural");
        }
        self.alternatives(schema, path, may_be_int_or_string);

        for (name, property) in schema.properties().iter() {
            let properties = path.field("properties");
            self.alternative(property, Path::Key(&properties, name), false);
        }
        if schema.items().is_schema() {
            self.alternative(schema.items(), path.field("items"), false);
        }
    }
}

/// Checks that each default is a valid value of its field.
fn defaults(node: &SchemaNode, path: Path<'_>, budget: &mut Budget, report: &mut Report) {
    if let Some((default, _)) = &node.default {
        let mut value = default.clone();
        let mut unknown = Vec::new();
        let path = path.field("default");
        let mut room = MAX_OBJECT_BYTES;
        node.prune_value(&mut value, path, false, &mut unknown);
        if !unknown.is_empty() {
            report.invalid(path, default, "must not have unknown fields");
        } else if node.set_defaults(&mut value, &mut room).is_none() {
            report.invalid(
                path,
                default,
                "is larger than an object may be, with the defaults of its fields",
            );
        } else {
            node.check(&value, None, path, report);
            rules::Evaluation { report, budget }.run(node, &value, None, false, path);
        }
    }
    for (name, property) in &node.properties {
        defaults(property, Path::Key(&path.field("properties"), name), budget, report);
    }
    for (key, child) in [("additionalProperties", &node.values), ("items", &node.items)] {
        child
            .iter()
            .for_each(|child| defaults(child, path.field(key), budget, report));
    }
}
