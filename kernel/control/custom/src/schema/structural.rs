//! Checks that the schema of a definition is structural: each field has a type, and `allOf`, `anyOf`, `oneOf` and `not` only
//! restrict values. Pruning, defaults and server-side apply rely on that.
mod list_types;

use super::{
    RESOURCE_FIELDS, SchemaNode, TYPES,
    report::Report,
    rules::{self, KEY as RULES, Place},
    validate::type_of,
};
use sampan_api::{MAX_OBJECT_BYTES, json::FieldValue};
use sampan_expressions::Budget;
use sampan_kinds::schema::Path;
use serde_json::{Value, json};
use std::collections::HashSet;

const EMBEDDED: &str = "x-kubernetes-embedded-resource";
const INT_OR_STRING: &str = "x-kubernetes-int-or-string";
const LIST_KEYS: &str = "x-kubernetes-list-map-keys";
const LIST_TYPE: &str = "x-kubernetes-list-type";
const MAP_TYPE: &str = "x-kubernetes-map-type";
const PRESERVE: &str = "x-kubernetes-preserve-unknown-fields";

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

struct Checker<'a> {
    report: &'a mut Report,
    /// The patterns that were compiled: generated schemas repeat them.
    patterns: HashSet<&'a str>,
}

impl<'a> Checker<'a> {
    fn root(&mut self, schema: &Value, path: Path<'_>) {
        if is_set(&schema["type"]) && schema["type"] != "object" {
            self.report
                .invalid(path.field("type"), &schema["type"], "must be object at the root");
        }
        if schema["nullable"] == true {
            self.report
                .forbidden(path.field("nullable"), "nullable cannot be true at the root");
        }
        if !schema["additionalProperties"].is_null() {
            self.report
                .forbidden(path.field("additionalProperties"), "must not be used at the root");
        }
        let metadata = &schema["properties"]["metadata"];
        let keys = |value: &Value| value.entries().map(|(key, _)| key.clone()).collect::<Vec<_>>();
        let restricts = keys(metadata)
            .iter()
            .any(|key| !["type", "properties", "description"].contains(&&**key))
            || keys(&metadata["properties"])
                .iter()
                .any(|name| !["name", "generateName"].contains(&&**name));
        if restricts {
            let detail =
                "must not specify anything other than name and generateName, but metadata is implicitly specified";
            self.report.forbidden(path.field("properties[metadata]"), detail);
        }
        self.resource(schema, path);
    }

    /// Checks the types of the fields that every resource has.
    fn resource(&mut self, schema: &Value, path: Path<'_>) {
        for (name, of) in RESOURCE_FIELDS.into_iter().zip(["string", "string", "object"]) {
            let given = &schema["properties"][name];
            if !given.is_null() && given["type"] != of {
                let field = format_args!("{path}.properties[{name}].type");
                self.report.invalid(field, &given["type"], format_args!("must be {of}"));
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
    fn node(&mut self, schema: &'a Value, path: Path<'_>, place: &str) {
        self.keys(schema, path);
        let of = &schema["type"];
        let values = &schema["additionalProperties"];
        let has_properties = schema["properties"].as_object().is_some_and(|all| !all.is_empty());
        if schema[EMBEDDED] == true {
            self.embedded(schema, path, has_properties);
        } else if !is_set(of) && schema[INT_OR_STRING] != true && schema[PRESERVE] != true {
            self.report
                .required(path.field("type"), &format!("must not be empty {place}"));
        }
        for key in [EMBEDDED, PRESERVE]
            .into_iter()
            .filter(|key| schema[INT_OR_STRING] == true && schema[key] == true)
        {
            self.report.invalid(
                path.field(key),
                &json!(true),
                format_args!("must be false if {INT_OR_STRING} is true"),
            );
        }
        if *of == "array" && schema["items"].is_null() {
            self.report.required(path.field("items"), "must be specified");
        }
        if has_properties && !values.is_null() && *values != true {
            let detail = "additionalProperties and properties are mutual exclusive";
            self.report.forbidden(path.field("additionalProperties"), detail);
        }
        list_types::check(schema, path, self.report);
        self.alternatives(schema, path, schema[INT_OR_STRING] == true);
        for (name, property) in schema["properties"].entries() {
            self.node(
                property,
                Path::Key(&path.field("properties"), name),
                "for specified object fields",
            );
        }
        for (key, place) in [
            ("additionalProperties", "for specified object fields"),
            ("items", "for specified array items"),
        ] {
            if schema[key].is_object() {
                self.node(&schema[key], path.field(key), place);
            }
        }
    }

    fn embedded(&mut self, schema: &Value, path: Path<'_>, has_properties: bool) {
        if schema["type"] != "object" {
            self.report
                .required(path.field("type"), &format!("must be object if {EMBEDDED} is true"));
        }
        if !has_properties && schema[PRESERVE] != true {
            let detail = format!("must not be empty if {EMBEDDED} is true without {PRESERVE}");
            self.report.required(path.field("properties"), &detail);
        }
        if !schema["additionalProperties"].is_null() {
            self.report.forbidden(
                path.field("additionalProperties"),
                format_args!("must not be used if {EMBEDDED} is set"),
            );
        }
        self.resource(schema, path);
    }

    /// Checks the `allOf`, `anyOf`, `oneOf` and `not` of a schema.
    fn alternatives(&mut self, schema: &'a Value, path: Path<'_>, may_be_int_or_string: bool) {
        let is_int_or_string =
            may_be_int_or_string && schema["anyOf"] == json!([{"type": "integer"}, {"type": "string"}]);
        for key in ["allOf", "anyOf", "oneOf"]
            .into_iter()
            .filter(|key| !(is_int_or_string && *key == "anyOf"))
        {
            for (at, one) in schema[key].indexed() {
                let is_first = may_be_int_or_string && (key, at) == ("allOf", 0);
                self.alternative(one, path.field(key).item(at), is_first);
            }
        }
        if schema["not"].is_object() {
            self.alternative(&schema["not"], path.field("not"), false);
        }
    }

    fn alternative(&mut self, schema: &'a Value, path: Path<'_>, may_be_int_or_string: bool) {
        self.keys(schema, path);
        for key in STRUCTURE.into_iter().filter(|key| is_set(&schema[key])) {
            self.report.forbidden(path.field(key), "must be empty to be structural");
        }
        self.alternatives(schema, path, may_be_int_or_string);
        for (name, property) in schema["properties"].entries() {
            let properties = path.field("properties");
            self.alternative(property, Path::Key(&properties, name), false);
        }
        if schema["items"].is_object() {
            self.alternative(&schema["items"], path.field("items"), false);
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
