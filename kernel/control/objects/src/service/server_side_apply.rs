//! The call `ServerSideApply`: reads a manifest that may be a part of an object, and writes what the field manager makes of it.
use super::{
    Writer, Written, apply,
    change::{Change, check_uid},
    manifest::Manifest,
    rights,
    subresources::{Subresource, given_replicas},
};
use crate::request_span;
use futures::FutureExt;
use sampan_api::{ApiError, Object, rpc, time::Timestamp};
use sampan_auth::{
    authorization::{self, Verb},
    pki::Identity,
};
use sampan_custom::objects as custom;
use sampan_kinds::{Document, schema, validate};
use sampan_patch::field_manager::Apply;
use serde_json::Value;
use std::sync::Arc;

/// Limit of a manager's name in bytes, as in Kubernetes.
const MAX_MANAGER_BYTES: usize = 128;

impl Writer {
    pub(super) async fn server_side_apply(&self, who: &Identity, request: &rpc::ServerSideApplyRequest) -> Written {
        let key = if request.subresource == "scale" {
            self.kinds.resolve_key(request.key.as_ref()).await?.0
        } else {
            self.key_of_manifest(&request.json, &request.default_namespace).await?
        };
        request_span::record_object(&key);
        rights::authorize_apply(&self.replica, who, &key, &request.subresource)?;

        let (document, metadata) = parse(request)?;
        if request.subresource == "scale" {
            return self.apply_scale(who, request, &document.into_object()).boxed().await;
        }
        let manifest = self.read_by_types(request, document, metadata).await?;
        self.apply_object(who, request, manifest).await
    }

    /// Reads a manifest by its types alone: required fields may come from other managers.
    async fn read_by_types(
        &self,
        request: &rpc::ServerSideApplyRequest,
        mut document: Document,
        metadata: Value,
    ) -> Result<Manifest, ApiError> {
        let custom = self.kinds.kind_of_manifest(&document).await?;
        let report = match &custom {
            Some(custom) => custom::prune(custom, &mut document, metadata)?,
            None => schema::check_document(document.kind_info()?, &document, &metadata),
        };
        let undeclared = |field: String| sampan_api::Cause::new(format!(".{field}"), "field not declared in schema");
        let unknown = report.unknown.into_iter().map(undeclared);
        let causes: Vec<_> = unknown.chain(report.wrong_types).chain(report.refused).collect();
        if !causes.is_empty() {
            return Err(validate::invalid(&document.into_object(), causes));
        }
        let mut manifest = Manifest::new(document, custom, &request.default_namespace)?;
        manifest.warnings.extend(report.ignored);
        Ok(manifest)
    }

    async fn apply_object(&self, who: &Identity, request: &rpc::ServerSideApplyRequest, manifest: Manifest) -> Written {
        let Manifest {
            key,
            custom,
            document,
            warnings,
            ..
        } = manifest;
        let object = document.to_object();
        let mut apply = Apply {
            custom: custom.as_ref(),
            manifest: &apply::without_server_fields(&document).into_object(),
            manager: &request.field_manager,
            force: request.force,
            now: Timestamp::from_millis(self.replica.now_millis()),
        };
        let change = || Change {
            custom: custom.clone(),
            warnings: warnings.clone(),
            expect: object.metadata.resource_version,
            dry_run: request.dry_run,
            ..Change::new(key.clone(), Verb::Patch)
        };

        if !request.subresource.is_empty() {
            let subresource = Some(Subresource::named(&request.subresource, &key, custom.as_ref())?);
            if subresource != Some(Subresource::Status) {
                return Err(ApiError::bad_request(
                    "of the subresources only status and scale can be applied: patch the others",
                ));
            }
            apply.manifest = &object;
            let next =
                |stored: &Object| check_uid(&key, &object.metadata.uid, stored).and_then(|()| apply.to_status(stored));
            let mut change = change();
            change.subresource = subresource;
            return self.change(who, change, next).await;
        }

        // The future of each attempt takes only these references.
        let key = &key;
        let document = &document;
        let apply = &apply;
        let change = &change;
        let write = |stored: Option<Arc<Object>>| async move {
            if let Some(stored) = stored {
                authorization::check(who, Verb::Patch, key, &self.replica.shared_snapshot())?;
                check_uid(key, &document.metadata.uid, &stored)?;
                return self.change(who, change(), |stored| apply.to(Some(stored))).await;
            }
            rights::authorize_creation(&self.replica, who, key, document)?;
            // A new object has no other managers, so the manifest must be valid on its own.
            let mut manifest = self
                .read_manifest(&request.json, &key.namespace, rpc::FieldValidation::Strict)
                .await?;
            manifest.prepare_creation();
            manifest.document.metadata.managed_fields = apply.to(None)?.metadata.managed_fields;
            self.create_object(who, manifest, request.dry_run).await
        };
        self.create_or_change(key, |stored| write(stored).boxed()).await
    }

    async fn apply_scale(&self, who: &Identity, request: &rpc::ServerSideApplyRequest, scale: &Object) -> Written {
        let (key, custom) = self.kinds.resolve_key(request.key.as_ref()).await?;
        let subresource = Subresource::named(&request.subresource, &key, custom.as_ref())?;
        let apply = Apply {
            custom: custom.as_ref(),
            manifest: scale,
            manager: &request.field_manager,
            force: request.force,
            now: Timestamp::from_millis(self.replica.now_millis()),
        };
        let change = Change {
            custom: custom.clone(),
            subresource: Some(subresource),
            expect: scale.metadata.resource_version,
            dry_run: request.dry_run,
            ..Change::new(key.clone(), Verb::Patch)
        };

        let has_replicas = !given_replicas(scale).is_null();
        let next = |stored: &Object| {
            check_uid(&key, &scale.metadata.uid, stored)?;
            let scaled = has_replicas.then(|| subresource.update(stored, scale, custom.as_ref()));
            apply.to_scale(stored, scaled.transpose()?)
        };
        self.change_part(who, change, next).await
    }
}

fn parse(request: &rpc::ServerSideApplyRequest) -> Result<(Document, Value), ApiError> {
    let manager = &request.field_manager;
    if manager.is_empty() || manager.len() > MAX_MANAGER_BYTES || manager.contains(char::is_control) {
        return Err(ApiError::bad_request(format!(
            "the name of the field manager must have 1 to {MAX_MANAGER_BYTES} printable characters"
        )));
    }
    let (object, metadata) = Document::parse(&request.json)?;
    if object.metadata.name.is_empty() {
        return Err(ApiError::bad_request(apply::NEEDS_NAME));
    }
    if !object.metadata.managed_fields.is_empty() {
        return Err(ApiError::bad_request(
            "metadata.managedFields must be nil: remove it from the manifest",
        ));
    }
    Ok((object, metadata))
}
