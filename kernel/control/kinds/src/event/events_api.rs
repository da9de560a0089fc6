//! The kind Event of `events.k8s.io/v1`: the stored Events of `v1` with other names for some fields.
use sampan_api::views::Event;
use serde_json::Value;

pub const API_VERSION: &str = "events.k8s.io/v1";

/// Names of fields in `events.k8s.io/v1`, and in `v1`.
const RENAMED: [(&str, &str); 7] = [
    ("regarding", Event::INVOLVED_OBJECT.name),
    ("note", Event::MESSAGE.name),
    ("reportingController", Event::REPORTING_COMPONENT.name),
    ("deprecatedSource", Event::SOURCE.name),
    ("deprecatedFirstTimestamp", Event::FIRST_TIMESTAMP.name),
    ("deprecatedLastTimestamp", Event::LAST_TIMESTAMP.name),
    ("deprecatedCount", Event::COUNT.name),
];

fn rename(event: &mut Value, api_version: &str, names: impl Iterator<Item = (&'static str, &'static str)>) {
    let Value::Object(fields) = event else { return };
    for (from, to) in names {
        if let Some(value) = fields.remove(from) {
            fields.insert(to.to_owned(), value);
        }
    }
    if let Some(version) = fields.get_mut(Event::API_VERSION.name) {
        *version = api_version.into();
    }
}

/// Converts an Event, or a patch of any type, to the stored version.
pub fn to_stored(event: &mut Value) {
    let operations = event.as_array_mut().into_iter().flatten();
    for (name, value) in operations.filter_map(Value::as_object_mut).flatten() {
        if let ("path" | "from", Some(path)) = (name.as_str(), value.as_str().and_then(|path| path.strip_prefix('/'))) {
            *value = format!("/{}", stored_path(path, '/')).into();
        }
    }
    rename(event, "v1", RENAMED.into_iter());
}

pub fn from_stored(event: &mut Value) {
    rename(
        event,
        API_VERSION,
        RENAMED.into_iter().map(|(new, stored)| (stored, new)),
    );
}

/// Renames the field that a path begins with.
fn stored_path(path: &str, separator: char) -> String {
    let (first, rest) = path.split_at(path.find([separator, '=', '!']).unwrap_or(path.len()));
    let stored = RENAMED.iter().find(|(new, _)| *new == first);
    format!("{}{rest}", stored.map_or(first, |(_, stored)| stored))
}

pub fn field_selector(selector: &str) -> String {
    let terms: Vec<_> = selector.split(',').map(|term| stored_path(term, '.')).collect();
    terms.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn events_patches_and_selectors_are_converted() {
        let given = json!({"apiVersion": API_VERSION, "note": "a", "regarding": {"name": "p"}, "reason": "R"});
        let mut event = given.clone();
        to_stored(&mut event);
        assert_eq!(
            event,
            json!({"apiVersion": "v1", "message": "a", "involvedObject": {"name": "p"}, "reason": "R"})
        );
        from_stored(&mut event);
        assert_eq!(event, given);
        let mut patch = json!([{"op": "copy", "from": "/regarding/name", "path": "/note"}]);
        to_stored(&mut patch);
        assert_eq!(
            patch,
            json!([{"op": "copy", "from": "/involvedObject/name", "path": "/message"}])
        );
        assert_eq!(
            field_selector("regarding.name=note,reportingController!=x"),
            "involvedObject.name=note,reportingComponent!=x"
        );
    }
}
