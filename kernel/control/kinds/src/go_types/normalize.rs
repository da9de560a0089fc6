//! Gives values the form in which Kubernetes stores them: without the zeros that Go leaves out, and with times that Go reads.
use super::{
    fields_of,
    table::{Field, Type},
};
use crate::Document;
use base64::{
    Engine, alphabet,
    engine::{GeneralPurpose, GeneralPurposeConfig, general_purpose::STANDARD},
};
use serde_json::{Map, Value};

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
    let field = field.alternative(value);
    let mut changed = false;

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
        // Go reads a null in a list or map as a zero, and other readers fail on it.
        Value::Null if field.name.is_none() => {
            *value = match field.value {
                Type::String | Type::Bytes => "".into(),
                Type::Quantity => "0".into(),
                Type::Time => ZERO_TIME.into(),
                Type::Int32 | Type::Int64 => 0.into(),
                _ if field.has_members() => Value::Object(Map::new()),
                _ => return false,
            };
            changed = true;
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
        Type::Bytes => without_spare_bits(text),
        _ => None,
    }
}

/// Go ignores the bits of the last character that belong to no byte, and other decoders refuse them.
fn without_spare_bits(text: &str) -> Option<String> {
    const AS_IN_GO: GeneralPurpose = GeneralPurpose::new(
        &alphabet::STANDARD,
        GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
    );
    let (start, end) = text.split_at_checked(text.len().checked_sub(4)?)?;
    let normal = STANDARD.encode(AS_IN_GO.decode(end).ok()?);
    (normal != end).then(|| format!("{start}{normal}"))
}
