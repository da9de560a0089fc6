//! Replaces and patches the views of subresources, and creates those that are actions.
use super::{
    Writer, Written,
    change::{Change, check_uid, manager_or},
    custom::key_of,
    planned::check_write,
    response::response,
    subresources::{Subresource, is_served, missing, unknown_in_scale},
};
use crate::request_span;
use futures::FutureExt;
use sampan_api::{
    ApiError, Cause, Key, Meta, Object, Operation, Plan, Reason, Write,
    plan::Binding,
    rpc::{self, write_response::Outcome},
    time::Timestamp,
    views::{ObjectReference, PodCondition, PodStatus},
};
use sampan_auth::{
    authorization::{self, Verb},
    pki::Identity,
};
use sampan_kinds::{check_depth, go_types, validate};
use sampan_patch::Patch;
use sampan_state::Snapshot;
use serde_json::json;
use std::collections::BTreeMap;

impl Writer {
    pub(super) async fn replace_subresource(&self, who: &Identity, request: &rpc::ReplaceRequest) -> Written {
        let (key, custom) = self.kinds.resolve_key(request.key.as_ref()).await?;
        request_span::record_object(&key);
        let subresource = Subresource::named(&request.subresource, &key, custom.as_ref())?;
        let change = Change {
            custom,
            subresource: Some(subresource),
            manager: Some(manager_or(&request.field_manager, "sampan-replace")),
            dry_run: request.dry_run,
            unknown: request.field_validation(),
            ..Change::new(key, Verb::Update)
        };
        change.authorize(who, &self.replica.snapshot())?;

        check_depth(&request.json)?;
        let given = Object::from_json(&request.json)?;
        let view = |stored: &Object| {
            let mut view = given.clone();
            if subresource.writes_status() {
                go_types::keep_status(stored, &mut view);
            }
            Ok(view)
        };
        self.change_view(who, change, subresource, view).await
    }

    /// Patches the view of a subresource.
    pub(super) async fn patch_subresource(
        &self,
        who: &Identity,
        change: Change<'_>,
        subresource: Subresource,
        patch: &Patch,
    ) -> Written {
        let patched =
            |stored: &Object, view: Object| Object::from_value(&patch.apply(stored.kind_info().ok(), view.to_value())?);
        let custom = change.custom.clone();
        self.change_view(who, change, subresource, |stored| {
            patched(stored, subresource.view(stored, custom.as_ref()))
        })
        .await
    }

    /// Writes the view that `given` makes of the stored object, and responds with the new view.
    async fn change_view(
        &self,
        who: &Identity,
        change: Change<'_>,
        subresource: Subresource,
        given: impl Fn(&Object) -> Result<Object, ApiError> + Sync,
    ) -> Written {
        let key = change.key.clone();
        let custom = change.custom.clone();
        let unknown = change.unknown;
        let warnings = parking_lot::Mutex::new(Vec::new());

        let next = |stored: &Object| {
            let given = given(stored)?;
            if subresource == Subresource::Scale && unknown != rpc::FieldValidation::Unspecified {
                *warnings.lock() = unknown_in_scale(&given, unknown)?;
            }
            check_uid(&key, &given.metadata.uid, stored)?;
            // The update ignores labels, but a node is told that it may not set them.
            if who.node().is_some() && key.resource == "pods" {
                authorization::check_content(who, &key, Some(stored), &given, &self.replica.snapshot())?;
            }
            subresource.update(stored, &given, custom.as_ref())
        };

        let mut written = self.change_part(who, change, next).await?;
        written.warnings.extend(warnings.into_inner());
        Ok(written)
    }

    /// Writes the change of a subresource, and responds with the new view.
    pub(super) async fn change_part(
        &self,
        who: &Identity,
        change: Change<'_>,
        next: impl Fn(&Object) -> Result<Object, ApiError> + Sync,
    ) -> Written {
        let key = change.key.clone();
        let custom = change.custom.clone();
        let subresource = change.subresource;

        let mut written = self.change(who, change, next).await?;
        if let Some(object) = written
            .object
            .as_mut()
            .filter(|_| subresource == Some(Subresource::Scale))
        {
            *object = rpc::Object::new(&key, &Subresource::Scale.view(&object.object()?, custom.as_ref()));
        }
        Ok(written)
    }

    /// Handles the creation of a subresource, which is an action on its parent.
    pub(super) async fn create_subresource(&self, who: &Identity, request: &rpc::CreateRequest) -> Written {
        let key = key_of(request.key.as_ref())?;
        request_span::record_object(&key);
        match request.subresource.as_str() {
            "token" if is_served(&key, "token") => self.request_token(who, key, request).boxed().await,
            "binding" if is_served(&key, "binding") => self.bind(who, key, request).await,
            name => Err(missing(name, &key)),
        }
    }

    async fn bind(&self, who: &Identity, key: Key, request: &rpc::CreateRequest) -> Written {
        let state = self.replica.snapshot();
        authorization::check_subresource(who, Verb::Create, &key, "binding", &state)?;

        check_depth(&request.json)?;
        let binding = Object::from_json(&request.json)?;
        let target = binding.field_value("target");
        let node = node_of_binding(&binding, ObjectReference::new(&target))?;
        let pod = state.require(&key)?;
        check_uid(&key, &binding.metadata.uid, &pod)?;

        let review = sampan_admission::Request::create(who, &key, request.dry_run);
        let mut warnings = self
            .admission
            .chain(&state)
            .allow_binding(review, node, &binding.metadata)
            .await?;

        let copy = metadata_copy(&key, &binding.metadata, &state, &mut warnings)?;
        // The copy comes first, so that the node's topology labels replace those of the Binding.
        let plan = |writes: Vec<Write>| Plan::from(Vec::from_iter(copy.iter().cloned().chain(writes)));
        if !request.dry_run {
            let bind = Operation::Bind(Binding {
                node: node.to_owned(),
                policy: String::new(),
            });
            let write = Write::new(key.clone(), bind).expecting(binding.metadata.resource_version);
            if let Err(error) = self.replica.commit_one(plan(vec![write])).await {
                let is_current = [0, pod.metadata.resource_version].contains(&binding.metadata.resource_version);
                let lacking = sampan_state::lacking_resource(&self.replica.snapshot(), &pod, node);
                let resource = lacking
                    .filter(|_| is_current && error.reason == Reason::Conflict)
                    .ok_or(error)?;
                self.replica
                    .commit_one(plan(rejection(&key, &pod, node, &resource)))
                    .await?;
            }
        }
        Ok(response(&key, None, Outcome::Created, warnings))
    }
}

/// Returns the name of the node that is a Binding's target.
fn node_of_binding<'a>(binding: &Object, target: ObjectReference<'a>) -> Result<&'a str, ApiError> {
    let cause = if target.name().is_empty() {
        Cause::new("target.name", "required")
    } else if !matches!(target.kind(), "" | "Node") {
        Cause::new("target.kind", "must be Node")
    } else {
        return Ok(target.name());
    };
    Err(validate::invalid(binding, vec![cause]))
}

/// Returns the validated write that adds the labels and annotations of a Binding to its pod, if it has any.
fn metadata_copy(
    key: &Key,
    binding: &Meta,
    state: &Snapshot,
    warnings: &mut Vec<String>,
) -> Result<Option<Write>, ApiError> {
    // Sampan's annotations choose a pod's runtime, Secrets and allowed hosts, which the right to bind must not change.
    let (own, annotations): (BTreeMap<_, _>, BTreeMap<_, _>) = binding
        .annotations
        .iter()
        .partition(|(name, _)| name.contains("sampan.dev/"));
    let warning = |name| format!("{name} is not copied from the Binding: set it in the pod");
    warnings.extend(own.keys().next().map(warning));
    if binding.labels.is_empty() && annotations.is_empty() {
        return Ok(None);
    }
    let patch = json!({"metadata": {"labels": binding.labels, "annotations": annotations}});
    let mut write = Write::new(key.clone(), Operation::Merge(patch));
    check_write(&mut write, state)?;
    Ok(Some(write))
}

/// Returns the writes that leave a pod as Kubernetes does after a binding to a full node: there, and failed. It holds no resources.
fn rejection(key: &Key, pod: &Object, node: &str, resource: &str) -> Vec<Write> {
    let stored = pod.field_value("status");
    let conditions = PodStatus::new(&stored).conditions().iter();
    let others = conditions.filter(|one| one.type_() != "PodScheduled");

    // An agent does not start a finished pod that has a start time.
    let now = Timestamp::from_millis(sampan_replica::clock::now_millis());
    let status = PodStatus::builder()
        .phase("Failed")
        .reason(format!("OutOf{resource}"))
        .message(format!(
            "Pod was rejected: Node didn't have enough resource: {resource}"
        ))
        .conditions(Vec::from_iter(others.map(PodCondition::to_builder)))
        .start_time(now.to_string())
        .build();

    let operations = [
        Operation::MergeStatus(json!({"status": status})),
        Operation::Merge(json!({"spec": {"nodeName": node}})),
    ];
    let write = |operation| Write::new(key.clone(), operation).expecting(pod.metadata.resource_version);
    operations.map(write).into()
}
