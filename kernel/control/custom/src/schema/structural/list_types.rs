//! Checks the keys by which server-side apply divides lists and maps: `x-kubernetes-list-type` and `x-kubernetes-map-type`.
use super::{LIST_KEYS, LIST_TYPE, MAP_TYPE, is_set};
use crate::schema::{report::Report, texts};
use sampan_kinds::schema::Path;
use serde_json::{Value, json};
use std::collections::HashSet;

pub fn check(schema: &Value, path: Path<'_>, report: &mut Report) {
    report.one_of(path.field(LIST_TYPE), &schema[LIST_TYPE], &["atomic", "set", "map"]);
    report.one_of(path.field(MAP_TYPE), &schema[MAP_TYPE], &["atomic", "granular"]);
    for (key, of) in [(LIST_TYPE, "array"), (MAP_TYPE, "object")] {
        if !schema[key].is_null() && schema["type"] != of {
            report.invalid(
                path.field("type"),
                &schema["type"],
                format_args!("must be {of} if {key} is specified"),
            );
        }
    }
    let of = &schema[LIST_TYPE];
    let items = &schema["items"];
    let keys = texts(&schema[LIST_KEYS]);
    if !keys.is_empty() && *of != "map" {
        report.invalid(
            path.field(LIST_TYPE),
            of,
            format_args!("must be map if {LIST_KEYS} is non-empty"),
        );
    }
    if (*of == "set" || *of == "map") && items["nullable"] == true {
        let detail = format_args!(
            "cannot be nullable when {LIST_TYPE} is {}",
            of.as_str().unwrap_or_default()
        );
        report.forbidden(path.field("items.nullable"), detail);
    }
    for (key, is_divided) in [
        (MAP_TYPE, items["type"] == "object" && items[MAP_TYPE] != "atomic"),
        (LIST_TYPE, is_set(&items[LIST_TYPE]) && items[LIST_TYPE] != "atomic"),
    ] {
        if *of == "set" && is_divided {
            let detail = format_args!("must be atomic as item of a list with {LIST_TYPE}=set");
            report.invalid(format_args!("{path}.items.{key}"), &items[key], detail);
        }
    }
    if *of == "map" {
        list_keys(&keys, items, path, report);
    }
}

/// Checks the keys of a list of the type `map`.
fn list_keys(keys: &[String], items: &Value, path: Path<'_>, report: &mut Report) {
    if keys.is_empty() {
        report.required(
            path.field(LIST_KEYS),
            &format!("must not be empty if {LIST_TYPE} is map"),
        );
    }
    if items["type"] != "object" {
        let detail = format_args!("must be object if parent array's {LIST_TYPE} is map");
        return report.invalid(path.field("items.type"), &items["type"], detail);
    }
    let required = texts(&items["required"]);
    let mut seen = HashSet::new();
    for key in keys {
        let property = &items["properties"][key];
        let at = format!("{path}.items.properties[{key}]");
        if property.is_null() {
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
        } else if property["type"] == "array" || property["type"] == "object" {
            let detail = format_args!("must be a scalar type if parent array's {LIST_TYPE} is map");
            report.invalid(format_args!("{at}.type"), &property["type"], detail);
        } else if property["nullable"] == true {
            report.forbidden(
                format_args!("{at}.nullable"),
                format_args!("this property is in {LIST_KEYS}, so it cannot be nullable"),
            );
        } else if !required.contains(key) && property["default"].is_null() {
            let detail =
                format!("this property is in {LIST_KEYS}, so it must have a default or be a required property");
            report.required(format_args!("{at}.default"), &detail);
        }
    }
}
