//! Server-side apply of the subresource `status`. Its managers have entries of their own, beside those of the object.
use super::{Apply, CustomVersion, FieldSet, Owners, merge, shape_of};
use sampan_api::{ApiError, Object, meta::ManagedOperation};
use sampan_kinds::go_types;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const SUBRESOURCE: &str = "status";
const ELEMENT: &str = "f:status";

/// Converts fields of the status to fields of the object.
fn in_object(fields: FieldSet) -> FieldSet {
    let status = (!fields.is_empty()).then(|| (ELEMENT.to_owned(), fields));
    FieldSet {
        is_member: false,
        children: BTreeMap::from_iter(status),
    }
}

fn in_status(mut fields: FieldSet) -> FieldSet {
    fields.children.remove(ELEMENT).unwrap_or_default()
}

impl<V: CustomVersion> Apply<'_, V> {
    /// Returns the object with the status of the manifest applied.
    ///
    /// # Errors
    /// As [`Apply::to`].
    pub fn to_status(&self, stored: &Object) -> Result<Object, ApiError> {
        let with_fields = |object: &Object| object.field_value("status").as_object().cloned().unwrap_or_default();
        let given = with_fields(self.manifest).into();
        let live = with_fields(stored).into();
        let whole = shape_of(self.custom, stored)?;
        let shape = whole.of_status(&given);
        if let Some(path) = merge::find_duplicate(shape, &given) {
            return Err(ApiError::bad_request(format!(
                ".status{path}: duplicate entries for this key"
            )));
        }
        let claimed = in_object(FieldSet::of_manifest(shape, &given));
        let mut owners = Owners::before_apply(stored, || FieldSet::all(whole, &stored.to_value()), self.now);
        let applied = std::mem::take(
            &mut owners
                .entry_of(self.manager, ManagedOperation::Apply, SUBRESOURCE)
                .fields,
        );
        let claims_the_same = applied == claimed;
        let mut owned = claimed.clone();
        owners.0.iter().for_each(|owner| owned.extend(&owner.fields));

        let mut merged = Value::clone(&live);
        merge::merge(shape, &mut merged, &given);
        merge::prune(shape, &mut merged, &in_status(applied), &in_status(owned));
        let object = |status: &Value| json!({"apiVersion": stored.api_version, "kind": stored.kind, "status": status});
        let mut aligned = object(&live);
        go_types::align(&mut aligned, &object(&merged));
        let live = aligned["status"].take();
        let changed = in_object(FieldSet::changed(shape, Some(&live), &merged));
        if !self.force {
            owners.check(&changed.intersection(&claimed))?;
        }
        owners.0.iter_mut().for_each(|owner| owner.fields.subtract(&changed));
        let owner = owners.entry_of(self.manager, ManagedOperation::Apply, SUBRESOURCE);
        // A repeated apply keeps its time, so that it writes nothing.
        let time = owner.time.filter(|_| claims_the_same && merged == live);
        owner.set(claimed, time.unwrap_or(self.now));
        let mut next = stored.clone().with_field("status", &merged);
        owners.store(&mut next);
        Ok(next)
    }
}
