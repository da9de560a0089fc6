//! Orders values as OPA does. It has objects before sets, and `regorus` has them after.
use regorus::Value;
use std::cmp::Ordering;

pub fn compare(one: &Value, other: &Value) -> Ordering {
    match (one, other) {
        (Value::Object(_), Value::Set(_)) => Ordering::Less,
        (Value::Set(_), Value::Object(_)) => Ordering::Greater,
        (Value::Array(one), Value::Array(other)) => compare_lists(Vec::from_iter(one.iter()), other.iter().collect()),
        (Value::Set(_), Value::Set(_)) | (Value::Object(_), Value::Object(_)) => {
            let flat = |value| members(value).into_iter().flat_map(<[_; 2]>::from).collect();
            compare_lists(flat(one), flat(other))
        }
        _ => one.cmp(other),
    }
}

fn compare_lists(one: Vec<&Value>, other: Vec<&Value>) -> Ordering {
    let mut orders = one.iter().zip(&other).map(|(one, other)| compare(one, other));
    orders
        .find(|order| order.is_ne())
        .unwrap_or(one.len().cmp(&other.len()))
}

/// Returns the keys and values of a set or an object in order.
pub fn members(collection: &Value) -> Vec<(&Value, &Value)> {
    let mut members = match collection {
        Value::Set(items) => items.iter_sorted().map(|item| (item, item)).collect(),
        Value::Object(fields) => fields.iter_sorted().collect(),
        _ => Vec::new(),
    };
    if !is_in_order(collection) {
        members.sort_by(|one, other| compare(one.0, other.0));
    }
    members
}

/// Returns whether `regorus` has the keys of a collection in OPA's order for certain.
pub fn is_in_order(collection: &Value) -> bool {
    // Scalars come first.
    let last = match collection {
        Value::Set(items) => items.iter_sorted().next_back(),
        Value::Object(fields) => fields.iter_sorted().next_back().map(|(key, _)| key),
        _ => None,
    };
    !matches!(last, Some(Value::Array(_) | Value::Set(_) | Value::Object(_)))
}
