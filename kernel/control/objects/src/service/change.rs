//! The description of an update: its object, its verb and subresource, and the plan that writes it.
use super::subresources::Subresource;
use sampan_api::{ApiError, Key, Object, Operation, Plan, Reason, Revision, Write, kinds, rpc};
use sampan_auth::{
    authorization::{self, Verb},
    pki::Identity,
};
use sampan_custom::{KindVersion, objects as custom};
use sampan_kinds::Document;
use sampan_state::Snapshot;

/// A change of an existing object.
pub struct Change<'a> {
    pub key: Key,
    /// The version in which the request sees a custom object.
    pub custom: Option<KindVersion>,
    pub verb: Verb,
    pub subresource: Option<Subresource>,
    /// The manager that takes over the changed fields. A server-side apply has none here: it records its own.
    pub manager: Option<&'a str>,
    /// The expected revision; 0 is any.
    pub expect: Revision,
    pub dry_run: bool,
    /// The treatment of unknown fields in the changed object. If it is unspecified, the server does not look for them.
    pub unknown: rpc::FieldValidation,
    pub warnings: Vec<String>,
}

impl Change<'_> {
    pub fn new(key: Key, verb: Verb) -> Self {
        Change {
            key,
            verb,
            custom: None,
            subresource: None,
            manager: None,
            expect: 0,
            dry_run: false,
            unknown: rpc::FieldValidation::Unspecified,
            warnings: Vec::new(),
        }
    }

    pub fn authorize(&self, who: &Identity, state: &Snapshot) -> Result<(), ApiError> {
        // The response has the whole object. A rule for `*/status` must not show kinds without a status, such as Secrets.
        if self.verb == Verb::UpdateStatus
            && kinds::of_resource(&self.key.resource).is_some_and(|kind| !kind.subresources.contains(&"status"))
        {
            authorization::check(who, Verb::Get, &self.key, state)?;
        }
        match self.subresource {
            Some(part) => authorization::check_subresource(who, self.verb, &self.key, part.name(), state),
            None => authorization::check(who, self.verb, &self.key, state),
        }
    }

    pub fn is_of_status(&self) -> bool {
        self.verb == Verb::UpdateStatus || self.subresource.is_some_and(Subresource::writes_status)
    }

    /// Returns the name of the subresource that is changed.
    pub fn part(&self) -> &'static str {
        let status = self.is_of_status().then_some(Subresource::Status);
        self.subresource.or(status).map_or("", Subresource::name)
    }

    /// Undoes the changes to a custom object that this verb may not make.
    pub fn reset_protected_fields(&self, stored: &Object, next: &mut Document) -> Result<(), ApiError> {
        let Some(version) = &self.custom else { return Ok(()) };
        next.edit_object(|next| custom::reset_protected_fields(version, self.is_of_status(), stored, next))
    }

    /// Checks that the stored object has the revision that the request expects, or else the one that `next` names.
    pub fn check_revision(&self, stored: &Object, next: &Document) -> Result<(), ApiError> {
        let named = next.metadata.resource_version;
        let expected = if self.expect == 0 { named } else { self.expect };
        let found = stored.metadata.resource_version;
        if ![0, found].contains(&expected) {
            return Err(ApiError::conflict(&self.key, expected, found));
        }
        Ok(())
    }

    pub fn warnings_about(&self, stored: &Object, next: &Document) -> Result<Vec<String>, ApiError> {
        let mut warnings = self.warnings.clone();
        if matches!(self.unknown, rpc::FieldValidation::Warn | rpc::FieldValidation::Strict) {
            warnings.extend(custom::unknown_in(self.custom.as_ref(), next, stored, self.unknown)?);
        }
        Ok(warnings)
    }

    /// Returns the plan that writes the changed object, unless the stored one has changed meanwhile.
    pub fn plan(&self, stored: &Object, next: Object) -> Plan {
        let is_status = self.subresource.is_some_and(Subresource::writes_status);
        let before = &stored.metadata;
        let after = &next.metadata;
        let same_metadata = before.annotations == after.annotations && before.managed_fields == after.managed_fields;
        let operations = if is_status && !same_metadata {
            vec![Operation::Replace(next.clone()), Operation::ReplaceStatus(next)]
        } else if self.is_of_status() {
            vec![Operation::ReplaceStatus(next)]
        } else {
            vec![Operation::Replace(next)]
        };

        let write = |operation| Write::new(self.key.clone(), operation).expecting(before.resource_version);
        Plan {
            writes: operations.into_iter().map(write).collect(),
        }
    }
}

/// Checks that the stored object has the uid that a request names. An empty one stands for any.
pub fn check_uid(key: &Key, given: &str, stored: &Object) -> Result<(), ApiError> {
    let actual = stored.metadata.uid.as_str();
    if given.is_empty() || given == actual {
        return Ok(());
    }
    let message = format!("{key} is another object now: its uid is {actual}, and the request says {given}");
    Err(ApiError::new(Reason::Conflict, message))
}

/// Returns the field manager that a request names, or the default.
pub fn manager_or<'a>(given: &'a str, default: &'a str) -> &'a str {
    if given.is_empty() { default } else { given }
}
