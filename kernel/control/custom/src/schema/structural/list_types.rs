//! Checks the keys by which server-side apply divides lists and maps: `x-kubernetes-list-type` and `x-kubernetes-map-type`.
use super::is_set;
use crate::schema::{report::Report, texts};
use sampan_api::json_schema::{JsonSchema, LIST_KEYS, LIST_TYPE, MAP_TYPE};
use sampan_kinds::schema::Path;
use serde_json::json;
use std::collections::HashSet;

pub fn check(schema: JsonSchema<'_>, path: Path<'_>, report: &mut Report) {
    // Messages show a value as it is written, whatever its type.
    let written = schema.json();
    report.one_of(path.field(LIST_TYPE), &written[LIST_TYPE], &["atomic", "set", "map"]);
    report.one_of(path.field(MAP_TYPE), &written[MAP_TYPE], &["atomic", "granular"]);
    for (key, of) in [(LIST_TYPE, "array"), (MAP_TYPE, "object")] {
        if !written[key].is_null() && schema.type_() != of {
            let detail = format_args!("must be {of} if {key} is specified");
            report.invalid(path.field("type"), schema.type_json(), detail);
        }
    }

    let of = schema.list_type();
    let items = schema.items();
    let keys = texts(schema.list_keys().json());
    if !keys.is_empty() && of != "map" {
        let detail = format_args!("must be map if {LIST_KEYS} is non-empty");
        report.invalid(path.field(LIST_TYPE), &written[LIST_TYPE], detail);
    }
    if matches!(of, "set" | "map") && items.is_nullable() {
        let detail = format_args!("cannot be nullable when {LIST_TYPE} is {of}");
        report.forbidden(path.field("items.nullable"), detail);
    }

    match of {
        "set" => set_items(items, path, report),
        "map" => list_keys(&keys, items, path, report),
        _ => {}
    }
}

/// Checks that the items of a list of the type `set` are atomic.
fn set_items(items: JsonSchema<'_>, path: Path<'_>, report: &mut Report) {
    let written = items.json();
    for (key, is_divided) in [
        (MAP_TYPE, items.type_() == "object" && items.map_type() != "atomic"),
        (LIST_TYPE, is_set(&written[LIST_TYPE]) && items.list_type() != "atomic"),
    ] {
        if is_divided {
            let detail = format_args!("must be atomic as item of a list with {LIST_TYPE}=set");
            report.invalid(format_args!("{path}.items.{key}"), &written[key], detail);
        }
    }
}

/// Checks the keys of a list of the type `map`.
fn list_keys(keys: &[String], items: JsonSchema<'_>, path: Path<'_>, report: &mut Report) {
    if keys.is_empty() {
        report.required(
            path.field(LIST_KEYS),
            &format!("must not be empty if {LIST_TYPE} is map"),
        );
    }
    if items.type_() != "object" {
        let detail = format_args!("must be object if parent array's {LIST_TYPE} is map");
        return report.invalid(path.field("items.type"), items.type_json(), detail);
    }

    let mut seen = HashSet::new();
    for key in keys {
        let property = items.property(key);
        let at = format!("{path}.items.properties[{key}]");
        if !property.is_set() {
            report.invalid(
                path.field(LIST_KEYS),
                &json!(keys),
                "entries must all be names of item properties",
            );
        } else if !seen.insert(key) {
            report.invalid(
                path.field(LIST_KEYS),
                &json!(keys),
                "must not contain duplicate entries",
            );
        } else if matches!(property.type_(), "array" | "object") {
            let detail = format_args!("must be a scalar type if parent array's {LIST_TYPE} is map");
            report.invalid(format_args!("{at}.type"), property.type_json(), detail);
        } else if property.is_nullable() {
            report.forbidden(
                format_args!("{at}.nullable"),
                format_args!("this property is in {LIST_KEYS}, so it cannot be nullable"),
            );
        } else if !items.required().contains(key) && property.default_value().is_null() {
            let detail =
                format!("this property is in {LIST_KEYS}, so it must have a default or be a required property");
            report.required(format_args!("{at}.default"), &detail);
        }
    }
}
