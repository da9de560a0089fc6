//! The rules that a kind can have, in the order in which a write meets them.
use crate::{Causes, Document, type_table::Scope};
use sampan_api::{ApiError, Key, Object, Write, time::Timestamp};
use sampan_printers::columns::{AGE, Column, Fields, NAME, WHOLE};
use sampan_state::Snapshot;
use serde_json::{Map, Value};

/// The fields that a value gets if it lacks them.
pub type Defaults = Vec<(&'static str, Value)>;

/// Removes the fields of a value that do not fit the others, and returns the defaults of those that may be missing.
pub type Defaulter = fn(&mut Map<String, Value>) -> Defaults;

/// Checks a rule between the fields of one type, wherever an object has a value of it. Its causes name fields from that value on.
pub type TypeRule = fn(&Value, &mut Causes);

/// Completes an object that is about to be written, or refuses it.
pub type Step = fn(&Request<'_>, &mut Document) -> Result<(), ApiError>;

/// The circumstances of a write.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub key: &'a Key,
    /// `None` for a creation.
    pub stored: Option<&'a Document>,
    pub state: &'a Snapshot,
    pub now: Timestamp,
}

impl<'a> Request<'a> {
    /// Returns the same request, with another stored object.
    pub(crate) fn against(&self, stored: Option<&'a Document>) -> Self {
        Request { stored, ..*self }
    }
}

/// All that is specific to a kind. A kind names what it has, and takes the rest from [`Strategy::DEFAULT`].
pub struct Strategy {
    /// Several kinds may have the same rules.
    pub kinds: &'static [&'static str],
    /// True if a name only has to be a segment of a path, and not a DNS subdomain.
    pub is_freely_named: bool,
    /// True if controllers copy the labels from a stored template, which may predate their validation. Then `validate_manifest`
    /// has to check them.
    pub is_labelled_by_template: bool,
    /// True if the right to delete an object does not show its content, and each event of a watch is authorized.
    pub is_confidential: bool,
    /// True if an agent creates its own object. As in Kubernetes, a new one keeps its status, whoever creates it.
    pub is_registered_by_agent: bool,
    /// Checks the rules beyond types. The fields have their types, but may lack their defaults.
    pub validate: fn(&Document, &mut Causes),
    /// Checks the rules that the new objects of plans need not keep, since their templates may be older than these rules.
    pub validate_manifest: fn(&Document, &mut Causes),
    /// Checks the [rules for clients](crate::client_rules). It also gets the stored object of an update.
    pub validate_client: fn(Option<&Document>, &Document, &mut Causes),
    /// Rules between fields, by the name of their type. The schema has the constraints of single fields.
    pub type_rules: &'static [(&'static str, Scope, TypeRule)],
    /// Adds warnings about a valid manifest.
    pub warn: fn(&Document, &mut Vec<String>),
    /// Gives a manifest the one form in which it is stored.
    pub normalize: fn(&mut Document),
    /// Sets the status, finalizers and labels with which an object begins.
    pub prepare_creation: fn(&mut Document),
    /// Takes the fields that an update has left out from the stored object.
    pub keep_omitted: fn(&Document, &mut Document),
    /// Undoes a client's changes of the fields that only the cluster or a subresource may set. It gets the stored object of an update.
    pub keep_protected: fn(Option<&Document>, &mut Document),
    /// Returns true if a plan's patch of the metadata alone needs the whole admission. It gets the stored object and the next.
    pub guards_metadata: fn(&Object, &Object) -> bool,
    /// Changes or refuses a write before it gets its defaults.
    pub prepare: Step,
    /// Defaults that depend on other fields, by the name of their type. The schema has the constant ones.
    pub defaults: &'static [(&'static str, Defaulter)],
    /// Sets defaults that the spec has in this kind, but not in templates. Returns whether any were missing.
    pub spec_defaults: fn(&mut Value) -> bool,
    /// True if a controller replaces all pods when `spec.template` changes, so defaults alone must not change it.
    pub rolls_out_template: bool,
    /// The resource in which the controller keeps the earlier templates.
    pub history: Option<&'static str>,
    /// Compares the stored object with the next one. Both have their defaults. The schema marks the fields that never change.
    pub check_immutable: fn(&Document, &Document, &mut Causes),
    /// Checks a write against the stored object with its defaults.
    pub check_change: fn(&Request<'_>, &Document) -> Result<(), ApiError>,
    /// Completes and checks a valid object against the state, and against the stored object as it is.
    pub admit: Step,
    /// True if `admit` chooses values that another write may take first, so that a creation is tried again.
    pub allocates: bool,
    /// Sets the status of an object that a call creates, after the admission chain. It gets the state's time in milliseconds.
    pub initialize_status: Option<fn(&Key, &mut Document, &Snapshot, u64)>,
    /// Returns a warning if an admitted object will not have the effect that it has in Kubernetes.
    pub lacks_effect: fn(&Document) -> Option<String>,
    pub check_deletion: fn(&Key) -> Result<(), ApiError>,
    /// Returns the write that precedes a call's deletion in its plan.
    pub before_deletion: fn(&Key, &Snapshot) -> Option<Write>,
    /// False if each object must be named to be deleted.
    pub is_deleted_as_collection: bool,
    /// The columns of `get`, as in kubectl.
    pub columns: &'static [Column],
    /// The fields that the columns read. The REST API parses no others for a Table.
    pub column_fields: Fields,
}

impl Strategy {
    pub const DEFAULT: Strategy = Strategy {
        kinds: &[],
        is_freely_named: false,
        is_labelled_by_template: false,
        is_confidential: false,
        is_registered_by_agent: false,
        validate: |_, _| {},
        validate_manifest: |_, _| {},
        validate_client: |_, _, _| {},
        type_rules: &[],
        warn: |_, _| {},
        normalize: |_| {},
        prepare_creation: |_| {},
        keep_omitted: |_, _| {},
        keep_protected: |_, _| {},
        guards_metadata: |_, _| false,
        prepare: |_, _| Ok(()),
        defaults: &[],
        spec_defaults: |_| false,
        rolls_out_template: false,
        history: None,
        check_immutable: |_, _, _| {},
        check_change: |_, _| Ok(()),
        admit: |_, _| Ok(()),
        allocates: false,
        initialize_status: None,
        lacks_effect: |_| None,
        check_deletion: |_| Ok(()),
        before_deletion: |_, _| None,
        is_deleted_as_collection: true,
        columns: &[NAME, AGE],
        column_fields: WHOLE,
    };
}

/// Returns the warning about a kind that nothing in Sampan acts on.
pub fn stored_only(object: &Document, why: &str) -> Option<String> {
    Some(format!("the {} is stored, but has no effect: {why}", object.kind))
}

/// Returns a string among the fields of a value; empty if there is none.
pub fn text<'a>(fields: &'a Map<String, Value>, name: &str) -> &'a str {
    fields.get(name).and_then(Value::as_str).unwrap_or_default()
}
