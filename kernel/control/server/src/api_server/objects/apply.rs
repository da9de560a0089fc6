//! Apply: creates an object, or merges the manifest with the stored object and the last applied one.
use super::{
    super::authorization::{self, Verb},
    ATTEMPTS, ApiServer, admission,
    change::Change,
};
use crate::pki::Identity;
use sampan_api::{ApiError, Key, Object, Reason, rpc};
use sampan_patch::{
    Lists,
    field_manager::{CLIENT_SIDE_APPLY, LAST_APPLIED},
    three_way,
};
use serde_json::Value;

pub const NEEDS_NAME: &str = "apply needs metadata.name: with generateName there is nothing to merge with; use create";
pub const KEEPS_CHANGING: &str = "the object keeps being created and deleted: try again";

impl ApiServer {
    pub(super) async fn apply(
        &self,
        who: &Identity,
        request: &rpc::ApplyRequest,
    ) -> Result<rpc::WriteResponse, ApiError> {
        let key = self.key_of_manifest(&request.json, &request.default_namespace).await?;
        self.authorize_apply(who, &key, "")?;
        for _ in 0..ATTEMPTS {
            let manifest = self
                .read_manifest(&request.json, &request.default_namespace, request.field_validation())
                .await?;
            if manifest.key.name.is_empty() {
                return Err(ApiError::bad_request(NEEDS_NAME));
            }
            let stored = self.replica.snapshot().get(&manifest.key);
            let was_there = stored.is_some();
            let result = match stored {
                None => self.apply_new(who, manifest, request.dry_run).await,
                Some(stored) => self.apply_on(who, manifest, &stored, request.dry_run).await,
            };
            if !lost_race(&result, was_there) {
                return result;
            }
        }
        Err(ApiError::new(Reason::Conflict, KEEPS_CHANGING))
    }

    async fn apply_new(
        &self,
        who: &Identity,
        mut manifest: admission::Manifest,
        dry_run: bool,
    ) -> Result<rpc::WriteResponse, ApiError> {
        authorization::check_create(who, &manifest.key, &manifest.object, &self.replica.snapshot())?;
        let wanted = without_server_fields(&manifest.object).to_value();
        manifest.object.metadata.resource_version = 0;
        manifest
            .object
            .metadata
            .annotations
            .insert(LAST_APPLIED.to_owned(), wanted.to_string());
        admission::as_new(&mut manifest.object);
        self.create_object(who, manifest, dry_run).await
    }

    async fn apply_on(
        &self,
        who: &Identity,
        mut manifest: admission::Manifest,
        stored: &Object,
        dry_run: bool,
    ) -> Result<rpc::WriteResponse, ApiError> {
        let wanted = without_server_fields(&manifest.object).to_value();
        authorization::check(who, Verb::Patch, &manifest.key, &self.replica.snapshot())?;
        check_uid(&manifest.key, &manifest.object, stored)?;
        if !stored.metadata.annotations.contains_key(LAST_APPLIED) {
            let message = format!(
                "{} was not created by apply: fields that the manifest does not set stay as they are",
                manifest.key
            );
            manifest.warnings.push(message);
        }
        let lists = stored.kind_info().map_or(Lists::Atomic, Lists::of);
        let expect = manifest.object.metadata.resource_version;
        let change = Change {
            custom: self.kind_of_manifest(&manifest.object).await?,
            manager: Some(CLIENT_SIDE_APPLY),
            expect,
            dry_run,
            warnings: manifest.warnings,
            ..Change::new(manifest.key, Verb::Patch)
        };
        self.change(who, change, |stored| merged(lists, &wanted, stored)).await
    }
}

/// Returns whether a write failed because the object was created or deleted since it was read.
pub fn lost_race(result: &Result<rpc::WriteResponse, ApiError>, existed: bool) -> bool {
    let reason = result.as_ref().err().map(|error| error.reason);
    reason == Some(Reason::AlreadyExists) || (existed && reason == Some(Reason::NotFound))
}

/// Checks that a manifest with a uid means the stored object.
pub fn check_uid(key: &Key, manifest: &Object, stored: &Object) -> Result<(), ApiError> {
    expect_uid(key, &manifest.metadata.uid, stored)
}

/// Checks that the stored object has a uid. An empty one stands for any.
pub fn expect_uid(key: &Key, given: &str, stored: &Object) -> Result<(), ApiError> {
    let actual = stored.metadata.uid.as_str();
    if given.is_empty() || given == actual {
        return Ok(());
    }
    let message = format!("{key} is another object now: its uid is {actual}, and the request says {given}");
    Err(ApiError::new(Reason::Conflict, message))
}

/// Returns the manifest without fields that only the cluster sets.
pub fn without_server_fields(object: &Object) -> Object {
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
        object.fields.remove("status");
    }
    object
}

fn merged(lists: Lists, wanted: &Value, stored: &Object) -> Result<Object, ApiError> {
    let last = stored.metadata.annotations.get(LAST_APPLIED);
    let last: Value = last
        .and_then(|text| sampan_api::json::read(text.as_bytes()).ok())
        .unwrap_or_default();
    let merged = three_way::merge(lists, &last, wanted, &stored.to_value());
    let mut object = admission::object_of(&merged)?;
    object
        .metadata
        .annotations
        .insert(LAST_APPLIED.to_owned(), wanted.to_string());
    Ok(object)
}
