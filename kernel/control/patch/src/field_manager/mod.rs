//! Server-side apply: records which manager owns which fields of an object, in `metadata.managedFields`.
//!
//! The record begins with a creation that names a manager, or with the first server-side apply, so that the objects of
//! controllers pay nothing for it. The rules are those of Kubernetes:
//! - an apply owns the fields of its manifest, and conflicts if it changes a field that another manager owns;
//! - a field that an apply no longer has is removed, unless another manager owns it;
//! - any other write takes over the fields that it changes.
mod custom;
mod field_set;
mod merge;
mod owners;
mod scale;
mod shape;
mod status;
#[cfg(test)]
mod tests;

pub use custom::{CustomSchema, CustomVersion, ListType};

use field_set::FieldSet;
use owners::Owners;
use sampan_api::{
    ApiError, Object,
    meta::{ManagedFieldsEntry, ManagedOperation},
    time::Timestamp,
};
use sampan_kinds::{
    Document, go_types,
    schema::{self, Schema},
};
use shape::Shape;

pub use sampan_api::meta::LAST_APPLIED;

/// The manager of a client-side apply.
pub const CLIENT_SIDE_APPLY: &str = "sampan-client-side-apply";

/// The default managers of the command line tools, which inherit the fields of a client-side apply.
const COMMAND_LINE_MANAGERS: [&str; 2] = ["sampan", "kubectl"];

/// A server-side apply.
pub struct Apply<'a, V> {
    pub manifest: &'a Object,
    /// The kind of a custom object.
    pub custom: Option<&'a V>,
    pub manager: &'a str,
    /// Take over the fields of other managers instead of reporting conflicts.
    pub force: bool,
    pub now: Timestamp,
}

impl<V: CustomVersion> Apply<'_, V> {
    /// Returns the object with the manifest applied, or a new one if there is none.
    ///
    /// # Errors
    /// `Conflict` with the fields that other managers own; `BadRequest` if two items of a list have the same key.
    pub fn to(&self, stored: Option<&Object>) -> Result<Document, ApiError> {
        let shape = shape_of(self.custom, self.manifest)?;
        let manifest = self.manifest.to_value();
        if let Some(path) = merge::find_duplicate(shape, &manifest) {
            return Err(ApiError::bad_request(format!("{path}: duplicate entries for this key")));
        }

        let claimed = FieldSet::of_manifest(shape, &manifest);
        let Some(stored) = stored else {
            let mut object = self.manifest.clone();
            let mut owners = Owners::default();
            owners
                .entry(self.manager, ManagedOperation::Apply)
                .set(claimed, self.now);
            owners.store(&mut object);
            return Ok(object.into());
        };

        let mut live = Document::from(stored);
        // The record is written anew, and may be as large as the rest.
        live.metadata.managed_fields.clear();
        schema::set_defaults(&mut live);
        let mut live = live.to_value();

        let mut owners = Owners::before_apply(stored, || FieldSet::all(shape, &live), self.now);
        let mut applied = std::mem::take(&mut owners.entry(self.manager, ManagedOperation::Apply).fields);
        let claims_the_same = applied == claimed;
        let last_applied = stored.metadata.annotations.get(LAST_APPLIED);
        let last_applied = last_applied.filter(|_| COMMAND_LINE_MANAGERS.contains(&self.manager));
        if let Some(json) = last_applied {
            applied.extend(&owners.take_client_side(shape, json, &live));
        }

        let mut merged = live.clone();
        merge::merge(shape, &mut merged, &manifest);
        let mut owned = claimed.clone();
        owners.0.iter().for_each(|owner| owned.extend(&owner.fields));
        merge::prune(shape, &mut merged, &applied, &owned);

        let mut next = Document::from_value(merged)?;
        schema::set_defaults(&mut next);
        if self.custom.is_none() && stored.kind == "Pod" {
            // A selector is owned as a whole, so what the server has merged into it would be a conflict.
            sampan_kinds::pod::keep_merged_label_keys(&Document::from(stored), &mut next);
        }

        let merged = next.to_value();
        go_types::align(&mut live, &merged);
        if owners.0.iter().any(|owner| !owner.fields.is_empty()) {
            if !self.force {
                owners.check(&FieldSet::changed(shape, Some(&live), &merged).intersection(&claimed))?;
            }
            owners.release_changed(shape, &live, &merged);
        }

        let owner = owners.entry(self.manager, ManagedOperation::Apply);
        // A repeated apply keeps its time, so that it writes nothing.
        let time = owner.time.filter(|_| claims_the_same && merged == live);
        owner.set(claimed, time.unwrap_or(self.now));
        next.metadata.managed_fields = owners.into_entries(&next.api_version);
        if last_applied.is_some() {
            // A later client-side apply removes fields by this annotation.
            let annotations = &mut next.metadata.annotations;
            annotations.insert(LAST_APPLIED.to_owned(), manifest.to_string());
            // As in Kubernetes, a manifest that has outgrown the annotation can still be applied.
            if !sampan_kinds::client_rules::annotations_fit(&next.metadata) {
                next.metadata.annotations.remove(LAST_APPLIED);
            }
        }
        Ok(next)
    }
}

/// Begins the record of a new object.
///
/// # Errors
/// None that a user could cause.
pub fn record_creation(
    custom: Option<&impl CustomVersion>,
    document: &mut Document,
    manager: &str,
    now: Timestamp,
) -> Result<(), ApiError> {
    let head = document.head();
    let metadata = serde_json::json!(document.metadata);
    let fields = FieldSet::of_object(
        shape_of(custom, &head)?,
        document.iter().chain([("metadata", &metadata)]),
    );
    let mut owners = Owners::default();
    owners.entry(manager, ManagedOperation::Update).set(fields, now);
    document.metadata.managed_fields = owners.into_entries(&document.api_version);
    Ok(())
}

/// Records a write other than a server-side apply, if the object has a record. A write may replace the record, and ends it
/// with `managedFields: [{}]`.
///
/// # Errors
/// None that a user could cause.
pub fn record_update(
    custom: Option<&impl CustomVersion>,
    stored: &Object,
    next: &mut Object,
    manager: &str,
    now: Timestamp,
) -> Result<(), ApiError> {
    let given = std::mem::take(&mut next.metadata.managed_fields);
    let recorded = &stored.metadata.managed_fields;
    if recorded.is_empty() {
        return Ok(());
    }

    // Fast path: most writes change only the status, and leave the managed fields as they are.
    if (given.is_empty() || given == *recorded) && has_same_owned_fields(custom, stored, next) {
        next.metadata.managed_fields.clone_from(recorded);
        return Ok(());
    }

    let mut owners = Owners::of(if given.is_empty() { recorded } else { &given });
    if owners.0.is_empty() {
        return Ok(());
    }

    let shape = shape_of(custom, stored)?;
    let before = stored.to_value();
    let after = next.to_value();
    let mut changed = owners.release_changed(shape, &before, &after);
    if !changed.is_empty() {
        let owner = owners.entry(manager, ManagedOperation::Update);
        changed.extend(&owner.fields);
        owner.set(changed, now);
    }

    owners.store(next);
    Ok(())
}

/// Keeps the stored record if an admitted apply would change nothing but its times. Admission may restore what a manifest
/// leaves empty, such as `clusterIP: ""`.
pub fn keep_times(custom: Option<&impl CustomVersion>, stored: &Object, next: &mut Object) {
    let recorded = &stored.metadata.managed_fields;
    let given = &next.metadata.managed_fields;
    let timeless = |entry: &ManagedFieldsEntry| ManagedFieldsEntry {
        time: None,
        ..entry.clone()
    };
    let sorted = |entries: &[ManagedFieldsEntry]| {
        let mut entries = Vec::from_iter(entries.iter().map(timeless));
        entries.sort_by_cached_key(|entry| (entry.manager.clone(), entry.operation, entry.subresource.clone()));
        entries
    };
    if has_same_owned_fields(custom, stored, next) && sorted(recorded) == sorted(given) {
        next.metadata.managed_fields.clone_from(recorded);
    }
}

/// Returns whether two versions of an object agree in all that an update can own.
fn has_same_owned_fields(custom: Option<&impl CustomVersion>, one: &Object, other: &Object) -> bool {
    let owns_status = custom.is_some_and(|custom| !custom.has_status());
    let before = &one.metadata;
    let after = &other.metadata;
    (&before.labels, &before.annotations) == (&after.labels, &after.annotations)
        && (&before.finalizers, &before.owner_references) == (&after.finalizers, &after.owner_references)
        && one.fields.same(&other.fields, |name| owns_status || name != "status")
}

fn shape_of<'a>(custom: Option<&'a impl CustomVersion>, object: &Object) -> Result<Shape<'a>, ApiError> {
    if let Some(custom) = custom {
        return Ok(Shape::CustomObject(custom));
    }
    let of = Schema::get().of_kind(object.kind_info()?);
    of.map(Shape::Object)
        .ok_or_else(|| ApiError::internal(format!("the table of types lacks {}", object.kind)))
}

fn completed(mut object: Object) -> Object {
    schema::complete(&mut object);
    object
}
