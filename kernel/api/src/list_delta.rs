//! A list of maps as its difference to an earlier one, for `WatchRequest.delta_field`. Among the maps, `[start, end]` stands
//! for that range of the earlier items. Agents of 0.4 ask for it, and later ones for a [`crate::watch_patch`].
use crate::{Object, fields::Fields};
use serde::Serialize;
use serde_json::value::RawValue;
use std::collections::HashMap;

/// A shorter list is no base of a difference, so a client need not keep it.
const MIN_ITEMS: usize = 16;

#[derive(Serialize)]
#[serde(untagged)]
enum Part<'a> {
    New(&'a RawValue),
    Kept(usize, usize),
}

fn items<'a>(fields: &'a Fields, field: &str) -> Vec<&'a RawValue> {
    let list = fields.get(field).and_then(|raw| serde_json::from_str(raw.get()).ok());
    list.unwrap_or_default()
}

/// Returns `after` with the difference in place of its list; None if it must be sent as it is.
pub fn encode(before: &Object, after: &Object, field: &str) -> Option<Object> {
    let (old, new) = (items(&before.fields, field), items(&after.fields, field));
    if old.len() < MIN_ITEMS || new.is_empty() || !new.iter().all(|item| item.get().starts_with('{')) {
        return None;
    }
    let places: HashMap<&str, usize> = old.iter().map(|item| item.get()).zip(0..).collect();
    let mut parts: Vec<Part<'_>> = Vec::new();
    for item in new {
        match (places.get(item.get()), parts.last_mut()) {
            (Some(at), Some(Part::Kept(_, end))) if *at == *end => *end += 1,
            (Some(at), _) => parts.push(Part::Kept(*at, at + 1)),
            (None, _) => parts.push(Part::New(item)),
        }
    }
    Some(after.clone().with_field(field, &parts))
}
