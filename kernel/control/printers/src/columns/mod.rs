//! Columns of tables, and the formats of the cells that many kinds share. `sampan-kinds` has the columns of each built-in kind.
mod custom;
mod fields;

pub use custom::CustomColumns;
pub use fields::{Chosen, Fields, WHOLE};

use crate::{
    Moment,
    json::{is_true, plain},
};
use sampan_api::views::metadata_of;
use sampan_api::{json::FieldValue, views::LabelSelector};
use serde_json::Value;

/// A column, and the function that formats its cells.
pub struct Column {
    pub name: &'static str,
    /// True if only `-o wide` shows the column.
    pub wide: bool,
    pub cell: fn(&Value, Moment) -> String,
}

pub const fn standard(name: &'static str, cell: fn(&Value, Moment) -> String) -> Column {
    Column {
        name,
        wide: false,
        cell,
    }
}

pub const fn wide(name: &'static str, cell: fn(&Value, Moment) -> String) -> Column {
    Column { name, wide: true, cell }
}

pub const NAME: Column = standard("NAME", |o, _| metadata_of(o).name().to_owned());
pub const AGE: Column = standard("AGE", |o, now| now.age(o));
pub const CREATED_AT: Column = standard("CREATED AT", |o, _| {
    metadata_of(o).creation_timestamp().unwrap_or_default().to_owned()
});

/// Maximum number of hosts, endpoints and ports in a cell.
pub const SHOWN: usize = 3;

/// Joins the first elements and adds the number of the others; returns `none` for an empty list.
pub fn first(all: impl Iterator<Item = String>, none: &str) -> String {
    let all: Vec<String> = all.collect();
    match all.split_at_checked(SHOWN) {
        Some((shown, rest)) if !rest.is_empty() => format!("{} + {} more...", shown.join(","), rest.len()),
        _ => or_else(&all.join(","), none),
    }
}

/// Returns the text, or `other` if it is empty.
pub fn or_else(text: &str, other: &str) -> String {
    if text.is_empty() {
        other.to_owned()
    } else {
        text.to_owned()
    }
}

/// Returns the text, or `<none>` if it is empty.
pub fn or_none(text: &str) -> String {
    or_else(text, "<none>")
}

/// Formats labels as `a=1,b=2`, or `<none>`.
pub fn joined(labels: &Value) -> String {
    let pairs: Vec<String> = labels
        .entries()
        .map(|(key, value)| format!("{key}={}", plain(value)))
        .collect();
    or_none(&pairs.join(","))
}

/// Formats a label selector in the syntax of `-l`.
pub fn selector(selector: &Value) -> String {
    let selector = LabelSelector::new(selector);
    let labels = selector.match_labels().json().entries();
    let equal = labels.map(|(key, value)| format!("{key}={}", plain(value)));

    let expressions = selector.match_expressions().iter().map(|expression| {
        let key = expression.key();
        let values: Vec<_> = expression.values().as_slice().iter().map(plain).collect();
        match expression.operator() {
            "In" => format!("{key} in ({})", values.join(",")),
            "NotIn" => format!("{key} notin ({})", values.join(",")),
            "DoesNotExist" => format!("!{key}"),
            _ => key.to_owned(),
        }
    });
    or_none(&equal.chain(expressions).collect::<Vec<_>>().join(","))
}

/// Returns the first twelve digits of a digest.
pub fn short_digest(digest: &str) -> String {
    digest
        .strip_prefix("sha256:")
        .unwrap_or(digest)
        .chars()
        .take(12)
        .collect()
}

/// Reports whether a pod is ready.
pub fn pod_is_ready(pod: &Value) -> bool {
    is_true(pod, "Ready")
}
