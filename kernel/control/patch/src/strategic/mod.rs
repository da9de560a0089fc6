//! Kubernetes' strategic merge patch: a merge patch in which lists merge by key, and directives delete, replace or keep
//! items. Source: `k8s.io/apimachinery/pkg/util/strategicpatch`.
#[cfg(test)]
mod tests;

use super::{
    lists::{Lists, keyed},
    order::{key_of, keys, ordered},
};
use sampan_api::ApiError;
use sampan_kinds::schema::ListMerge;
use serde_json::{Map, Value};
use std::collections::{HashMap, HashSet};

const DIRECTIVE: &str = "$patch";
const RETAIN: &str = "$retainKeys";
const ORDER: &str = "$setElementOrder/";
const DELETE: &str = "$deleteFromPrimitiveList/";

type Fields = Map<String, Value>;

/// Applies a patch to an object as Kubernetes does. The time is that of sorting the patched lists.
///
/// # Errors
/// `BadRequest` for an invalid directive, or an item without the key of its list.
pub fn patch(lists: Lists, object: Value, patch: &Value) -> Result<Value, ApiError> {
    Dialect::Kubernetes.root(lists, object, patch)
}

/// Applies a patch as kustomize does: its items come first, its directives also count where the object has no value, and a
/// list whose keys repeat is replaced. The errors are those of [`patch`].
pub fn overlay(lists: Lists, object: Value, patch: &Value) -> Result<Value, ApiError> {
    Dialect::Kustomize.root(lists, object, patch)
}

#[derive(Clone, Copy, PartialEq)]
enum Dialect {
    Kubernetes,
    Kustomize,
}

impl Dialect {
    fn root(self, lists: Lists, object: Value, patch: &Value) -> Result<Value, ApiError> {
        match patch {
            Value::Object(patch) => self.object(lists, object, patch),
            _ => Err(ApiError::bad_request("a strategic merge patch must be a JSON object")),
        }
    }

    /// Patches an object. Any other value counts as an empty one.
    fn object(self, lists: Lists, object: Value, patch: &Fields) -> Result<Value, ApiError> {
        match self.directive(patch.get(DIRECTIVE))? {
            Some(Directive::Replace) => return Ok(plain_fields(patch, false)),
            Some(Directive::Delete) => return Ok(Value::Object(Map::new())),
            None => {}
        }

        let mut merged = match object {
            Value::Object(fields) => fields,
            _ => Map::new(),
        };
        if lists.changes_variant(&merged, patch) {
            merged.retain(|name, _| name == "name" || patch.contains_key(name));
        }
        retain_keys(&mut merged, patch)?;

        for (name, value) in patch {
            if let Some(field) = name.strip_prefix(ORDER) {
                let order = items_of(name, value)?;
                if !patch.contains_key(field)
                    && let Some(Value::Array(there)) = merged.get_mut(field)
                {
                    let merge = lists.patched_field(field).0;
                    let stored = keys(there.iter(), merge);
                    *there = ordered(std::mem::take(there), merge, &keys(order, merge), &stored);
                }
            } else if !is_directive(name) {
                let there = merged.remove(name).unwrap_or_default();
                let order = patch.get(&format!("{ORDER}{name}")).and_then(Value::as_array);
                let value = self.field(lists, name, there, value, order.map(Vec::as_slice))?;
                merged.extend(value.map(|value| (name.clone(), value)));
            }
        }

        for (name, value) in patch {
            if let Some(Value::Array(there)) = name.strip_prefix(DELETE).and_then(|field| merged.get_mut(field)) {
                let gone: HashSet<&Value> = items_of(name, value)?.iter().collect();
                there.retain(|item| !gone.contains(item));
            }
        }
        Ok(Value::Object(merged))
    }

    /// Returns the new value of a field, if it keeps one. `lists` are the rules of the object that has the field.
    fn field(
        self,
        lists: Lists,
        name: &str,
        there: Value,
        patch: &Value,
        order: Option<&[Value]>,
    ) -> Result<Option<Value>, ApiError> {
        let (merge, inner) = lists.patched_field(name);
        let is_overlay = self == Dialect::Kustomize;
        Ok(match (patch, there) {
            (Value::Object(patch), Value::Object(_)) if lists.replaces(name) && !is_overlay => {
                Some(plain_fields(patch, false))
            }
            (Value::Object(patch), there) if there.is_object() || is_overlay => Some(self.object(inner, there, patch)?),
            (Value::Array(patch), there) => {
                let (merged, stored) = match there {
                    Value::Array(there) => self.list(merge, inner, there, patch)?,
                    _ if is_overlay => self.list(merge, inner, Vec::new(), patch)?,
                    _ => (patch.iter().filter_map(|item| plain(item, true)).collect(), Vec::new()),
                };
                Some(Value::Array(match order {
                    Some(order) => ordered(merged, merge, &checked_order(name, merge, patch, order)?, &stored),
                    None => merged,
                }))
            }
            (value, _) => plain(value, true),
        })
    }

    /// Merges lists; `lists` are the rules for the fields of their items. Also returns the keys in the order that counts as
    /// the stored one for `$setElementOrder`.
    fn list(
        self,
        merge: ListMerge,
        lists: Lists,
        mut there: Vec<Value>,
        patch: &[Value],
    ) -> Result<(Vec<Value>, Vec<Value>), ApiError> {
        let mut changes = Vec::new();
        let mut deleted = HashSet::new();
        let mut replaces = merge == ListMerge::Atomic;
        for item in patch {
            match self.directive(item.get(DIRECTIVE))? {
                Some(Directive::Replace) => replaces = true,
                Some(Directive::Delete) => drop(deleted.insert(required_key(item, merge)?)),
                None => changes.push(item),
            }
        }

        if let (Dialect::Kustomize, ListMerge::Key(by)) = (self, merge) {
            replaces |= keyed(&there, by).is_none() || keyed(patch, by).is_none();
        }
        if replaces {
            let items = changes.into_iter().filter_map(|item| plain(item, false));
            return Ok((items.collect(), keys(&there, merge)));
        }

        let count = there.len();
        let mut seen = HashSet::new();
        there.retain(|item| match merge {
            ListMerge::Set => seen.insert(item.clone()),
            _ => !deleted.contains(key_of(item, merge)),
        });

        let kept = if self == Dialect::Kustomize { 0 } else { there.len() };
        let wanted = keys(changes.iter().copied(), merge);
        self.merge_items(merge, lists, &mut there, &changes)?;

        let mut stored = keys(&there, merge);
        let merged = ordered(there, merge, &wanted, &stored[..kept]);
        // Kubernetes edits the stored list in place, so that one new item for each deleted one counts as stored, at the end.
        stored.truncate(count);
        Ok((merged, stored))
    }

    /// Merges each change into the first item with its key, or appends it.
    fn merge_items(
        self,
        merge: ListMerge,
        lists: Lists,
        there: &mut Vec<Value>,
        changes: &[&Value],
    ) -> Result<(), ApiError> {
        let mut places: HashMap<Value, usize> = keys(there.iter(), merge)
            .into_iter()
            .zip(0..there.len())
            .rev()
            .collect();
        for change in changes {
            let at = *places
                .entry(required_key(change, merge)?.clone())
                .or_insert(there.len());
            match (there.get_mut(at), change.as_object()) {
                (Some(item), Some(change)) => *item = self.object(lists, item.take(), change)?,
                (Some(_), None) => {}
                (None, Some(change)) if self == Dialect::Kustomize => {
                    there.push(self.object(lists, Value::Null, change)?)
                }
                (None, _) => there.push(plain(change, false).unwrap_or_default()),
            }
        }
        Ok(())
    }

    /// Reads the value of `$patch`.
    fn directive(self, value: Option<&Value>) -> Result<Option<Directive>, ApiError> {
        match value.map(Value::as_str) {
            None => Ok(None),
            Some(Some("merge")) if self == Dialect::Kustomize => Ok(None),
            Some(Some("replace")) => Ok(Some(Directive::Replace)),
            Some(Some("delete")) => Ok(Some(Directive::Delete)),
            Some(_) => Err(ApiError::bad_request("$patch must be \"replace\" or \"delete\"")),
        }
    }
}

enum Directive {
    Replace,
    Delete,
}

fn is_directive(name: &str) -> bool {
    name == DIRECTIVE || name == RETAIN || name.starts_with(ORDER) || name.starts_with(DELETE)
}

/// Returns a value of a patch without its nulls and directives. `drops_directed` leaves out whole objects with `$patch`, as
/// Kubernetes does where there is nothing to delete or replace.
fn plain(value: &Value, drops_directed: bool) -> Option<Value> {
    match value {
        Value::Null => None,
        Value::Object(fields) if drops_directed && fields.contains_key(DIRECTIVE) => None,
        Value::Object(fields) => Some(plain_fields(fields, drops_directed)),
        Value::Array(items) => {
            let item = |item: &Value| {
                if item.is_null() {
                    Some(Value::Null)
                } else {
                    plain(item, drops_directed)
                }
            };
            Some(items.iter().filter_map(item).collect())
        }
        other => Some(other.clone()),
    }
}

fn plain_fields(fields: &Fields, drops_directed: bool) -> Value {
    let fields = fields.iter().filter(|(name, _)| !is_directive(name));
    Value::Object(
        fields
            .filter_map(|(name, value)| Some((name.clone(), plain(value, drops_directed)?)))
            .collect(),
    )
}

fn items_of<'a>(directive: &str, value: &'a Value) -> Result<&'a [Value], ApiError> {
    let items = value.as_array().map(Vec::as_slice);
    items.ok_or_else(|| ApiError::bad_request(format!("{directive} must be a list")))
}

fn required_key(item: &Value, merge: ListMerge) -> Result<&Value, ApiError> {
    match merge {
        ListMerge::Key(by) => item.get(by).ok_or_else(|| {
            ApiError::bad_request(format!(
                "an item of the patch does not contain declared merge key: {by}"
            ))
        }),
        ListMerge::Set | ListMerge::Atomic => Ok(item),
    }
}

/// Removes the fields that `$retainKeys` does not name, if the patch has it.
fn retain_keys(merged: &mut Fields, patch: &Fields) -> Result<(), ApiError> {
    let Some(names) = patch.get(RETAIN) else {
        return Ok(());
    };
    let names: HashSet<&str> = items_of(RETAIN, names)?.iter().filter_map(Value::as_str).collect();
    for (name, value) in patch {
        if !value.is_null() && !is_directive(name) && !names.contains(name.as_str()) {
            return Err(ApiError::bad_request(format!(
                "the patch sets {name:?}, which is not in its {RETAIN}"
            )));
        }
    }
    merged.retain(|name, _| names.contains(name.as_str()));
    Ok(())
}

/// Returns the keys of `$setElementOrder`. Unless it is empty, it must have the items of the patch in their order.
fn checked_order(name: &str, merge: ListMerge, patch: &[Value], order: &[Value]) -> Result<Vec<Value>, ApiError> {
    let order = keys(order, merge);
    let mut rest = order.iter();
    let mut changes = patch.iter().filter(|item| item.get(DIRECTIVE).is_none());
    if order.is_empty() || changes.all(|item| rest.any(|key| key == key_of(item, merge))) {
        return Ok(order);
    }
    Err(ApiError::bad_request(format!(
        "the order in the patch's list {name} does not match {ORDER}{name}"
    )))
}
