//! Admission of plans: validates and completes each write, as the corresponding call would. The plans of clients and of
//! controllers pass the same checks.
pub mod applying;
mod custom;
#[cfg(test)]
mod tests;

use super::{
    admission::{check, request},
    change::check_uid,
    coredns, hooks,
};
use sampan_api::{ApiError, Cause, Key, KindInfo, Object, Operation, Write, kinds, time::Timestamp, views::ObjectMeta};
use sampan_custom::KindVersion;
use sampan_kinds::{Document, admission, check_depth, client_rules, pod, strategy_of, validate};
use sampan_patch::{difference, field_manager, planned};
use sampan_replica::clock;
use sampan_state::Snapshot;
use serde_json::Value;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

/// Validates and completes the writes of a controller's plan. `state` is the one that the plan was decided on, so that no
/// error comes from a change that the controller did not know.
///
/// # Errors
/// As [`PlanAdmission::write`], for the first write that is refused.
pub fn admit_controller_plan(writes: &mut [Write], state: &Snapshot) -> Result<(), ApiError> {
    let mut admission = PlanAdmission::new(writes, state);
    writes.iter_mut().try_for_each(|write| {
        let admitted = admission.write(write, None);
        admitted.map_err(|error| naming(&write.key, error))
    })
}

/// Validates and completes a single write.
///
/// # Errors
/// As [`PlanAdmission::write`].
pub fn check_write(write: &mut Write, state: &Snapshot) -> Result<(), ApiError> {
    PlanAdmission::new(&[], state).write(write, None)
}

/// Admits the writes of one plan, in their order.
pub struct PlanAdmission<'a> {
    state: &'a Snapshot,
    /// The objects that several writes of the plan change, as its earlier writes leave them.
    repeated: HashMap<Key, Option<Arc<Object>>>,
    /// True if a user has sent the plan, and not a part of the cluster.
    is_of_client: bool,
}

impl<'a> PlanAdmission<'a> {
    /// Creates the admission of a plan with these writes.
    pub fn new(writes: &[Write], state: &'a Snapshot) -> Self {
        let mut seen = HashSet::new();
        let mut repeated = HashMap::new();
        for write in writes {
            let changes_object = match write.operation {
                Operation::Create(_) | Operation::Replace(_) | Operation::Merge(_) => true,
                // Such a write of a custom object becomes a replacement, which would undo an earlier one.
                Operation::MergeStatus(_) => state.custom_kind(&write.key.resource).is_some(),
                _ => false,
            };
            if changes_object && !write.key.name.is_empty() && !seen.insert(&write.key) {
                repeated.insert(write.key.clone(), None);
            }
        }
        PlanAdmission {
            state,
            repeated,
            is_of_client: false,
        }
    }

    /// Adds the rules for clients, so that a plan is no way around the rules of calls.
    pub fn of_client(self, is_of_client: bool) -> Self {
        PlanAdmission { is_of_client, ..self }
    }

    /// Validates and completes a write. `json` is the text that its object was parsed from, if that is still there.
    ///
    /// # Errors
    /// As [`validate::planned`] and [`check`].
    pub fn write(&mut self, write: &mut Write, json: Option<&[u8]>) -> Result<(), ApiError> {
        let state = self.state;
        if let Some(kind) = state.custom_kind(&write.key.resource) {
            return self.write_custom(kind, write);
        }

        let key = &write.key;
        let kind = check_key(key)?;
        let check_status = |status: &Value| {
            let stored = || state.get(key).map(|stored| stored.field_value("status"));
            validate::planned_status(kind, &key.name, status, || stored().unwrap_or_default())
        };
        let hooks = hooks::of(&key.resource);
        (hooks.allow_planned)(write)?;

        match &mut write.operation {
            Operation::Create(object) => {
                self.create(key, object, json)?;
                (hooks.check_planned)(key, object, state)?;
                self.remember(key, object);
            }
            Operation::Replace(object) => {
                self.replace(key, object, json)?;
                (hooks.check_planned)(key, object, state)?;
                self.remember(key, object);
            }
            Operation::Merge(patch) => self.merge(key, patch)?,
            Operation::ReplaceStatus(object) => {
                if let Some(stored) = self.state.get(key) {
                    check_uid(key, &object.metadata.uid, &stored)?;
                }
                let status = object.fields.get("status").map_or("", |status| status.get());
                check_depth(status.as_bytes())?;
                check_status(&object.field_value("status"))?;
            }
            Operation::MergeStatus(patch) => {
                check_depth(patch.to_string().as_bytes())?;
                check_status(&patch["status"])?;
            }
            Operation::Delete(options) => admission::check_deletion(key, options.propagation)?,
            Operation::Bind(_) => {}
        }

        // Managed fields are written as a whole, so they must not have changed since they were read.
        if sets_managed_fields(&write.operation) && write.expect == 0 {
            write.expect = self.state.get(key).map_or(0, |stored| stored.metadata.resource_version);
        }
        Ok(())
    }

    /// Returns an object as the plan's earlier writes leave it.
    pub fn stored(&self, key: &Key) -> Option<Arc<Object>> {
        let written = self.repeated.get(key).cloned().flatten();
        written.or_else(|| self.state.get(key))
    }

    /// Checks the writes of a key against an object that an earlier plan creates.
    pub fn assume(&mut self, key: &Key, object: &Object) {
        self.repeated.insert(key.clone(), Some(Arc::new(object.clone())));
    }

    /// Stores the result of a write if another write of the plan changes the same object.
    fn remember(&mut self, key: &Key, object: &Object) {
        if let Some(written) = self.repeated.get_mut(key) {
            *written = Some(Arc::new(object.clone()));
        }
    }

    /// Applies the rules that depend on who writes. Nobody may store a restriction that nothing enforces.
    fn check_author(&self, key: &Key, stored: Option<&Document>, next: &mut Document) -> Result<(), ApiError> {
        if self.is_of_client {
            (strategy_of(&key.resource).keep_protected)(stored, next);
            client_rules::check(stored, next)?;
        } else {
            client_rules::check_cni_policy(stored, next)?;
        }
        coredns::check(key, stored, next)
    }

    fn create(&self, key: &Key, object: &mut Object, json: Option<&[u8]>) -> Result<(), ApiError> {
        check_depths(object, json)?;
        object.metadata.name = key.name.to_string();
        Document::edit(object, |object| {
            if object.kind == "Pod" {
                admission::admit_planned_pod(&request(key, None, self.state), object)?;
            } else {
                validate::planned(object)?;
                admission::assign_key(object, &key.namespace)?;
                admission::normalize(object);
                self.check_author(key, None, object)?;
                check(key, None, object, self.state)?;
            }
            prepare_creation(object);
            Ok(())
        })
    }

    fn replace(&self, key: &Key, object: &mut Object, json: Option<&[u8]>) -> Result<(), ApiError> {
        check_depths(object, json)?;
        let stored = self.stored(key);
        let before = stored.as_deref().map(Document::from);
        Document::edit(object, |next| {
            // An update is validated by `check`, which ignores what is wrong in the stored object, too.
            if before.is_none() {
                validate::planned(next)?;
            }
            admission::assign_key(next, &key.namespace)?;
            admission::normalize(next);
            if let Some(before) = &before {
                (strategy_of(&key.resource).keep_omitted)(before, next);
            }
            self.check_author(key, before.as_ref(), next)?;
            check(key, before.as_ref(), next, self.state)?;
            pod::ephemeral::refuse_new(key, before.as_ref(), next)
        })?;
        let stored = stored.filter(|_| !planned::has_applied_fields(&object.metadata));
        stored.map_or(Ok(()), |stored| record_update(None, &stored, object))
    }

    /// Validates the result of a merge patch, and adds to the patch what the result lacks, such as defaults.
    fn merge(&mut self, key: &Key, patch: &mut Value) -> Result<(), ApiError> {
        check_depth(patch.to_string().as_bytes())?;
        // A missing object is reported when the plan is applied.
        let Some(stored) = self.stored(key) else {
            return Ok(());
        };
        let merged = planned::merged(&stored, patch)?;

        let has_managers = !stored.metadata.managed_fields.is_empty();
        let is_free = !has_managers && !(strategy_of(&key.resource).guards_metadata)(&stored, &merged);
        if planned::names_only_metadata(patch) && is_free && !self.is_of_client {
            admission::check_metadata(&request(key, None, self.state), &stored, &merged)?;
            self.remember(key, &merged);
            return Ok(());
        }

        let before = Document::from(&*stored);
        let mut next = Document::from(&merged);
        admission::normalize(&mut next);
        self.check_author(key, Some(&before), &mut next)?;
        check(key, Some(&before), &mut next, self.state)?;
        pod::ephemeral::refuse_new(key, Some(&before), &next)?;

        let mut next = next.into_object();
        (hooks::of(&key.resource).check_planned)(key, &next, self.state)?;
        if !planned::is_applied(patch) {
            record_update(None, &stored, &mut next)?;
        }

        let is_same = next.fields.same(&merged.fields, |name| name != "status");
        if !is_same || next.metadata != merged.metadata {
            *patch = difference(&stored.to_value(), &next.to_value());
        }
        self.remember(key, &next);
        Ok(())
    }
}

/// Returns whether an operation sets managed fields without naming the revision that they were read at.
fn sets_managed_fields(operation: &Operation) -> bool {
    match operation {
        Operation::Replace(object) => {
            !object.metadata.managed_fields.is_empty() && object.metadata.resource_version == 0
        }
        // Null counts, since it removes them.
        Operation::Merge(patch) => patch["metadata"].get(ObjectMeta::MANAGED_FIELDS.name).is_some(),
        _ => false,
    }
}

/// Resets the fields that only the cluster sets, except the managed fields of a controller's apply.
fn prepare_creation(object: &mut Document) {
    let applied =
        planned::has_applied_fields(&object.metadata).then(|| std::mem::take(&mut object.metadata.managed_fields));
    admission::prepare_creation(object);
    object.metadata.managed_fields = applied.unwrap_or_default();
}

fn record_update(custom: Option<&KindVersion>, stored: &Object, next: &mut Object) -> Result<(), ApiError> {
    field_manager::record_update(
        custom,
        stored,
        next,
        "sampan-controller",
        Timestamp::from_millis(clock::now_millis()),
    )
}

/// Checks that a key has the full name of a resource, and a namespace if the resource has namespaces. Returns its kind.
fn check_key(key: &Key) -> Result<&'static KindInfo, ApiError> {
    let kind = kinds::of_resource(&key.resource).ok_or_else(|| match kinds::of_name(&key.resource) {
        Ok(kind) => ApiError::bad_request(format!(
            "a plan must name resources in full: \"{}\", not \"{}\"",
            kind.resource, key.resource
        )),
        Err(error) => error,
    })?;
    if kind.namespaced != key.namespace.is_empty() {
        return Ok(kind);
    }
    let rule = if kind.namespaced {
        "needs a namespace"
    } else {
        "has no namespace"
    };
    Err(ApiError::bad_request(format!("{key}: a {} {rule}", kind.kind)))
}

/// Adds the object's name to an error without it, such as one about the size of its JSON.
fn naming(key: &Key, error: ApiError) -> ApiError {
    let name = key.to_string();
    // An object that has no name yet is called by its `generateName`.
    if !error.causes.is_empty() || error.message.contains(&name) || error.message.contains(" is forbidden: ") {
        return error;
    }
    ApiError {
        message: format!("{name}: {}", error.message),
        ..error
    }
}

/// Checks the nesting depth of an object, in the text that it was parsed from or else in its fields.
fn check_depths(object: &Object, json: Option<&[u8]>) -> Result<(), ApiError> {
    if let Some(json) = json {
        return check_depth(json);
    }
    object.fields.iter().try_for_each(|(name, raw)| {
        let cause = |error: ApiError| Cause::new(name, error.message);
        check_depth(raw.get().as_bytes()).map_err(|error| validate::invalid(object, vec![cause(error)]))
    })
}
