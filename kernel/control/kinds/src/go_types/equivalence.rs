//! Compares a stored value with a written one as Go's types hold them. Controllers and the state compare JSON, so an
//! equivalent value must keep its stored form: another form would raise the generation, and replace pods.
use super::{
    fields_of,
    normalize::{ZERO_TIME, normal_text},
    status_of,
    table::{Field, Shape, Table, Type},
};
use crate::{Document, FieldValue};
use sampan_api::{Object, quantity};
use serde_json::Value;
use std::collections::{BTreeSet, HashMap};

/// Returns whether `next` says the same as `stored`. It may lack the fields that Go does not know.
fn is_equivalent(field: Field, stored: &Value, next: &Value) -> bool {
    let field = field.alternative(if next.is_null() { stored } else { next });
    match (stored, next) {
        _ if field.value == Type::Json && field.shape == Shape::One => is_same_json(stored, next),
        (Value::Null, other) | (other, Value::Null) => is_unset(field, other),
        (Value::Array(stored), Value::Array(next)) => {
            let mut pairs = stored.iter().zip(next);
            stored.len() == next.len() && pairs.all(|(stored, next)| is_equivalent(field.item(), stored, next))
        }
        (Value::Object(before), Value::Object(after)) if field.has_members() => {
            let added = after.keys().filter(|name| !before.contains_key(*name));
            let mut names = before.keys().chain(added);
            (field.shape != Shape::Map || before.keys().eq(after.keys()))
                && names.all(|name| is_same_member(field.member(name), &stored[name], &next[name]))
        }
        _ => stored == next || canonical(field.value, stored) == canonical(field.value, next),
    }
}

/// Compares untyped JSON. Go reads a number as an `int64`, or else as a `float64`, and writes `1.0` as `1`.
fn is_same_json(stored: &Value, next: &Value) -> bool {
    match (stored, next) {
        (Value::Number(stored), Value::Number(next)) if !(stored.is_i64() && next.is_i64()) => {
            stored.as_f64() == next.as_f64()
        }
        (Value::Array(stored), Value::Array(next)) => {
            stored.len() == next.len() && stored.iter().zip(next).all(|(stored, next)| is_same_json(stored, next))
        }
        (Value::Object(stored), Value::Object(next)) => {
            let is_kept = |(name, value)| next.get::<String>(name).is_some_and(|next| is_same_json(value, next));
            stored.len() == next.len() && stored.iter().all(is_kept)
        }
        _ => stored == next,
    }
}

fn is_same_member(member: Option<Field>, stored: &Value, next: &Value) -> bool {
    stored == next || member.map_or(next.is_null(), |member| is_equivalent(member, stored, next))
}

fn canonical(of: Type, value: &Value) -> Value {
    let canonical = match (of, value) {
        (Type::Double, _) => value.as_f64().map(Value::from),
        (Type::Quantity, Value::Number(number)) => quantity::canonical(&number.to_string()).ok().map(Value::from),
        (Type::Quantity, Value::String(text)) => quantity::canonical(text).ok().map(Value::from),
        (_, Value::String(text)) => normal_text(of, text).map(Value::from),
        _ => None,
    };
    canonical.unwrap_or_else(|| value.clone())
}

/// Returns whether Go holds the same for this value as for an absent field.
fn is_unset(field: Field, value: &Value) -> bool {
    match (field.shape, value) {
        (_, Value::Null) => true,
        (Shape::List, _) => value.as_array().is_some_and(Vec::is_empty),
        (Shape::Map, _) => value.as_object().is_some_and(serde_json::Map::is_empty),
        _ if field.value == Type::Time => value == ZERO_TIME,
        _ if field.is_pointer => false,
        (_, Value::Object(members)) if field.has_members() => members
            .iter()
            .all(|(name, value)| field.member(name).is_some_and(|member| is_unset(member, value))),
        _ if field.value == Type::Quantity => canonical(field.value, value) == "0",
        _ => field.is_zero(value),
    }
}

pub fn is_same_template(stored: &Value, next: &Value) -> bool {
    let table = Table::get();
    let field = table
        .find("v1", "PodTemplate")
        .and_then(|of| table.field(of, "template"));
    is_same_member(field.copied(), stored, next)
}

/// Gives each field, and each field of the spec, its stored form if that is equivalent. A changed one keeps no stored zeros.
pub fn keep_stored(stored: &Document, next: &mut Document) {
    if stored.is_custom() {
        for (name, before) in stored.iter() {
            if next.contains(name) && is_same_json(before, &next[name]) {
                next.take_from(stored, name);
            }
        }
    }
    for (name, field) in fields_of(stored) {
        if name == "status" || stored.has_same(next, name) {
            continue;
        }
        let before = &stored[name];
        if is_equivalent(field, before, &next[name]) {
            next.take_from(stored, name);
        } else if name == "spec" {
            next.update(name, |spec| {
                let mut same = differing(before, spec);
                same.retain(|name| {
                    field
                        .member(name)
                        .is_some_and(|of| is_equivalent(of, &before[name], &spec[name]))
                });
                same.iter().for_each(|name| copy_member(before, spec, name));
                !same.is_empty()
            });
        }
    }
}

/// Prepares the replacement of a status. An equivalent one keeps its stored form, and any other the fields that only Sampan
/// has, such as a node's overlay address: typed clients drop them.
pub fn keep_status(stored: &Object, next: &mut Object) {
    let Some(field) = status_of(&stored.api_version, &stored.kind) else {
        return;
    };

    let before = stored.field_value("status");
    let mut after = next.field_value("status");
    if is_equivalent(field, &before, &after) {
        next.fields.take_from(&stored.fields, "status");
    } else if after.is_object() {
        keep_unknown(field, &before, &mut after);
        next.set_field("status", &after);
    }
}

fn keep_unknown(field: Field, stored: &Value, next: &mut Value) {
    for (name, before) in stored.entries() {
        match (field.member(name), next.get_mut(name)) {
            (None, None) => copy_member(stored, next, name),
            (Some(member), Some(after)) if member.has_members() => keep_unknown(member, before, after),
            _ => {}
        }
    }
}

/// Gives all equivalent parts of a copy of the stored object the form that they have in `next`, so that a comparison of the
/// two as JSON finds only changes.
pub fn align(stored: &mut Value, next: &Value) {
    let table = Table::get();
    if let Some(of) = table.find(stored["apiVersion"].text(), stored["kind"].text()) {
        align_members(&|name| table.field(of, name).copied(), stored, next);
    }
}

/// As [`align`], for documents.
pub fn align_document(stored: &mut Document, next: &Document) {
    for (name, field) in fields_of(stored) {
        if name == "status" || stored.has_same(next, name) {
            continue;
        }
        if is_equivalent(field, &stored[name], &next[name]) {
            stored.take_from(next, name);
        } else {
            stored.update(name, |value| {
                align_value(field, value, &next[name]);
                true
            });
        }
    }
}

fn align_value(field: Field, stored: &mut Value, next: &Value) {
    let field = field.alternative(next);
    match (&mut *stored, next) {
        (Value::Array(before), Value::Array(after)) => {
            let named = after.iter().filter_map(|item| Some((item["name"].as_str()?, item)));
            let named: HashMap<&str, &Value> = named.collect();
            for (at, item) in before.iter_mut().enumerate() {
                let in_place = after.get(at).filter(|other| other["name"] == item["name"]);
                if let Some(other) = in_place.or_else(|| named.get(item["name"].text()).copied()) {
                    align_value(field.item(), item, other);
                }
            }
        }
        // An entry of a map differs from none even if its value is a zero.
        (Value::Object(_), Value::Object(_)) if field.has_members() && field.shape == Shape::One => {
            align_members(&|name| field.member(name), stored, next);
        }
        _ => {}
    }
}

fn align_members(member: &dyn Fn(&str) -> Option<Field>, stored: &mut Value, next: &Value) {
    for name in &differing(stored, next) {
        if is_same_member(member(name), &stored[name], &next[name]) {
            copy_member(next, stored, name);
        } else if let Some((member, value)) = member(name).zip(stored.get_mut(name)) {
            align_value(member, value, &next[name]);
        }
    }
}

/// Returns the names of the members in which two JSON objects differ.
fn differing(one: &Value, other: &Value) -> BTreeSet<String> {
    let names = one.entries().chain(other.entries()).map(|(name, _)| name);
    names.filter(|name| one.get(name) != other.get(name)).cloned().collect()
}

/// Copies a member of a JSON object, or removes it if `from` lacks it.
fn copy_member(from: &Value, to: &mut Value, name: &str) {
    let Some(to) = to.as_object_mut() else { return };
    match from.get(name) {
        Some(value) => to.insert(name.to_owned(), value.clone()),
        None => to.remove(name),
    };
}
