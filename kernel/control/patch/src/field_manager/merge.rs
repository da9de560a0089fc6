//! Merges an applied manifest into an object, and removes the fields that their last owner has given up.
use super::{
    field_set::{FieldSet, display},
    shape::{Part, Shape},
};
use serde_json::Value;
use std::collections::{HashMap, HashSet};

/// Returns the path of the first list item whose key an earlier item has.
pub fn find_duplicate(shape: Shape<'_>, value: &Value) -> Option<String> {
    let mut seen = HashSet::new();
    shape.parts(value).into_iter().find_map(|part| {
        if value.is_array() && !seen.insert(part.element.clone()) {
            return Some(display(&part.element));
        }
        let inner = find_duplicate(part.shape, part.value)?;
        Some(display(&part.element) + &inner)
    })
}

/// Sets all values of `manifest` in `live`.
pub fn merge(shape: Shape<'_>, live: &mut Value, manifest: &Value) {
    match (shape, live, manifest) {
        (Shape::KeyedList(..) | Shape::CustomList(_) | Shape::Set, live, Value::Array(_)) => {
            *live = merged_items(&shape.parts(live), &shape.parts(manifest)).into();
        }
        (_, Value::Object(fields), Value::Object(given)) if !matches!(shape, Shape::Atomic) => {
            for (name, value) in given {
                if let Some((_, shape)) = shape.field(name, value) {
                    merge(shape, fields.entry(name).or_insert(Value::Null), value);
                }
            }
        }
        (_, live, _) => live.clone_from(manifest),
    }
}

/// Merges two lists. The manifest's items get its order, and the others keep their places between them.
fn merged_items(live: &[Part<'_>], manifest: &[Part<'_>]) -> Vec<Value> {
    let existing: HashMap<&str, &Value> = live.iter().map(|part| (&*part.element, part.value)).collect();
    let applied: HashSet<&str> = manifest.iter().map(|part| &*part.element).collect();
    let mut remaining = manifest.iter().map(|part| {
        let found = existing.get(&*part.element).copied();
        let mut item = found.cloned().unwrap_or_default();
        merge(part.shape, &mut item, part.value);
        (item, found.is_some())
    });
    let mut items = Vec::new();
    for part in live {
        if !applied.contains(&*part.element) {
            items.push(part.value.clone());
            continue;
        }
        for (item, existed) in remaining.by_ref() {
            items.push(item);
            if existed {
                break;
            }
        }
    }
    items.extend(remaining.map(|(item, _)| item));
    items
}

/// Removes the fields that a manager has `applied` before, unless they are `owned` now.
pub fn prune(shape: Shape<'_>, value: &mut Value, applied: &FieldSet, owned: &FieldSet) {
    let is_list = value.is_array();
    let stays = |part: Option<(String, Shape<'_>)>, value: &mut Value| {
        let Some((element, shape)) = part else { return true };
        let Some(applied) = applied.children.get(&element) else {
            return true;
        };
        let unowned = FieldSet::default();
        let owned = owned.children.get(&element).unwrap_or(&unowned);
        prune(shape, value, applied, owned);
        match shape {
            _ if is_list => owned.is_member || !applied.is_member,
            // A struct without owned fields is removed together with its defaults, which have no owner.
            Shape::Atomic | Shape::Struct(_) | Shape::CustomStruct(_) => !owned.is_empty(),
            Shape::Object(_) | Shape::CustomObject(_) | Shape::Metadata(_) => true,
            Shape::Map(_) | Shape::KeyedList(..) | Shape::CustomList(_) | Shape::Set => !shape.parts(value).is_empty(),
        }
    };
    match value {
        Value::Object(fields) => fields.retain(|name, value| stays(shape.field(name, value), value)),
        Value::Array(items) => items.retain_mut(|item| stays(shape.item(item), item)),
        _ => {}
    }
}
