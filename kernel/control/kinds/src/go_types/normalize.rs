//! Gives values the form in which Kubernetes stores them: without the zeros that Go leaves out, and with times that Go reads.
use super::{
    fields_of,
    table::{Field, Type},
};
use crate::Document;
use serde_json::Value;

/// Normalizes the fields that differ from the stored ones. A status keeps its zeros, as those of Sampan's controllers do.
pub fn normalize(stored: Option<&Document>, next: &mut Document) {
    for (name, field) in fields_of(next) {
        if stored.is_some_and(|stored| stored.has_same(next, name)) {
            continue;
        }
        if field.omits(&next[name]) {
            next.remove(name);
        }
        next.update(name, |value| normalize_value(field, value, name != "status"));
    }
}

/// Returns whether the value has changed.
fn normalize_value(field: Field, value: &mut Value, drops_zeros: bool) -> bool {
    let (field, mut changed) = (field.alternative(value), false);
    match value {
        Value::Array(items) => {
            for item in items {
                changed |= normalize_value(field.item(), item, drops_zeros);
            }
        }
        Value::Object(members) => members.retain(|name, value| {
            let Some(member) = field.member(name) else { return true };
            let is_omitted = drops_zeros && member.omits(value);
            changed |= is_omitted || normalize_value(member, value, drops_zeros);
            !is_omitted
        }),
        Value::String(text) => {
            if let Some(normal) = normal_text(field.value, text).filter(|normal| normal != text) {
                (*text, changed) = (normal, true);
            }
        }
        // Go reads a null in a map as a zero, and other readers fail on it.
        Value::Null if field.name.is_none() => {
            let zero = match field.value {
                Type::String | Type::Bytes => "",
                Type::Quantity => "0",
                Type::Time => ZERO_TIME,
                _ => return false,
            };
            (*value, changed) = (zero.into(), true);
        }
        _ => {}
    }
    changed
}

/// Go writes this time as null.
pub(super) const ZERO_TIME: &str = "0001-01-01T00:00:00Z";

/// Returns a time or base64 as Go writes it; `None` for a text that stays as it is.
pub(super) fn normal_text(of: Type, text: &str) -> Option<String> {
    let time = || text.parse::<jiff::Timestamp>().ok();
    match of {
        Type::Time => Some(format!("{:.0}", time()?)),
        Type::MicroTime => Some(format!("{:.6}", time()?)),
        Type::Bytes if text.contains('\n') || text.contains('\r') => Some(text.replace(['\r', '\n'], "")),
        _ => None,
    }
}
