//! Takes back the fields of one change, and leaves those of later changes.
use super::{
    author::{Author, conflict, step},
    selection::Successors,
};
use sampan_api::{
    ApiError, Key, Object,
    rpc::{KeptObject, UndoStep, undo_step::Outcome},
    views::StatefulSetSpec,
};
use sampan_patch::{Lists, concurrent};
use serde_json::{Map, Value, json};

pub struct Reversal {
    key: Key,
    /// Today's uid of the object, which may have been restored since.
    uid: String,
    before: Object,
    after: Object,
}

impl Reversal {
    pub fn new(key: &Key, kept: &KeptObject, successors: &Successors) -> Result<Self, ApiError> {
        Ok(Reversal {
            key: key.clone(),
            uid: successors.latest(&kept.uid).to_owned(),
            before: Object::from_stored(&kept.before)?,
            after: Object::from_stored(&kept.after)?,
        })
    }

    /// Returns the object as it was, if the change has set its replicas.
    pub fn rescaled(&self) -> Option<(&Key, &Object)> {
        let replicas = |object: &Object| StatefulSetSpec::new(&object.field_value("spec")).replicas();
        (replicas(&self.before) != replicas(&self.after)).then_some((&self.key, &self.before))
    }

    pub async fn run(&self, author: &Author<'_>) -> Result<UndoStep, ApiError> {
        let key = &self.key;
        if author.state().get(key).is_none() {
            return Err(conflict(format!(
                "{key} was deleted after this change: undo that first"
            )));
        }
        let is_changed = author.change(key, &self.uid, &|live| self.reverted(live)).await?;
        let outcome = if is_changed {
            Outcome::Reverted
        } else {
            Outcome::Unchanged
        };
        Ok(step(Some(key), outcome, ""))
    }

    fn reverted(&self, live: &Object) -> Result<Option<Object>, ApiError> {
        let key = &self.key;
        if self.before.api_version != live.api_version || self.after.api_version != live.api_version {
            return Err(conflict(format!("{key} has been converted to another version since")));
        }

        let lists = live.kind_info().map_or(Lists::Keyed, Lists::of);
        let [base, ours, theirs] = [&self.after, &self.before, live].map(content);
        let (merged, conflicts) = concurrent::merge(lists, &base, &ours, &theirs);
        if !conflicts.is_empty() {
            // The values may be those of a Secret.
            let paths = Vec::from_iter(conflicts.into_iter().map(|conflict| conflict.path)).join(", ");
            return Err(conflict(format!(
                "a later change of {key} has set {paths} again: find it with `sampan history`, and undo it first"
            )));
        }
        let mut next = Object::from_value(&merged)?;
        if content(&next) == theirs {
            return Ok(None);
        }

        let [base, ours, theirs] = [&self.after, &self.before, live].map(managers);
        let (managers, _) = concurrent::merge(Lists::Atomic, &base, &ours, &theirs);
        let entries = managers.as_object().into_iter().flat_map(Map::values);
        next.metadata.managed_fields = entries
            .filter_map(|entry| serde_json::from_value(entry.clone()).ok())
            .collect();
        next.metadata.uid.clone_from(&live.metadata.uid);
        next.metadata.resource_version = live.metadata.resource_version;
        next.fields.take_from(&live.fields, "status");
        Ok(Some(next))
    }
}

/// Returns an object without what the servers maintain.
fn content(object: &Object) -> Value {
    let mut object = object.clone();
    let meta = &mut object.metadata;
    (meta.resource_version, meta.generation, meta.creation_timestamp) = (0, 0, None);
    meta.uid.clear();
    meta.managed_fields.clear();
    object.fields.remove("status");

    // An absent map is an empty one, so that its first key and another's do not conflict.
    let mut value = object.to_value();
    value["metadata"]["labels"] = json!(object.metadata.labels);
    value["metadata"]["annotations"] = json!(object.metadata.annotations);
    value
}

/// Returns the entries of `managedFields` as a map, so that they merge one by one.
fn managers(object: &Object) -> Value {
    let entries = object.metadata.managed_fields.iter();
    let named = entries.map(|entry| {
        (
            format!("{:?} {} {}", entry.operation, entry.manager, entry.subresource),
            json!(entry),
        )
    });
    Value::Object(named.collect())
}
