//! The steps in which the write of a custom object differs from that of a built-in one: its definition gives its key, its
//! schema and its subresources.
use crate::{KindVersion, schema::report::Report};
use sampan_api::{ApiError, Key, Meta, Object, Reason, definition, kinds, rpc::FieldValidation};
use sampan_kinds::{
    Document, check_depth,
    schema::{self, SchemaReport},
    validate,
};
use sampan_state::Snapshot;
use serde_json::{Value, json};

/// Returns the key of a custom object. The default for the namespace is `default`.
pub fn key_in(custom: &KindVersion, namespace: &str, name: &str) -> Key {
    let namespace = match (custom.definition().is_namespaced(), namespace) {
        (false, _) => "",
        (true, "") => sampan_api::DEFAULT_NAMESPACE,
        (true, namespace) => namespace,
    };
    Key::new(custom.resource(), namespace, name)
}

/// Prunes what [`Document::parse`] returns. Reports its unknown fields, including those of its metadata.
pub fn prune(custom: &KindVersion, document: &mut Document, metadata: Value) -> Result<SchemaReport, ApiError> {
    // All kinds have the same metadata.
    let mut report = schema::check(
        kinds::of_name(definition::RESOURCE)?,
        &Value::from_iter([("metadata", metadata)]),
    );
    report
        .unknown
        .extend(document.edit_object(|object| custom.schema().prune(object))?);
    Ok(report)
}

/// As [`validate::unknown_in`], for custom kinds too.
pub fn unknown_in(
    custom: Option<&KindVersion>,
    object: &Document,
    stored: &Object,
    wanted: FieldValidation,
) -> Result<Vec<String>, ApiError> {
    match custom {
        Some(custom) => validate::unknown_fields(object, custom.schema().prune(&mut object.to_object())?, wanted),
        None => validate::unknown_in(object, Some(stored), wanted),
    }
}

/// Gives a custom object its namespace, and returns its key.
pub fn assign_key(custom: &KindVersion, metadata: &mut Meta, default_namespace: &str) -> Key {
    let own = Some(&*metadata.namespace).filter(|namespace| !namespace.is_empty());
    let key = key_in(custom, own.unwrap_or(default_namespace), &metadata.name);
    metadata.namespace = key.namespace.to_string();
    key
}

/// Refuses a replacement that names no revision, as Kubernetes does for custom objects.
pub fn require_revision(object: &Document) -> Result<(), ApiError> {
    if object.metadata.resource_version != 0 || !object.is_custom() {
        return Ok(());
    }
    Err(object.invalid(
        "metadata.resourceVersion",
        "Invalid value: 0: must be specified for an update",
    ))
}

/// Undoes the changes that an update may not make: all but the status if it writes the subresource `status`, else the status
/// if the version has that subresource.
///
/// # Errors
/// `NotFound` for a subresource that the version lacks.
pub fn reset_protected_fields(
    custom: &KindVersion,
    is_status: bool,
    stored: &Object,
    next: &mut Object,
) -> Result<(), ApiError> {
    match (is_status, custom.has_status()) {
        (false, false) => {}
        (false, true) => next.fields.take_from(&stored.fields, "status"),
        (true, true) => {
            let given = std::mem::replace(next, stored.clone());
            next.fields.take_from(&given.fields, "status");
            next.metadata.resource_version = given.metadata.resource_version;
            next.metadata.managed_fields = given.metadata.managed_fields;
        }
        (true, false) => {
            let message = format!(
                "{} {} has no subresource status: write the status with the object, or add subresources.status to its definition",
                custom.api_version(),
                stored.kind
            );
            return Err(ApiError::new(Reason::NotFound, message));
        }
    }
    Ok(())
}

/// Prunes, defaults and validates a custom object before it is written.
pub fn check(key: &Key, stored: Option<&Object>, next: &mut Object, state: &Snapshot) -> Result<(), ApiError> {
    let custom = KindVersion::of_object(state, &key.resource, stored.unwrap_or(next));
    let custom = custom.ok_or_else(|| {
        ApiError::new(
            Reason::NotFound,
            format!("{key} has no definition for {}", next.api_version),
        )
    })?;

    let api_version = custom.api_version();
    let kind = &custom.definition().names.kind;
    if (&next.api_version, &next.kind) != (&api_version, kind) {
        let message = format!(
            "{key} cannot be a {} {}: expected {api_version} {kind}",
            next.api_version, next.kind
        );
        return Err(ApiError::bad_request(message));
    }
    check_depth(&next.to_json())?;

    if stored.is_none() {
        // The state would keep the generation that the author names.
        next.metadata.generation = 0;
        if custom.has_status() {
            next.fields.remove("status");
        }
    }
    custom.schema().complete(next)?;

    let mut report = custom.schema().validate(next, stored)?;
    check_scale(&custom, next, stored, &mut report);
    let metadata = match stored {
        Some(stored) => validate::metadata_update(stored, next),
        None => validate::whole_metadata(next),
    };
    report
        .causes
        .extend(metadata.err().into_iter().flat_map(|error| error.causes));

    validate::conclude(next, report.causes)
}

/// Makes an admitted new object the successor of a deleted one of the same version. By the status its operator knows what is
/// done. By the higher generation it looks again, and makes anew what its finalizer has removed.
///
/// As for a stored object, a changed schema prunes and defaults the status, but does not refuse it.
pub fn succeed(custom: &KindVersion, deleted: &Object, next: &mut Object) -> Result<(), ApiError> {
    next.metadata.generation = deleted.metadata.generation + 1;
    if !custom.has_status() {
        return Ok(());
    }
    next.fields.take_from(&deleted.fields, "status");
    custom.schema().complete(next)
}

/// Returns the value at a path such as `.spec.replicas`; null if there is none.
pub fn value_at(object: &Object, path: &str) -> Value {
    let mut names = path.split('.').skip(1);
    let field = object.field_value(names.next().unwrap_or_default());
    names.fold(&field, |value, name| &value[name]).clone()
}

/// Sets the value at a path such as `.spec.replicas`, and creates the maps that lead to it.
pub fn set_value_at(object: &mut Object, path: &str, value: Value) {
    let mut names = path.split('.').skip(1);
    let name = names.next().unwrap_or_default();
    let mut field = object.field_value(name);
    let mut place = &mut field;
    for name in names {
        if !place.is_object() {
            *place = json!({});
        }
        place = &mut place[name];
    }
    *place = value;
    object.set_field(name, &field);
}

/// Checks that changed numbers of replicas fit into a Scale.
fn check_scale(custom: &KindVersion, next: &Object, stored: Option<&Object>, report: &mut Report) {
    let Some(scale) = custom.scale() else {
        return;
    };
    for path in [&scale.spec_replicas_path, &scale.status_replicas_path] {
        let value = value_at(next, path);
        let fits = value.is_null() || value.as_u64().is_some_and(|count| i32::try_from(count).is_ok());
        if !fits && stored.is_none_or(|stored| value_at(stored, path) != value) {
            report.invalid(path, &value, "should be a non-negative integer of at most 32 bits");
        }
    }
}
