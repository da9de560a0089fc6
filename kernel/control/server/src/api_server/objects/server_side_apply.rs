//! The call `ServerSideApply`: reads a manifest that may be a part of an object, and writes what the field manager makes of it.
use super::{ATTEMPTS, ApiServer, admission, apply, change::Change, custom, subresources::Subresource};
use crate::{
    api_server::authorization::{self, Verb},
    custom::KindVersion,
    features::{self, Feature},
    pki::Identity,
};
use futures::FutureExt;
use sampan_api::{ApiError, Object, Reason, rpc, schema, time::Timestamp, validate};
use sampan_patch::field_manager::Apply;

/// Limit of a manager's name in bytes, as in Kubernetes.
const MAX_MANAGER_BYTES: usize = 128;

impl ApiServer {
    pub(super) async fn server_side_apply(
        &self,
        who: &Identity,
        request: &rpc::ServerSideApplyRequest,
    ) -> Result<rpc::WriteResponse, ApiError> {
        features::require(&self.replica.snapshot(), Feature::ManagedFields)?;
        let key = if request.subresource == "scale" {
            self.resolve_key(request.key.as_ref()).await?.0
        } else {
            self.key_of_manifest(&request.json, &request.default_namespace).await?
        };
        self.authorize_apply(who, &key, &request.subresource)?;
        let object = parse(request)?;
        if request.subresource == "scale" {
            return self.apply_scale(who, request, &object).boxed().await;
        }
        self.apply_object(who, request, object).await
    }

    async fn apply_object(
        &self,
        who: &Identity,
        request: &rpc::ServerSideApplyRequest,
        object: Object,
    ) -> Result<rpc::WriteResponse, ApiError> {
        let custom = self.kind_of_manifest(&object).await?;
        let admission::Manifest { key, object, warnings } = read(request, object, custom.as_ref())?;
        let mut apply = Apply {
            custom: custom.as_ref(),
            manifest: &apply::without_server_fields(&object),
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
            features::require(&self.replica.snapshot(), Feature::StatusManagers)?;
            let subresource = Some(Subresource::named(&request.subresource, &key, custom.as_ref())?);
            if subresource != Some(Subresource::Status) {
                return Err(ApiError::bad_request(
                    "of the subresources only status and scale can be applied: patch the others",
                ));
            }
            apply.manifest = &object;
            let next = |stored: &Object| apply::check_uid(&key, &object, stored).and_then(|()| apply.to_status(stored));
            return self
                .change(
                    who,
                    Change {
                        subresource,
                        ..change()
                    },
                    next,
                )
                .await;
        }
        for _ in 0..ATTEMPTS {
            let stored = self.replica.snapshot().get(&key);
            let result = if let Some(stored) = &stored {
                authorization::check(who, Verb::Patch, &key, &self.replica.snapshot())?;
                apply::check_uid(&key, &object, stored)?;
                self.change(who, change(), |stored| apply.to(Some(stored))).await
            } else {
                authorization::check_create(who, &key, &object, &self.replica.snapshot())?;
                let mut manifest = self
                    .read_manifest(&request.json, &key.namespace, rpc::FieldValidation::Strict)
                    .await?;
                admission::as_new(&mut manifest.object);
                manifest.object.metadata.managed_fields = apply.to(None)?.metadata.managed_fields;
                self.create_object(who, manifest, request.dry_run).await
            };
            if !apply::lost_race(&result, stored.is_some()) {
                return result;
            }
        }
        Err(ApiError::new(Reason::Conflict, apply::KEEPS_CHANGING))
    }

    async fn apply_scale(
        &self,
        who: &Identity,
        request: &rpc::ServerSideApplyRequest,
        scale: &Object,
    ) -> Result<rpc::WriteResponse, ApiError> {
        features::require(&self.replica.snapshot(), Feature::StatusManagers)?;
        let (key, custom) = self.resolve_key(request.key.as_ref()).await?;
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
        let has_replicas = !scale.field_value("spec")["replicas"].is_null();
        let next = |stored: &Object| {
            apply::check_uid(&key, scale, stored)?;
            let scaled = has_replicas.then(|| subresource.update(stored, scale, custom.as_ref()));
            apply.to_scale(stored, scaled.transpose()?)
        };
        self.change_part(who, change, next).await
    }
}

fn parse(request: &rpc::ServerSideApplyRequest) -> Result<Object, ApiError> {
    let manager = &request.field_manager;
    if manager.is_empty() || manager.len() > MAX_MANAGER_BYTES || manager.contains(char::is_control) {
        return Err(ApiError::bad_request(format!(
            "the name of the field manager must have 1 to {MAX_MANAGER_BYTES} printable characters"
        )));
    }
    admission::check_depth(&request.json)?;
    let object = Object::from_json(&request.json)?;
    if object.metadata.name.is_empty() {
        return Err(ApiError::bad_request(apply::NEEDS_NAME));
    }
    if !object.metadata.managed_fields.is_empty() {
        return Err(ApiError::bad_request(
            "metadata.managedFields must be nil: remove it from the manifest",
        ));
    }
    Ok(object)
}

/// Reads a manifest by its types alone: required fields may come from other managers.
fn read(
    request: &rpc::ServerSideApplyRequest,
    mut object: Object,
    custom: Option<&KindVersion>,
) -> Result<admission::Manifest, ApiError> {
    let report = if let Some(custom) = custom {
        custom::prune(custom, &mut object, &request.json)?
    } else {
        let value = serde_json::from_slice(&request.json).map_err(|error| ApiError::bad_request(error.to_string()))?;
        schema::check(object.kind_info()?, &value)
    };
    let unknown = report.unknown.into_iter().map(|field| sampan_api::Cause {
        field: format!(".{field}"),
        message: "field not declared in schema".to_owned(),
    });
    let causes: Vec<_> = unknown.chain(report.wrong_types).chain(report.refused).collect();
    if !causes.is_empty() {
        return Err(validate::invalid(&object, causes));
    }
    match custom {
        Some(custom) => Ok(custom::manifest(custom, object, &request.default_namespace, Vec::new())),
        None => admission::to_manifest(object, &request.default_namespace, Vec::new()),
    }
}
