//! The managers of an object with their fields: `metadata.managedFields` in a form that can be changed.
use super::{completed, field_set::FieldSet, shape::Shape};
use sampan_api::{
    ApiError, Cause, Object, Reason, Shared,
    meta::{FieldsV1, ManagedFieldsEntry, ManagedOperation},
    time::Timestamp,
};
use serde_json::Value;

/// The manager of the fields that an object had before its record began.
const BEFORE_FIRST_APPLY: &str = "before-first-apply";

/// Limit of an object's managers other than those that apply. The oldest are merged into [`ANCIENT_CHANGES`].
const MAX_UPDATE_MANAGERS: usize = 10;
const ANCIENT_CHANGES: &str = "ancient-changes";

/// Limit of the conflicts in an error, which must fit into the trailers of a response.
const MAX_CONFLICTS: usize = 16;

/// A manager with its fields.
pub struct Owner {
    manager: String,
    operation: ManagedOperation,
    subresource: String,
    pub time: Option<Timestamp>,
    pub fields: FieldSet,
}

impl Owner {
    pub fn set(&mut self, fields: FieldSet, time: Timestamp) {
        self.fields = fields;
        // JSON has whole seconds, and the order of the managers must be the same after a restart.
        self.time = Some(Timestamp::from_millis(time.as_millis() / 1000 * 1000));
    }
}

/// The managers of an object.
#[derive(Default)]
pub struct Owners(pub Vec<Owner>);

impl Owners {
    pub fn of(entries: &[ManagedFieldsEntry]) -> Self {
        let owner = |entry: &ManagedFieldsEntry| Owner {
            manager: entry.manager.clone(),
            operation: entry.operation,
            subresource: entry.subresource.clone(),
            time: entry.time,
            fields: FieldSet::from_json(&serde_json::from_str(&entry.fields_v1).unwrap_or_default()),
        };
        let owners = entries.iter().map(owner);
        Owners(owners.filter(|owner| !owner.fields.is_empty()).collect())
    }

    /// Returns the managers of an object. If it has no record, one begins with `all` of its fields.
    pub fn before_apply(stored: &Object, all: impl FnOnce() -> FieldSet, now: Timestamp) -> Self {
        let mut owners = Owners::of(&stored.metadata.managed_fields);
        if owners.0.is_empty() {
            owners
                .entry(BEFORE_FIRST_APPLY, ManagedOperation::Update)
                .set(all(), now);
        }
        owners
    }

    pub fn entry(&mut self, manager: &str, operation: ManagedOperation) -> &mut Owner {
        self.entry_of(manager, operation, "")
    }

    pub fn entry_of(&mut self, manager: &str, operation: ManagedOperation, subresource: &str) -> &mut Owner {
        let is_it = |owner: &Owner| {
            owner.manager == manager && owner.operation == operation && owner.subresource == subresource
        };
        let at = self.0.iter().position(is_it).unwrap_or_else(|| {
            self.0.push(Owner {
                manager: manager.to_owned(),
                operation,
                subresource: subresource.to_owned(),
                time: None,
                fields: FieldSet::default(),
            });
            self.0.len() - 1
        });
        &mut self.0[at]
    }

    /// Removes and returns the fields that still have the values of the last client-side apply.
    pub fn take_client_side(&mut self, shape: Shape<'_>, last_applied: &str, live: &Value) -> FieldSet {
        let mut taken = FieldSet::default();
        let Ok(last) = Object::from_json(last_applied.as_bytes()) else {
            return taken;
        };
        let last = completed(last).to_value();
        let mut unchanged = FieldSet::all(shape, &last);
        unchanged.subtract(&FieldSet::changed(shape, Some(live), &last));
        for owner in &mut self.0 {
            if owner.operation == ManagedOperation::Update {
                taken.extend(&owner.fields.intersection(&unchanged));
                owner.fields.subtract(&unchanged);
            }
        }
        taken
    }

    /// Checks that no manager owns one of these fields.
    pub fn check(&self, changed: &FieldSet) -> Result<(), ApiError> {
        let mut causes = Vec::new();
        for owner in &self.0 {
            let mut paths = Vec::new();
            let contested = owner.fields.intersection(changed);
            contested.list("", MAX_CONFLICTS - causes.len(), &mut paths);
            let message = format!("conflict with {:?}", owner.manager);
            causes.extend(paths.into_iter().map(|field| Cause::new(field, &message)));
        }
        let message = match causes.len() {
            0 => return Ok(()),
            1 => "Apply failed with 1 conflict".to_owned(),
            MAX_CONFLICTS => format!("Apply failed with {MAX_CONFLICTS} or more conflicts"),
            count => format!("Apply failed with {count} conflicts"),
        };
        Err(ApiError {
            causes,
            ..ApiError::new(Reason::Conflict, message)
        })
    }

    /// Takes the fields that a write adds, changes or removes from all managers. Returns the added and changed ones.
    pub fn release_changed(&mut self, shape: Shape<'_>, before: &Value, after: &Value) -> FieldSet {
        let changed = FieldSet::changed(shape, Some(before), after);
        let removed = FieldSet::changed(shape, Some(after), before);
        for owner in &mut self.0 {
            owner.fields.subtract(&changed);
            owner.fields.subtract(&removed);
        }
        changed
    }

    /// Merges the oldest updates until their managers are within the limit. The managers must be sorted by time.
    fn merge_oldest_updates(&mut self) {
        let is_update = |owner: &Owner| owner.operation == ManagedOperation::Update;
        let updates = self.0.iter().filter(|owner| is_update(owner)).count();
        if updates <= MAX_UPDATE_MANAGERS {
            return;
        }
        let mut fields = FieldSet::default();
        let mut time = None;
        // One more, since the merged entry counts, too.
        let mut to_merge = updates - MAX_UPDATE_MANAGERS + 1;
        self.0.retain(|owner| {
            let merges = is_update(owner) && (to_merge > 0 || owner.manager == ANCIENT_CHANGES);
            if merges {
                fields.extend(&owner.fields);
                (time, to_merge) = (owner.time, to_merge.saturating_sub(1));
            }
            !merges
        });
        let merged = Owner {
            manager: ANCIENT_CHANGES.to_owned(),
            operation: ManagedOperation::Update,
            subresource: String::new(),
            time,
            fields,
        };
        let first_update = self.0.iter().position(is_update).unwrap_or(self.0.len());
        self.0.insert(first_update, merged);
    }

    pub fn store(self, object: &mut Object) {
        object.metadata.managed_fields = self.into_entries(&object.api_version);
    }

    pub fn into_entries(mut self, api_version: &str) -> Shared<Vec<ManagedFieldsEntry>> {
        self.0.retain(|owner| !owner.fields.is_empty());
        self.0.sort_by_key(|owner| (owner.operation, owner.time));
        self.merge_oldest_updates();
        let entry = |owner: Owner| ManagedFieldsEntry {
            manager: owner.manager,
            operation: owner.operation,
            subresource: owner.subresource,
            api_version: api_version.to_owned(),
            time: owner.time,
            fields_type: "FieldsV1".to_owned(),
            fields_v1: FieldsV1::of(&owner.fields),
        };
        self.0.into_iter().map(entry).collect()
    }
}
