//! Admission of the writes of a plan to custom objects. A patch becomes a replacement, since only the whole object can be
//! pruned, defaulted and validated.
use super::{PlanAdmission, check_depths, prepare_creation, record_update};
use crate::service::change::check_uid;
use sampan_api::{ApiError, Key, Object, Operation, Write};
use sampan_custom::{
    KindVersion,
    objects::{check, reset_protected_fields},
};
use sampan_kinds::{Document, check_depth, validate};
use sampan_patch::{difference, planned};
use sampan_state::{CustomKind, merge_patch};
use serde_json::{Value, json};

impl PlanAdmission<'_> {
    /// As [`PlanAdmission::write`], for an object of this kind.
    pub(super) fn write_custom(&mut self, kind: &CustomKind, write: &mut Write) -> Result<(), ApiError> {
        let key = &write.key;
        check_namespace(kind, key)?;

        let is_status = matches!(write.operation, Operation::ReplaceStatus(_) | Operation::MergeStatus(_));
        let is_applied = match &write.operation {
            Operation::Merge(patch) => planned::is_applied(patch),
            Operation::Replace(object) => planned::has_applied_fields(&object.metadata),
            _ => false,
        };

        let stored = || self.stored(key).ok_or_else(|| ApiError::not_found(key));
        let (stored, mut next) = match &mut write.operation {
            Operation::Delete(_) | Operation::Bind(_) => return Ok(()),
            Operation::Create(object) => return self.create_custom(key, object),
            Operation::Replace(object) | Operation::ReplaceStatus(object) => (stored()?, std::mem::take(object)),
            Operation::Merge(patch) if planned::names_only_metadata(patch) => {
                let stored = stored()?;
                if self.merge_metadata(key, &stored, patch)? && write.expect == 0 {
                    write.expect = stored.metadata.resource_version;
                }
                return Ok(());
            }
            Operation::Merge(patch) | Operation::MergeStatus(patch) => {
                check_depth(patch.to_string().as_bytes())?;
                let stored = stored()?;
                let mut value = stored.to_value();
                merge_patch(&mut value, patch);
                (stored, Object::from_value(&value)?)
            }
        };

        self.replace_custom(key, &stored, &mut next, is_status, is_applied)?;

        // The replacement was made from this revision.
        if write.expect == 0 && next.metadata.resource_version == 0 {
            write.expect = stored.metadata.resource_version;
        }
        write.operation = if is_status {
            Operation::ReplaceStatus(next)
        } else {
            Operation::Replace(next)
        };
        Ok(())
    }

    /// Completes and validates the next form of a stored object, and converts it to the version in which it is stored.
    fn replace_custom(
        &mut self,
        key: &Key,
        stored: &Object,
        next: &mut Object,
        is_status: bool,
        is_applied: bool,
    ) -> Result<(), ApiError> {
        check_depths(next, None)?;
        check_uid(key, &next.metadata.uid, stored)?;

        let version = self.version_of(key, next)?;
        let mut stored = stored.clone();
        version.convert_in_place(&mut stored)?;
        version.schema().complete(&mut stored)?;

        reset_protected_fields(&version, is_status, &stored, next)?;
        if !is_status {
            let before = Document::from(&stored);
            Document::edit(next, |next| self.check_author(key, Some(&before), next))?;
        }
        check(key, Some(&stored), next, self.state)?;

        if !is_applied {
            record_update(Some(&version), &stored, next)?;
        }
        to_storage(&version, next)?;
        self.remember(key, next);
        Ok(())
    }

    fn version_of(&self, key: &Key, object: &Object) -> Result<KindVersion, ApiError> {
        KindVersion::of_object(self.state, &key.resource, object).ok_or_else(|| {
            ApiError::bad_request(format!(
                "{key}: its definition lacks the version {}",
                object.api_version
            ))
        })
    }

    fn create_custom(&mut self, key: &Key, object: &mut Object) -> Result<(), ApiError> {
        check_depths(object, None)?;
        object.metadata.name = key.name.to_string();
        Document::edit(object, |object| {
            prepare_creation(object);
            self.check_author(key, None, object)
        })?;
        check(key, None, object, self.state)?;
        to_storage(&self.version_of(key, object)?, object)?;
        self.remember(key, object);
        Ok(())
    }

    /// Admits a patch of the metadata, which needs no conversion: the garbage collector must not depend on a webhook. Returns
    /// true if the patch now sets the managed fields as a whole.
    fn merge_metadata(&mut self, key: &Key, stored: &Object, patch: &mut Value) -> Result<bool, ApiError> {
        check_depth(patch.to_string().as_bytes())?;
        let mut next = planned::merged(stored, patch)?;
        validate::metadata_update(stored, &next)?;
        if let Ok(version) = self.version_of(key, stored) {
            record_update(Some(&version), stored, &mut next)?;
        }
        self.remember(key, &next);
        let sets_managers = next.metadata.managed_fields != stored.metadata.managed_fields;
        if sets_managers {
            *patch = json!({"metadata": difference(&json!(stored.metadata), &json!(next.metadata))});
        }
        Ok(sets_managers)
    }
}

/// Checks that a key has a namespace if and only if its kind has namespaces.
fn check_namespace(kind: &CustomKind, key: &Key) -> Result<(), ApiError> {
    if kind.definition.is_namespaced() != key.namespace.is_empty() {
        return Ok(());
    }
    let rule = if key.namespace.is_empty() { "needs a" } else { "has no" };
    let kind = &kind.definition.names.kind;
    Err(ApiError::bad_request(format!("{key}: a {kind} {rule} namespace")))
}

fn to_storage(version: &KindVersion, object: &mut Object) -> Result<(), ApiError> {
    if version.version().storage {
        return Ok(());
    }
    let storage = version.storage()?;
    storage.convert_in_place(object)?;
    storage.schema().complete(object)
}
