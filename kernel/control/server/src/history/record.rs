//! Turns a change of the state into a record of the journal, with the fields that differ and without confidential values.
use sampan_api::{
    Object,
    json::FieldValue,
    pod_model::well_known::LAST_APPLIED,
    rpc::{FieldChange, HistoryRecord, history_record::Action},
    views::Secret,
};
use sampan_state::{Event, EventKind};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// These change all the time, and would leave the journal no room for anything else.
const UNRECORDED: [&str; 2] = ["events", "leases.coordination.k8s.io"];

/// The limits of a record: its changed fields, and the bytes of each path and value.
const MAX_CHANGES: usize = 32;
const MAX_TEXT_BYTES: usize = 200;

/// Stands for a confidential value.
const HIDDEN: &str = "(hidden)";

/// Overwrites a record, except for its origin. Its texts keep their memory. Returns false for a change that is not recorded, such as one of only the
/// status.
pub fn fill(record: &mut HistoryRecord, event: &Event) -> bool {
    if UNRECORDED.contains(&&*event.key.resource) {
        return false;
    }
    let object = &event.object;
    let mut differences = Differences::new(sampan_kinds::strategy_of(&event.key.resource).is_confidential);
    let action = match (event.kind, event.previous.as_deref()) {
        (EventKind::Deleted, _) => Action::Deleted,
        (_, None) => Action::Created,
        // One plan has deleted an object, and created another under its name.
        (_, Some(before)) if before.metadata.uid != object.metadata.uid => Action::Created,
        (_, Some(before)) => {
            differences.of_objects(before, object);
            // Most changes are of the status, and need no search for Secrets.
            if !differences.changes.is_empty() && (embeds_secret(before) || embeds_secret(object)) {
                differences = Differences::new(true);
                differences.of_objects(before, object);
            }
            if before.metadata.deletion_timestamp.is_none() && object.metadata.deletion_timestamp.is_some() {
                Action::Deleting
            } else if differences.changes.is_empty() {
                return false;
            } else {
                Action::Changed
            }
        }
    };

    let key = record.key.get_or_insert_default();
    (*event.key.resource).clone_into(&mut key.resource);
    (*event.key.namespace).clone_into(&mut key.namespace);
    (*event.key.name).clone_into(&mut key.name);
    record.uid.clone_from(&object.metadata.uid);
    (record.revision, record.time_ms, record.action) = (event.revision, event.cause.time_ms, action.into());
    (record.changes, record.omitted) = (differences.changes, differences.omitted);
    true
}

/// Returns whether an object has the manifest of a Secret in it, as a federation's Work may.
pub fn embeds_secret(object: &Object) -> bool {
    fn has_secret(value: &Value) -> bool {
        let secret = Secret::new(value);
        let is_secret = secret.kind() == "Secret" && (secret.has(Secret::DATA) || secret.has(Secret::STRING_DATA));
        is_secret
            || value
                .entries()
                .map(|(_, inner)| inner)
                .chain(value.items())
                .any(has_secret)
    }
    let mut names = object.fields.iter().map(|(name, _)| name);
    names.any(|name| object.may_mention(name, "Secret") && has_secret(&object.field_value(name)))
}

struct Differences {
    is_confidential: bool,
    changes: Vec<FieldChange>,
    omitted: u32,
}

impl Differences {
    fn new(is_confidential: bool) -> Self {
        Differences {
            is_confidential,
            changes: Vec::new(),
            omitted: 0,
        }
    }

    fn of_objects(&mut self, before: &Object, after: &Object) {
        let old = &before.metadata;
        let new = &after.metadata;
        if old.labels != new.labels {
            self.compare("metadata.labels", &json!(old.labels), &json!(new.labels));
        }
        if old.annotations != new.annotations {
            let [old, new] = [old, new].map(|meta| {
                // That annotation repeats the whole manifest.
                let annotations = meta.annotations.iter().filter(|(name, _)| *name != LAST_APPLIED);
                annotations.map(|(name, text)| (name.clone(), text.as_str())).collect()
            });
            self.compare("metadata.annotations", &old, &new);
        }
        if old.finalizers != new.finalizers {
            self.compare("metadata.finalizers", &json!(old.finalizers), &json!(new.finalizers));
        }
        if old.owner_references != new.owner_references {
            let [old, new] = [old, new].map(|meta| {
                let owners = meta.owner_references.iter();
                owners.map(|owner| format!("{}/{}", owner.kind, owner.name)).collect()
            });
            self.compare("metadata.ownerReferences", &old, &new);
        }

        let names = before.fields.iter().chain(after.fields.iter()).map(|(name, _)| name);
        for name in names.filter(|name| *name != "status").collect::<BTreeSet<_>>() {
            let [old, new] = [before, after].map(|object| object.fields.get(name).map(|raw| raw.get()));
            if old != new {
                self.compare(name, &before.field_value(name), &after.field_value(name));
            }
        }
    }

    fn compare(&mut self, path: &str, before: &Value, after: &Value) {
        let is_map = |value: &Value| value.is_object() || value.is_null();
        if before == after {
            return;
        }
        let known = self.changes.len() + self.omitted as usize;
        if is_map(before) && is_map(after) {
            let names: BTreeSet<&String> = before.entries().chain(after.entries()).map(|(name, _)| name).collect();
            for name in names.into_iter().filter(|name| before[name] != after[name]) {
                self.compare(&format!("{path}.{name}"), &before[name], &after[name]);
            }
        } else if let (Some(old), Some(new)) = (by_name(before), by_name(after)) {
            for name in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
                let [old, new] = [&old, &new].map(|items| items.get(name).copied().unwrap_or(&Value::Null));
                self.compare_item(&format!("{path}[{name}]"), old, new);
            }
        } else if before.items().len() == after.items().len() && before.items().iter().any(Value::is_object) {
            for (at, (old, new)) in before.items().iter().zip(after.items()).enumerate() {
                self.compare_item(&format!("{path}[{at}]"), old, new);
            }
        }
        // The values have no parts, or differ only in their order or in being empty.
        if known == self.changes.len() + self.omitted as usize {
            self.add(path, before, after);
        }
    }

    /// An item that is added or removed is one change.
    fn compare_item(&mut self, path: &str, before: &Value, after: &Value) {
        if before.is_null() != after.is_null() {
            self.add(path, before, after);
        } else {
            self.compare(path, before, after);
        }
    }

    fn add(&mut self, path: &str, before: &Value, after: &Value) {
        if self.changes.len() == MAX_CHANGES {
            self.omitted = self.omitted.saturating_add(1);
            return;
        }
        // Annotations can repeat the content, and the rest of the metadata cannot.
        let is_public = path.starts_with("metadata.") && !path.starts_with("metadata.annotations");
        let [before, after] = from_difference([before, after].map(|value| match value {
            Value::Null => String::new(),
            _ if self.is_confidential && !is_public => HIDDEN.to_owned(),
            _ => value.to_string(),
        }));
        let [path, before, after] = [path.to_owned(), before, after].map(cut);
        self.changes.push(FieldChange { path, before, after });
    }
}

/// Returns the items of a list if each has a name of its own, as containers and variables do.
fn by_name(list: &Value) -> Option<std::collections::BTreeMap<&str, &Value>> {
    let items = list.as_array()?;
    let named = items.iter().map(|item| Some((item["name"].as_str()?, item)));
    let named: std::collections::BTreeMap<_, _> = named.collect::<Option<_>>()?;
    (named.len() == items.len()).then_some(named)
}

/// Drops the common beginning of two texts that are too long, except for some context.
fn from_difference(texts: [String; 2]) -> [String; 2] {
    let common = std::iter::zip(texts[0].bytes(), texts[1].bytes()).take_while(|(one, other)| one == other);
    let start = texts[0].floor_char_boundary(common.count().saturating_sub(MAX_TEXT_BYTES / 4));
    if start == 0 || texts.iter().all(|text| text.len() <= MAX_TEXT_BYTES) {
        return texts;
    }
    texts.map(|text| format!("…{}", &text[start..]))
}

fn cut(mut text: String) -> String {
    if text.len() > MAX_TEXT_BYTES {
        text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::Key;
    use std::sync::Arc;

    fn changed(resource: &str, before: &Value, after: &Value) -> Option<Vec<String>> {
        let event = Event {
            kind: EventKind::Modified,
            revision: 2,
            key: Key::new(resource, "default", "web"),
            object: Arc::new(Object::from_value(after).unwrap()),
            previous: Some(Arc::new(Object::from_value(before).unwrap())),
            cause: Default::default(),
        };
        let line = |change: FieldChange| format!("{}: {} > {}", change.path, change.before, change.after);
        let mut record = HistoryRecord::default();
        fill(&mut record, &event).then(|| record.changes.into_iter().map(line).collect())
    }

    #[test]
    fn a_change_names_its_fields_and_the_items_of_lists() {
        let before =
            json!({"spec": {"replicas": 1, "containers": [{"name": "a", "image": "x:1"}], "args": ["1", "2"]}});
        let after = json!({"metadata": {"labels": {"team": "blue"}},
            "spec": {"containers": [{"name": "b"}, {"name": "a", "image": "x:2"}], "args": ["2", "1"]}});
        let expected = [
            r#"metadata.labels.team:  > "blue""#,
            r#"spec.args: ["1","2"] > ["2","1"]"#,
            r#"spec.containers[a].image: "x:1" > "x:2""#,
            r#"spec.containers[b]:  > {"name":"b"}"#,
            "spec.replicas: 1 > ",
        ];
        assert_eq!(changed("deployments.apps", &before, &after).unwrap(), expected);
    }

    #[test]
    fn a_new_order_is_a_change_and_a_new_status_is_none() {
        let [ab, ba] = [["a", "b"], ["b", "a"]].map(|[one, two]| json!({"spec": [{"name": one}, {"name": two}]}));
        assert_eq!(changed("pods", &ab, &ba).unwrap().len(), 1);
        assert_eq!(changed("pods", &json!({"status": 1}), &json!({"status": 2})), None);
    }

    #[test]
    fn a_long_value_is_shown_where_it_differs() {
        let [old, new] = ["old", "new"].map(|word| json!({"data": format!("{0}{word}{0}", "ä".repeat(500))}));
        let line = changed("configmaps", &old, &new).unwrap().remove(0);
        assert!(
            line.starts_with("data: …ää") && line.contains("äoldä") && line.contains("änewä"),
            "{line}"
        );
    }

    #[test]
    fn no_value_of_a_secret_within_another_object_is_recorded() {
        let work = |kind: &str, text: &str| json!({"spec": {"manifests": [{"kind": kind, "data": {"key": text}}]}});
        let change =
            |before: &Value, after: &Value| changed("works.federation.sampan", before, after).unwrap().join("; ");

        let (old, none) = (work("Secret", "b2xk"), json!({"spec": {"manifests": []}}));
        assert_eq!(
            change(&old, &work("Secret", "bmV3")),
            "spec.manifests[0].data.key: (hidden) > (hidden)"
        );
        assert_eq!(change(&old, &none), "spec.manifests: (hidden) > (hidden)");
        assert_eq!(
            change(&work("ConfigMap", "a"), &work("ConfigMap", "b")),
            r#"spec.manifests[0].data.key: "a" > "b""#
        );
    }

    #[test]
    fn no_value_of_a_secret_is_recorded() {
        let secret = |text: &str| json!({"metadata": {"annotations": {"copy": text, LAST_APPLIED: text}}, "data": {"password": text}});
        let expected = [
            "metadata.annotations.copy: (hidden) > (hidden)",
            "data.password: (hidden) > (hidden)",
        ];
        assert_eq!(changed("secrets", &secret("b2xk"), &secret("bmV3")).unwrap(), expected);
    }
}
