//! Apply: creates an object, or merges the manifest with the stored object and the last applied one.
use super::{
    ATTEMPTS, Writer, Written,
    change::{Change, check_uid},
    manifest::Manifest,
    response::response,
    rights,
};
use crate::request_span;
use futures::{FutureExt, future::BoxFuture};
use sampan_api::{
    ApiError, Key, Object, Reason,
    rpc::{self, write_response::Outcome},
};
use sampan_auth::{
    authorization::{self, Verb},
    pki::Identity,
};
use sampan_kinds::{
    Document,
    admission::{self, document_of},
};
use sampan_patch::{
    Lists,
    field_manager::{CLIENT_SIDE_APPLY, LAST_APPLIED},
    three_way,
};
use serde_json::Value;
use std::sync::Arc;

pub const NEEDS_NAME: &str = "apply needs metadata.name: with generateName there is nothing to merge with; use create";

impl Writer {
    pub(super) async fn apply(&self, who: &Identity, request: &rpc::ApplyRequest) -> Written {
        let key = self.key_of_manifest(&request.json, &request.default_namespace).await?;
        request_span::record_object(&key);
        if let Err(refusal) = rights::authorize_apply(&self.replica, who, &key, "") {
            return self.apply_unchanged(who, &key, request).boxed().await.ok_or(refusal);
        }
        let manifest = self
            .read_manifest(&request.json, &request.default_namespace, request.field_validation())
            .await?;
        if manifest.key.name.is_empty() {
            return Err(ApiError::bad_request(NEEDS_NAME));
        }
        self.create_or_change(&key, |stored| match stored {
            None => self.apply_new(who, manifest.clone(), request.dry_run).boxed(),
            Some(stored) => self.apply_on(who, manifest.clone(), stored, request.dry_run).boxed(),
        })
        .await
    }

    /// Answers a user who may read an object, if the manifest would not change it: kubectl sends no patch then.
    async fn apply_unchanged(
        &self,
        who: &Identity,
        key: &Key,
        request: &rpc::ApplyRequest,
    ) -> Option<rpc::WriteResponse> {
        authorization::check(who, Verb::Get, key, &self.replica.shared_snapshot()).ok()?;
        let stored = self.replica.shared_snapshot().get(key)?;
        let read = self.read_manifest(&request.json, &request.default_namespace, request.field_validation());
        let manifest = read.await.ok()?;
        let stored = self.kinds.view(manifest.custom.as_ref(), stored).await.ok()?;
        check_uid(key, &manifest.document.metadata.uid, &stored).ok()?;
        let is_current = [0, stored.metadata.resource_version].contains(&manifest.document.metadata.resource_version);
        let wanted = without_server_fields(&manifest.document).to_value();
        let lists = stored.kind_info().map_or(Lists::Atomic, Lists::of);
        let mut next = merged(lists, &wanted, &stored).ok()?;
        admission::normalize_values(Some(&Document::from(&*stored)), &mut next);
        // kubectl spells the same manifest differently in the annotation.
        let content = |mut object: Object| {
            object.metadata.annotations.remove(LAST_APPLIED);
            object.to_value()
        };
        let is_unchanged = is_current && content(next.into_object()) == content(Object::clone(&stored));
        is_unchanged.then(|| response(key, Some(&stored), Outcome::Unchanged, manifest.warnings))
    }

    /// Runs a write with the stored object, if there is one. Repeats it if the object was created or deleted meanwhile.
    pub(super) async fn create_or_change<'a>(
        &self,
        key: &Key,
        write: impl Fn(Option<Arc<Object>>) -> BoxFuture<'a, Written>,
    ) -> Written {
        for _ in 0..ATTEMPTS {
            let stored = self.replica.shared_snapshot().get(key);
            let existed = stored.is_some();
            match write(stored).await {
                Err(error)
                    if error.reason == Reason::AlreadyExists || (existed && error.reason == Reason::NotFound) => {}
                result => return result,
            }
        }
        let message = "the object keeps being created and deleted: try again";
        Err(ApiError::new(Reason::Conflict, message))
    }

    async fn apply_new(&self, who: &Identity, mut manifest: Manifest, dry_run: bool) -> Written {
        rights::authorize_creation(&self.replica, who, &manifest.key, &manifest.document)?;
        let wanted = without_server_fields(&manifest.document).to_value();
        let metadata = &mut manifest.document.metadata;
        metadata.resource_version = 0;
        metadata.annotations.insert(LAST_APPLIED.to_owned(), wanted.to_string());
        manifest.prepare_creation();
        self.create_object(who, manifest, dry_run).await
    }

    async fn apply_on(&self, who: &Identity, mut manifest: Manifest, stored: Arc<Object>, dry_run: bool) -> Written {
        let wanted = without_server_fields(&manifest.document).to_value();
        authorization::check(who, Verb::Patch, &manifest.key, &self.replica.shared_snapshot())?;
        check_uid(&manifest.key, &manifest.document.metadata.uid, &stored)?;
        if !stored.metadata.annotations.contains_key(LAST_APPLIED) {
            let message = format!(
                "{} was not created by apply: fields that the manifest does not set stay as they are",
                manifest.key
            );
            manifest.warnings.push(message);
        }
        let lists = stored.kind_info().map_or(Lists::Atomic, Lists::of);
        let expect = manifest.document.metadata.resource_version;
        let change = Change {
            custom: manifest.custom,
            manager: Some(CLIENT_SIDE_APPLY),
            expect,
            dry_run,
            warnings: manifest.warnings,
            ..Change::new(manifest.key, Verb::Patch)
        };
        self.change(who, change, |stored| merged(lists, &wanted, stored)).await
    }
}

/// Returns the manifest without fields that only the cluster sets.
pub fn without_server_fields(object: &Document) -> Document {
    let mut object = object.clone();
    object.metadata.annotations.remove(LAST_APPLIED);
    object.metadata.uid = String::new();
    object.metadata.resource_version = 0;
    object.metadata.generation = 0;
    object.metadata.creation_timestamp = None;
    object.metadata.deletion_timestamp = None;
    object.metadata.deletion_grace_period_seconds = None;
    object.metadata.managed_fields.clear();
    if !object.is_custom() {
        object.remove("status");
    }
    object
}

fn merged(lists: Lists, wanted: &Value, stored: &Object) -> Result<Document, ApiError> {
    let last = stored.metadata.annotations.get(LAST_APPLIED);
    let last: Value = last
        .and_then(|text| sampan_api::json::read(text.as_bytes()).ok())
        .unwrap_or_default();
    let merged = three_way::merge(lists, &last, wanted, &stored.to_value());
    let mut object = document_of(merged)?;
    object
        .metadata
        .annotations
        .insert(LAST_APPLIED.to_owned(), wanted.to_string());
    Ok(object)
}
