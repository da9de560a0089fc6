//! JSON Patch (RFC 6902): a list of operations, applied atomically.
use sampan_api::{ApiError, MAX_OBJECT_BYTES, Reason};
use serde::Deserialize;
use serde_json::Value;

/// Maximum number of operations in a patch.
const MAX_OPERATIONS: usize = 1_000;

/// Maximum nesting depth of the result, as for all JSON.
const MAX_DEPTH: usize = 100;

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "lowercase")]
enum Operation {
    Add { path: String, value: Value },
    Remove { path: String },
    Replace { path: String, value: Value },
    Move { from: String, path: String },
    Copy { from: String, path: String },
    Test { path: String, value: Value },
}

/// Applies a patch to an object.
///
/// # Errors
/// `BadRequest` for an invalid patch, `Invalid` with the operation that fails, `TooLarge` if its copies and its moves to
/// a deeper place exceed the size limit of an object.
pub fn patch(object: &Value, patch: &[u8]) -> Result<Value, ApiError> {
    let operations: Vec<Operation> = sampan_api::json::read(patch)
        .map_err(|error| ApiError::bad_request(format!("the patch is not a JSON patch (RFC 6902): {error}")))?;
    if operations.len() > MAX_OPERATIONS {
        let message = format!(
            "the patch has {} operations, and {MAX_OPERATIONS} are the limit",
            operations.len()
        );
        return Err(ApiError::new(Reason::TooLarge, message));
    }
    let mut object = object.clone();
    let mut copied = 0;
    for (index, operation) in operations.into_iter().enumerate() {
        apply(&mut object, operation, &mut copied).map_err(|problem| match problem {
            Problem::TooLarge => ApiError::new(
                Reason::TooLarge,
                "the patch copies or moves more data than an object may have",
            ),
            Problem::Unfit(why) => ApiError::invalid(format!("operation {index} of the patch failed: {why}"), vec![]),
        })?;
    }
    Ok(object)
}

enum Problem {
    Unfit(String),
    TooLarge,
}

fn apply(object: &mut Value, operation: Operation, copied: &mut usize) -> Result<(), Problem> {
    match operation {
        Operation::Add { path, value } => add(object, &path, value),
        Operation::Remove { path } => remove(object, &path).map(drop),
        // As in Kubernetes, a missing member can be replaced.
        Operation::Replace { path, value } if lacks_member(object, &path) => add(object, &path, value),
        Operation::Replace { path, value } => {
            check_depth(&path, &value)?;
            *find(object, &path)? = value;
            Ok(())
        }
        Operation::Move { from, path } => {
            if path.starts_with(&format!("{from}/")) {
                return Err(Problem::Unfit(format!("\"{from}\" cannot be moved into itself")));
            }
            let value = remove(object, &from)?;
            // Only a value that gets deeper has to be measured.
            if path.matches('/').count() <= from.matches('/').count() {
                return insert(object, &path, value);
            }
            charge(copied, &value)?;
            add(object, &path, value)
        }
        Operation::Copy { from, path } => {
            let value = find(object, &from)?.clone();
            charge(copied, &value)?;
            add(object, &path, value)
        }
        Operation::Test { path, value } => {
            // As in Kubernetes, a missing member equals null. Controllers on the crate `kube` add finalizers after this test.
            if (value.is_null() && lacks_member(object, &path)) || *find(object, &path)? == value {
                Ok(())
            } else {
                Err(Problem::Unfit(format!("\"{path}\" does not have the expected value")))
            }
        }
    }
}

/// Counts a value that an operation reads as a whole, although the patch only names it.
fn charge(copied: &mut usize, value: &Value) -> Result<(), Problem> {
    *copied += value.to_string().len();
    if *copied > MAX_OBJECT_BYTES {
        return Err(Problem::TooLarge);
    }
    Ok(())
}

fn nothing_at(path: &str) -> Problem {
    Problem::Unfit(format!("\"{path}\" does not exist"))
}

fn find<'a>(object: &'a mut Value, path: &str) -> Result<&'a mut Value, Problem> {
    let mut steps = path.split('/');
    let root = (steps.next() == Some("")).then_some(object);
    let mut found = root.ok_or_else(|| nothing_at(path))?;
    for step in steps {
        let below = match found {
            Value::Object(map) => map.get_mut(&unescaped(step)),
            Value::Array(list) => {
                let at = index(step, list.len());
                at.and_then(|at| list.get_mut(at))
            }
            _ => None,
        };
        found = below.ok_or_else(|| nothing_at(path))?;
    }
    Ok(found)
}

/// Returns whether the parent of a path's target is an object without that member.
fn lacks_member(object: &mut Value, path: &str) -> bool {
    matches!(parent(object, path), Ok((Value::Object(map), name)) if !map.contains_key(&name))
}

fn unescaped(step: &str) -> String {
    step.replace("~1", "/").replace("~0", "~")
}

/// Returns the parent of a path's target, and the last segment.
fn parent<'a>(object: &'a mut Value, path: &str) -> Result<(&'a mut Value, String), Problem> {
    let (above, last) = path.rsplit_once('/').ok_or_else(|| nothing_at(path))?;
    Ok((find(object, above)?, unescaped(last)))
}

/// Parses an index below `places`, as in RFC 6901. As in Kubernetes, a negative one counts from the end.
fn index(step: &str, places: usize) -> Option<usize> {
    let digits = step.strip_prefix('-').unwrap_or(step);
    let is_plain = step == "0" || !digits.starts_with(['0', '+']);
    let number: usize = digits.parse().ok().filter(|_| is_plain)?;
    let at = if step.starts_with('-') {
        places.checked_sub(number)?
    } else {
        number
    };
    (at < places).then_some(at)
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(list) => 1 + list.iter().map(depth).max().unwrap_or(0),
        Value::Object(map) => 1 + map.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

fn check_depth(path: &str, value: &Value) -> Result<(), Problem> {
    if path.matches('/').count() + depth(value) > MAX_DEPTH {
        return Err(Problem::Unfit(format!(
            "the object would be nested more than {MAX_DEPTH} deep"
        )));
    }
    Ok(())
}

fn add(object: &mut Value, path: &str, value: Value) -> Result<(), Problem> {
    check_depth(path, &value)?;
    insert(object, path, value)
}

fn insert(object: &mut Value, path: &str, value: Value) -> Result<(), Problem> {
    if path.is_empty() {
        *object = value;
        return Ok(());
    }
    match parent(object, path)? {
        (Value::Object(map), name) => drop(map.insert(name, value)),
        (Value::Array(list), step) if step == "-" => list.push(value),
        (Value::Array(list), step) => {
            let beyond = || Problem::Unfit(format!("\"{path}\" is beyond the end of its list"));
            let at = index(&step, list.len() + 1).ok_or_else(beyond)?;
            list.insert(at, value);
        }
        _ => {
            let why = format!("the parent of \"{path}\" is neither an object nor a list");
            return Err(Problem::Unfit(why));
        }
    }
    Ok(())
}

fn remove(object: &mut Value, path: &str) -> Result<Value, Problem> {
    let removed = match parent(object, path)? {
        (Value::Object(map), name) => map.remove(&name),
        (Value::Array(list), step) => index(&step, list.len()).map(|at| list.remove(at)),
        _ => None,
    };
    removed.ok_or_else(|| nothing_at(path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn patched(object: &Value, operations: &Value) -> Result<Value, ApiError> {
        patch(object, operations.to_string().as_bytes())
    }

    #[test]
    fn does_what_the_rfc_says() {
        let object = json!({"a": {"b": [1, 2]}, "x/y": "z"});
        let cases = [
            (
                json!([{"op": "add", "path": "/a/b/1", "value": 9}]),
                json!({"a": {"b": [1, 9, 2]}, "x/y": "z"}),
            ),
            (
                json!([{"op": "add", "path": "/a/b/-", "value": 9}]),
                json!({"a": {"b": [1, 2, 9]}, "x/y": "z"}),
            ),
            (json!([{"op": "remove", "path": "/x~1y"}]), json!({"a": {"b": [1, 2]}})),
            (
                json!([{"op": "replace", "path": "/a/b", "value": 0}]),
                json!({"a": {"b": 0}, "x/y": "z"}),
            ),
            (
                json!([{"op": "move", "from": "/x~1y", "path": "/a/b/0"}]),
                json!({"a": {"b": ["z", 1, 2]}}),
            ),
            (
                json!([{"op": "copy", "from": "/a/b/0", "path": "/c"}]),
                json!({"a": {"b": [1, 2]}, "x/y": "z", "c": 1}),
            ),
            (json!([{"op": "test", "path": "/a/b/0", "value": 1}]), object.clone()),
            (json!([{"op": "test", "path": "/a/c", "value": null}]), object.clone()),
            (json!([{"op": "test", "path": "/a/b/-1", "value": 2}]), object.clone()),
            (
                json!([{"op": "replace", "path": "/a/c", "value": 3}, {"op": "remove", "path": "/a/b/-2"}]),
                json!({"a": {"b": [2], "c": 3}, "x/y": "z"}),
            ),
        ];
        for (operations, expected) in cases {
            assert_eq!(patched(&object, &operations).unwrap(), expected, "{operations}");
        }
    }

    #[test]
    fn refuses_what_does_not_fit() {
        let object = json!({"a": {"b": [1, 2]}});
        for operations in [
            json!([{"op": "remove", "path": "/nope"}]),
            json!([{"op": "replace", "path": "/c/d", "value": 1}]),
            json!([{"op": "remove", "path": "/a/b/-3"}]),
            json!([{"op": "add", "path": "/a/b/9", "value": 1}]),
            json!([{"op": "add", "path": "/a/b/01", "value": 1}]),
            json!([{"op": "test", "path": "/a/b/0", "value": 2}]),
            json!([{"op": "test", "path": "/a/b", "value": null}]),
            json!([{"op": "test", "path": "/c/d", "value": null}]),
            json!([{"op": "move", "from": "/a", "path": "/a/b"}]),
            json!([{"op": "add", "path": "nope", "value": 1}]),
            json!([{"op": "remove", "path": ""}]),
        ] {
            let error = patched(&object, &operations).unwrap_err();
            assert!(error.message.contains("operation 0"), "{operations}: {error}");
        }
        assert_eq!(
            patched(&object, &json!([{"op": "eat", "path": "/a"}]))
                .unwrap_err()
                .reason,
            Reason::BadRequest
        );
        assert_eq!(
            patched(&object, &json!({"a": 1})).unwrap_err().reason,
            Reason::BadRequest
        );
    }

    #[test]
    fn nesting_is_bounded() {
        let wrap = json!([{"op": "add", "path": "/n", "value": {}}, {"op": "move", "from": "/a", "path": "/n/a"},
            {"op": "move", "from": "/n", "path": "/a"}]);
        let wraps: Vec<Value> = (0..200).flat_map(|_| wrap.as_array().cloned().unwrap()).collect();
        let error = patched(&json!({"a": 1}), &json!(wraps)).unwrap_err();
        assert!(error.message.contains("nested"), "{error}");
    }

    #[test]
    fn moves_do_not_read_a_large_value_again_and_again() {
        let object = json!({"a": vec![0; 100_000], "b": {}});
        let there_and_back = |place: &str| {
            let moves =
                [("/a", place), (place, "/a")].map(|(from, path)| json!({"op": "move", "from": from, "path": path}));
            patched(&object, &moves.into_iter().cycle().take(MAX_OPERATIONS).collect())
        };
        assert!(there_and_back("/c").unwrap() == object);
        assert_eq!(there_and_back("/b/c").err().unwrap().reason, Reason::TooLarge);
    }

    #[test]
    fn copies_cannot_explode() {
        let object = json!({"a": "x".repeat(1000)});
        let doubling: Vec<Value> = (0..60)
            .map(|i| json!({"op": "copy", "from": "", "path": format!("/c{i}")}))
            .collect();
        assert_eq!(patched(&object, &json!(doubling)).unwrap_err().reason, Reason::TooLarge);
    }
}
