//! The steps in which requests about custom objects differ from those about built-in ones: finds their kind in the state, and
//! admits them by its schema.
use super::{ApiServer, admission::Manifest, key_of, read::selection_of};
use sampan_api::{
    ApiError, Key, Meta, Object, Reason, Selection, definition, kinds,
    rpc::{self, FieldValidation},
};
use sampan_custom::{KindVersion, definitions, schema::report::Report};
use sampan_kinds::{
    Document, check_depth,
    schema::{self, SchemaReport},
    validate,
};
use sampan_replica::ReplicaHandle;
use sampan_state::Snapshot;
use serde_json::{Value, json};

impl ApiServer {
    /// Returns the custom kind that a request names; `None` for a built-in or unknown one.
    async fn kind_named(&self, name: &str) -> Result<Option<KindVersion>, ApiError> {
        if name == "*" || (!definition::is_custom_resource(name) && kinds::of_name(name).is_ok()) {
            return Ok(None);
        }
        let find = |state: &Snapshot| match KindVersion::of_resource(state, name)? {
            None => KindVersion::of_name(state, name),
            found => Ok(found),
        };
        find_kind(&self.replica, find).await
    }

    /// As [`key_of`], for custom kinds too. The key has the resource without a version.
    pub(super) async fn resolve_key(&self, key: Option<&rpc::Key>) -> Result<(Key, Option<KindVersion>), ApiError> {
        let (error, key) = match (key_of(key), key) {
            (Err(error), Some(key)) => (error, key),
            (result, _) => return Ok((result?, None)),
        };
        let custom = self.kind_named(&key.resource).await?.ok_or(error)?;
        if key.name.is_empty() {
            return Err(ApiError::bad_request(format!(
                "the request names no object of {}",
                custom.resource()
            )));
        }
        Ok((key_in(&custom, &key.namespace, &key.name), Some(custom)))
    }

    /// As [`selection_of`], for custom kinds too.
    pub(super) async fn resolve_selection(
        &self,
        message: Option<&rpc::Selection>,
    ) -> Result<(Selection, Option<KindVersion>), ApiError> {
        let (error, message) = match (selection_of(message), message) {
            (Err(error), Some(message)) => (error, message),
            (result, _) => return Ok((result?, None)),
        };
        let custom = self.kind_named(&message.resource).await?.ok_or(error)?;
        let mut selection = Selection::try_from(message)?;
        custom.resource().clone_into(&mut selection.resource);
        if !custom.definition().is_namespaced() {
            selection.namespace.clear();
        }
        let fields = custom.version().selectable_fields.iter();
        let fields: Vec<&str> = fields.map(|field| field.json_path.trim_start_matches('.')).collect();
        selection.fields.check_custom(&fields)?;
        Ok((selection, Some(custom)))
    }

    /// Returns the custom kind of a manifest; `None` for a built-in or unknown one.
    pub(super) async fn kind_of_manifest(&self, document: &Document) -> Result<Option<KindVersion>, ApiError> {
        if !document.is_custom() {
            return Ok(None);
        }
        let head = document.head();
        find_kind(&self.replica, |state| KindVersion::of_manifest(state, &head)).await
    }

    /// Parses a manifest, and validates it if its kind is built in. A custom object is pruned here, and validated by [`check`].
    pub(super) async fn read_manifest(
        &self,
        json: &[u8],
        default_namespace: &str,
        unknown: FieldValidation,
    ) -> Result<Manifest, ApiError> {
        self.read_replacement(json, default_namespace, unknown, None).await
    }

    /// As [`ApiServer::read_manifest`], but accepts the errors that the replaced object has.
    pub(super) async fn read_replacement(
        &self,
        json: &[u8],
        default_namespace: &str,
        unknown: FieldValidation,
        replaced: Option<&Object>,
    ) -> Result<Manifest, ApiError> {
        let (mut document, metadata) = Document::parse(json)?;
        let custom = self.kind_of_manifest(&document).await?;
        let mut warnings = match &custom {
            Some(custom) => {
                let fields = prune(custom, &mut document, metadata)?.unknown;
                validate::unknown_fields(&document, fields, unknown)?
            }
            None => validate::call(&document, &metadata, unknown, replaced)?,
        };
        let mut manifest = Manifest::new(document, custom, default_namespace)?;
        if manifest.key.resource == definition::RESOURCE {
            let keys = definitions::unknown_keys(&manifest.document.to_object());
            warnings.extend(validate::unknown_fields(&manifest.document, keys, unknown)?);
        }
        manifest.warnings.splice(..0, warnings);
        Ok(manifest)
    }
}

/// Looks for a custom kind. Another server may have established it a moment ago, so a miss is repeated on the newest state.
async fn find_kind(
    replica: &ReplicaHandle,
    find: impl Fn(&Snapshot) -> Result<Option<KindVersion>, ApiError>,
) -> Result<Option<KindVersion>, ApiError> {
    if let Ok(Some(found)) = find(&replica.snapshot()) {
        return Ok(Some(found));
    }
    replica.barrier().await?;
    find(&replica.snapshot())
}

fn key_in(custom: &KindVersion, namespace: &str, name: &str) -> Key {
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
    wanted: FieldValidation,
) -> Result<Vec<String>, ApiError> {
    match custom {
        Some(custom) => validate::unknown_fields(object, custom.schema().prune(&mut object.to_object())?, wanted),
        None => validate::unknown_in(object, wanted),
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
    let (api_version, kind) = (custom.api_version(), &custom.definition().names.kind);
    if (&next.api_version, &next.kind) != (&api_version, kind) {
        let message = format!(
            "{key} cannot be a {} {}: expected {api_version} {kind}",
            next.api_version, next.kind
        );
        return Err(ApiError::bad_request(message));
    }
    check_depth(&next.to_json())?;
    if stored.is_none() && custom.has_status() {
        next.fields.remove("status");
    }
    custom.schema().complete(next)?;
    let mut report = custom.schema().validate(next, stored)?;
    check_scale(&custom, next, stored, &mut report);
    report.causes.extend(
        validate::whole_metadata(next)
            .err()
            .into_iter()
            .flat_map(|error| error.causes),
    );
    validate::conclude(next, report.causes)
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
