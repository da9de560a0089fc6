//! Finds the kind that a request or a manifest names, which may be a custom one in the state.
use sampan_api::{ApiError, Key, Selection, definition, kinds, rpc};
use sampan_custom::{Converters, KindVersion, objects::key_in};
use sampan_kinds::Document;
use sampan_replica::ReplicaHandle;
use sampan_state::Snapshot;

/// The kinds that a server serves, and the conversion between the versions of custom ones.
pub struct Kinds {
    pub replica: ReplicaHandle,
    pub converters: Converters,
}

impl Kinds {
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
}

/// Converts a key. Its resource may be any name of the kind, and the default for the namespace is `default`.
pub fn key_of(key: Option<&rpc::Key>) -> Result<Key, ApiError> {
    let key = key.ok_or_else(|| ApiError::bad_request("the request names no object"))?;
    let kind = kinds::of_name(&key.resource)?;
    if key.name.is_empty() {
        return Err(ApiError::bad_request(format!(
            "the request names no object of {}",
            kind.plural
        )));
    }
    let namespace = match (kind.namespaced, key.namespace.as_str()) {
        (false, _) => "",
        (true, "") => sampan_api::DEFAULT_NAMESPACE,
        (true, namespace) => namespace,
    };
    Ok(Key::new(kind.resource, namespace, &key.name))
}

/// Converts a selection. Its resource may be any name of the kind, or `*`.
fn selection_of(message: Option<&rpc::Selection>) -> Result<Selection, ApiError> {
    let message = message.ok_or_else(|| ApiError::bad_request("the request has no selection"))?;
    let mut selection = Selection::try_from(message)?;
    let mut kind = None;
    if selection.resource != "*" {
        let known = kinds::of_name(&selection.resource)?;
        known.resource.clone_into(&mut selection.resource);
        if !known.namespaced {
            selection.namespace.clear();
        }
        kind = Some(known);
    }
    selection.fields.check(kind)?;
    Ok(selection)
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
