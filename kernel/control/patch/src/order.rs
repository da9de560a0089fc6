//! The order of a list after a strategic merge patch. It decides which init container runs first, and which variables expand.
use sampan_kinds::schema::ListMerge;
use serde_json::Value;
use std::collections::HashMap;

/// Returns what identifies an item in its list.
pub fn key_of(item: &Value, merge: ListMerge) -> &Value {
    match merge {
        ListMerge::Key(by) => &item[by],
        ListMerge::Set | ListMerge::Atomic => item,
    }
}

pub fn keys<'a>(items: impl IntoIterator<Item = &'a Value>, merge: ListMerge) -> Vec<Value> {
    items.into_iter().map(|item| key_of(item, merge).clone()).collect()
}

/// Of a key that repeats, the first place counts.
fn places(keys: &[Value]) -> HashMap<&Value, usize> {
    keys.iter().enumerate().map(|(place, key)| (key, place)).rev().collect()
}

/// Sorts the items that `wanted` names in that order, and the others in the order of `stored`. The next of the others goes
/// before the next named one only if `stored` has both, in that order.
pub fn ordered(items: Vec<Value>, merge: ListMerge, wanted: &[Value], stored: &[Value]) -> Vec<Value> {
    let wanted = places(wanted);
    let stored = places(stored);
    let stored_at = |item: &Value| stored.get(key_of(item, merge)).copied();
    let mut sorted = Vec::with_capacity(items.len());
    let (mut named, mut others): (Vec<Value>, Vec<Value>) = items
        .into_iter()
        .partition(|item| wanted.contains_key(key_of(item, merge)));
    named.sort_by_cached_key(|item| wanted.get(key_of(item, merge)).copied());
    others.sort_by_cached_key(|item| stored_at(item).unwrap_or(usize::MAX));
    let mut others = others.into_iter().peekable();
    for item in named {
        if let Some(place) = stored_at(&item) {
            while let Some(other) = others.next_if(|other| stored_at(other).is_some_and(|at| at < place)) {
                sorted.push(other);
            }
        }
        sorted.push(item);
    }
    sorted.extend(others);
    sorted
}
