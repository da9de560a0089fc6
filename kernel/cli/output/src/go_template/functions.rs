//! The functions of Go templates, and how values are compared.
use super::{
    Failed, Function, printf,
    value::{Found, is_true, owned, plain, present, text, type_of},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;
use std::{borrow::Cow, cmp::Ordering};

pub(super) fn call<'a>(function: Function, arguments: Vec<Found<'a>>) -> Result<Found<'a>, Failed> {
    let result: Value = match (function, arguments.as_slice()) {
        (Function::Not, [value]) => (!is_true(value)).into(),
        (Function::Eq, [first, others @ ..]) if !others.is_empty() => {
            let mut is_any = false;
            for other in others {
                is_any |= is_equal(first, other)?;
            }
            is_any.into()
        }
        (Function::Ne, [one, other]) => (!is_equal(one, other)?).into(),
        (Function::Lt, [one, other]) => compare(one, other)?.is_lt().into(),
        (Function::Le, [one, other]) => compare(one, other)?.is_le().into(),
        (Function::Gt, [one, other]) => compare(one, other)?.is_gt().into(),
        (Function::Ge, [one, other]) => compare(one, other)?.is_ge().into(),
        (Function::Len, [value]) => length(value)?.into(),
        (Function::Index, [value, keys @ ..]) => return index(value, keys),
        (Function::Exists, [value, keys @ ..]) => index(value, keys).is_ok_and(|found| found.is_some()).into(),
        (Function::Print, values) => joined(values).into(),
        (Function::Println, values) => (values.iter().map(text).collect::<Vec<_>>().join(" ") + "\n").into(),
        (Function::Printf, [format, values @ ..]) => printf::format(&text(format), values)?.into(),
        (Function::Base64Decode, [value]) => decode(value)?.into(),
        _ => {
            let message = format!("{function:?}: wrong number of arguments: {}", arguments.len());
            return Err(Failed(message.to_lowercase()));
        }
    };
    Ok(Some(Cow::Owned(result)))
}

/// Joins values as `print` does: with a space between two that are no texts.
fn joined(values: &[Found<'_>]) -> String {
    let is_text = |value: &Found<'_>| matches!(value.as_deref(), Some(Value::String(_)));
    let mut out = String::new();
    for (at, value) in values.iter().enumerate() {
        if at > 0 && !is_text(&values[at - 1]) && !is_text(value) {
            out.push(' ');
        }
        out.push_str(&text(value));
    }
    out
}

fn mismatch(one: &Value, other: &Value) -> Failed {
    Failed(format!("{} and {} cannot be compared", type_of(one), type_of(other)))
}

fn is_equal(one: &Found<'_>, other: &Found<'_>) -> Result<bool, Failed> {
    match (one.as_deref(), other.as_deref()) {
        (Some(one), Some(other)) => match (one, other) {
            (Value::Number(a), Value::Number(b)) => Ok(a == b || a.as_f64() == b.as_f64()),
            (Value::String(_), Value::String(_)) | (Value::Bool(_), Value::Bool(_)) => Ok(one == other),
            _ => Err(mismatch(one, other)),
        },
        (one, other) => Ok(one.is_none() && other.is_none()),
    }
}

fn compare(one: &Found<'_>, other: &Found<'_>) -> Result<Ordering, Failed> {
    let one = one.as_deref();
    let other = other.as_deref();
    let one = one.unwrap_or(&Value::Null);
    let other = other.unwrap_or(&Value::Null);
    match (one, other) {
        (Value::Number(a), Value::Number(b)) => {
            let a = a.as_f64().unwrap_or_default();
            let b = b.as_f64().unwrap_or_default();
            Ok(a.total_cmp(&b))
        }
        (Value::String(a), Value::String(b)) => Ok(a.cmp(b)),
        _ => Err(mismatch(one, other)),
    }
}

fn length(value: &Found<'_>) -> Result<usize, Failed> {
    match value.as_deref() {
        Some(Value::String(text)) => Ok(text.len()),
        Some(Value::Array(list)) => Ok(list.len()),
        Some(Value::Object(map)) => Ok(map.len()),
        other => Err(Failed(format!("len of {}", type_of(other.unwrap_or(&Value::Null))))),
    }
}

/// Returns the entry of nested lists and objects. An object without the key has no value there.
fn index<'a>(value: &Found<'a>, keys: &[Found<'_>]) -> Result<Found<'a>, Failed> {
    let mut value = value.clone();
    for key in keys {
        let key = key.as_deref().unwrap_or(&Value::Null);
        value = match (value, key) {
            (Some(Cow::Borrowed(Value::Object(map))), Value::String(name)) => map.get(name).and_then(present),
            (Some(Cow::Owned(Value::Object(map))), Value::String(name)) => map.get(name).cloned().and_then(owned),
            (Some(Cow::Borrowed(Value::Array(list))), Value::Number(_)) => present(&list[place(key, list.len())?]),
            (Some(Cow::Owned(Value::Array(list))), Value::Number(_)) => owned(list[place(key, list.len())?].clone()),
            (value, key) => {
                let value = value.as_deref().unwrap_or(&Value::Null);
                return Err(Failed(format!("{} has no index {}", type_of(value), plain(key))));
            }
        };
    }
    Ok(value)
}

/// Converts an index of a list.
fn place(key: &Value, length: usize) -> Result<usize, Failed> {
    let place = key.as_u64().and_then(|place| usize::try_from(place).ok());
    place
        .filter(|place| *place < length)
        .ok_or_else(|| Failed(format!("index {key} is out of range: the list has {length} entries")))
}

fn decode(value: &Found<'_>) -> Result<String, Failed> {
    let bytes = STANDARD.decode(text(value));
    let bytes = bytes.map_err(|error| Failed(format!("base64decode: {error}")))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
