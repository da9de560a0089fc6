//! Server-side apply for controllers: turns a manifest into a write of a plan, or into none if the object is as it says.
use super::check_write;
use crate::service::apply::{NEEDS_NAME, without_server_fields};
use sampan_api::{ApiError, Cause, Key, Object, Operation, Write, time::Timestamp};
use sampan_custom::{KindVersion, objects as custom};
use sampan_kinds::{Document, admission, schema, validate};
use sampan_patch::{
    field_manager::{Apply, keep_times},
    planned,
};
use sampan_state::Snapshot;

/// Returns the key of a manifest's object. A controller has no namespace of its own, so the manifest must name one.
///
/// # Errors
/// If the kind is not known, or the manifest lacks its name or namespace.
pub fn key_of(manifest: &Object, state: &Snapshot) -> Result<Key, ApiError> {
    let namespace = &manifest.metadata.namespace;
    let name = &manifest.metadata.name;
    let (resource, is_namespaced) = match KindVersion::of_manifest(state, manifest)? {
        Some(custom) => (custom.resource().to_owned(), custom.definition().is_namespaced()),
        None => manifest
            .kind_info()
            .map(|kind| (kind.resource.to_owned(), kind.namespaced))?,
    };
    if name.is_empty() {
        return Err(ApiError::bad_request(NEEDS_NAME));
    }
    if is_namespaced && namespace.is_empty() {
        return Err(ApiError::bad_request(format!(
            "the {} {name} needs metadata.namespace",
            manifest.kind
        )));
    }
    Ok(Key::new(&resource, if is_namespaced { namespace } else { "" }, name))
}

/// Returns the write with which a controller applies a manifest. `author` tells it from other managers. The write has not passed admission yet.
///
/// # Errors
/// If the manifest or the changed object is invalid, or as [`planned::applied`].
pub fn write(
    author: &str,
    key: &Key,
    json: &[u8],
    state: &Snapshot,
    now: Timestamp,
) -> Result<Option<Write>, ApiError> {
    let (manifest, version) = read(key, json, state)?;
    check_owners(key, &manifest, state)?;
    let apply = Apply {
        manifest: &manifest,
        custom: version.as_ref(),
        manager: &format!("{}{author}", planned::MANAGER_PREFIX),
        force: true,
        now,
    };

    let Some(stored) = state.get(key) else {
        return planned::applied(key, &apply, None);
    };
    let mut converted = Object::clone(&stored);
    if let Some(version) = &version {
        version.convert_in_place(&mut converted)?;
    }
    let Some(write) = planned::applied(key, &apply, Some(&converted))? else {
        return Ok(None);
    };

    // Admission may undo the whole difference, as with a quantity in another spelling, or a default of a custom kind.
    let mut admitted = write.clone();
    check_write(&mut admitted, state)?;
    let mut next = match admitted.operation {
        Operation::Merge(patch) => planned::merged(&stored, &patch)?,
        Operation::Replace(object) => object,
        _ => return Ok(Some(write)),
    };
    keep_times(version.as_ref(), &stored, &mut next);
    Ok((next.to_value() != stored.to_value()).then_some(write))
}

/// Refuses an owner in another namespace. The garbage collector would delete the object, and the controller create it again.
fn check_owners(key: &Key, manifest: &Object, state: &Snapshot) -> Result<(), ApiError> {
    for owner in &manifest.metadata.owner_references {
        let mut named = Object {
            api_version: owner.api_version.clone(),
            kind: owner.kind.clone(),
            ..Object::default()
        };
        named.metadata.name.clone_from(&owner.name);
        named.metadata.namespace = key.namespace.to_string();
        let found = key_of(&named, state).ok().and_then(|owner| state.get(&owner));
        if found.is_none_or(|found| found.metadata.uid != owner.uid) {
            return Err(ApiError::bad_request(format!(
                "{key} cannot have the owner {} {}: an owner must exist, and either be in the object's namespace or have none",
                owner.kind, owner.name
            )));
        }
    }
    Ok(())
}

/// Reads a manifest by its types alone: required fields may come from other managers.
fn read(key: &Key, json: &[u8], state: &Snapshot) -> Result<(Object, Option<KindVersion>), ApiError> {
    let (mut document, metadata) = Document::parse(json)?;
    let version = KindVersion::of_manifest(state, &document.head())?;
    let report = match &version {
        Some(version) => custom::prune(version, &mut document, metadata)?,
        None => schema::check_document(document.kind_info()?, &document, &metadata),
    };

    let unknown = report
        .unknown
        .into_iter()
        .map(|field| Cause::new(field, "unknown field"));
    let mut causes: Vec<_> = unknown.chain(report.wrong_types).chain(report.refused).collect();
    if !document["status"].is_null() && version.is_none() {
        causes.push(Cause::new("status", "an apply leaves the status alone: patch it"));
    }
    if !causes.is_empty() {
        return Err(validate::invalid(&document.into_object(), causes));
    }

    document.metadata.namespace = key.namespace.to_string();
    // The keys of `stringData` are stored in `data`, and must be owned there to be removed later.
    if key.resource == "secrets" {
        admission::normalize(&mut document);
    }
    Ok((without_server_fields(&document).into_object(), version))
}
