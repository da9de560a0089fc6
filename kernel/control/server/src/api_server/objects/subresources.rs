//! Subresources: parts of an object that are read and written on their own, under rights of their own.
use super::{
    Writer,
    change::{Change, check_uid},
    custom::key_of,
    write::response,
};
use futures::FutureExt;
use sampan_api::{
    ApiError, Cause, Key, LabelSelector, Meta, Object, Operation, Plan, Reason, Write,
    definition::ScalePaths,
    kinds,
    plan::Binding,
    rpc::{self, write_response::Outcome},
    time::Timestamp,
};
use sampan_auth::{
    authorization::{self, Verb},
    pki::Identity,
};
use sampan_custom::{
    KindVersion,
    objects::{set_value_at, value_at},
};
use sampan_kinds::{Document, check_depth, go_types, namespace, pod, validate};
use sampan_patch::Patch;
use serde_json::json;

/// A subresource that is a view of the stored object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subresource {
    Status,
    Approval,
    Scale,
    EphemeralContainers,
    Resize,
    Finalize,
}

const VIEWS: &[(Subresource, &str)] = &[
    (Subresource::Status, "status"),
    (Subresource::Approval, "approval"),
    (Subresource::Scale, "scale"),
    (Subresource::EphemeralContainers, "ephemeralcontainers"),
    (Subresource::Resize, "resize"),
    (Subresource::Finalize, "finalize"),
];

impl Subresource {
    /// Returns the subresource of an object by its name.
    ///
    /// # Errors
    /// `NotFound` if the object's kind lacks it.
    pub fn named(name: &str, key: &Key, custom: Option<&KindVersion>) -> Result<Self, ApiError> {
        let is_served = match custom {
            Some(custom) => custom.version().subresource_names().contains(&name),
            None => kinds::of_resource(&key.resource).is_some_and(|kind| kind.subresources.contains(&name)),
        };
        let found = VIEWS.iter().find(|(_, known)| is_served && *known == name);
        found.map(|(view, _)| *view).ok_or_else(|| missing(name, key))
    }

    pub fn name(self) -> &'static str {
        VIEWS
            .iter()
            .find(|(view, _)| *view == self)
            .map_or("", |(_, name)| name)
    }

    pub fn writes_status(self) -> bool {
        matches!(self, Subresource::Status | Subresource::Approval)
    }

    /// Returns the object as this subresource shows it.
    pub fn view(self, stored: &Object, custom: Option<&KindVersion>) -> Object {
        match self {
            Subresource::Scale => scale_of(stored, custom.and_then(KindVersion::scale)),
            _ => stored.clone(),
        }
    }

    /// Returns the stored object with the part of a written view that this subresource may change.
    pub fn update(self, stored: &Object, given: &Object, custom: Option<&KindVersion>) -> Result<Object, ApiError> {
        let mut next = stored.clone();
        next.metadata.resource_version = given.metadata.resource_version;
        match self {
            Subresource::Status | Subresource::Approval => {
                // Kubernetes' API shows a missing status as an empty one.
                let is_empty = |object: &Object| object.fields.get("status").is_none_or(|status| status.get() == "{}");
                if custom.is_some() || !is_empty(stored) || !is_empty(given) {
                    next.fields.take_from(&given.fields, "status");
                }
                next.metadata.annotations.clone_from(&given.metadata.annotations);
            }
            Subresource::Scale => match custom.and_then(KindVersion::scale) {
                Some(paths) => set_value_at(&mut next, &paths.spec_replicas_path, replicas_of(given)?.into()),
                None => {
                    let replicas = replicas_of(given)?;
                    Document::edit(&mut next, |next| next.set_in_spec("replicas", replicas.into()));
                }
            },
            Subresource::EphemeralContainers => {
                Document::edit(&mut next, |next| pod::ephemeral::take_from(next, &given.into()));
            }
            Subresource::Resize => next = pod::resized(&next.into(), &given.into())?.into_object(),
            Subresource::Finalize => Document::edit(&mut next, |next| namespace::finalize(next, &given.into())),
        }
        Ok(next)
    }
}

fn missing(name: &str, key: &Key) -> ApiError {
    let message = format!("{} have no subresource \"{name}\" for this call", key.resource);
    ApiError::new(Reason::NotFound, message)
}

/// `paths` are those of a custom kind.
fn scale_of(stored: &Object, paths: Option<&ScalePaths>) -> Object {
    let replicas = |path: &str| value_at(stored, path).as_i64();
    let (wanted, found, selector) = match paths {
        Some(paths) => (
            replicas(&paths.spec_replicas_path).unwrap_or(0),
            replicas(&paths.status_replicas_path),
            value_at(stored, &paths.label_selector_path).as_str().map(str::to_owned),
        ),
        None => (
            replicas(".spec.replicas").unwrap_or(1),
            replicas(".status.replicas"),
            LabelSelector::of(stored).map(|selector| selector.to_string()),
        ),
    };
    let status = json!({"replicas": found.unwrap_or(0), "selector": selector.unwrap_or_default()});
    let meta = &stored.metadata;
    let scale = Object {
        api_version: "autoscaling/v1".to_owned(),
        kind: "Scale".to_owned(),
        metadata: Meta {
            name: meta.name.clone(),
            namespace: meta.namespace.clone(),
            uid: meta.uid.clone(),
            resource_version: meta.resource_version,
            creation_timestamp: meta.creation_timestamp,
            ..Meta::default()
        },
        ..Object::default()
    };
    scale
        .with_field("spec", &json!({"replicas": wanted}))
        .with_field("status", &status)
}

/// Returns the replicas that a Scale asks for. Go's clients omit 0.
fn replicas_of(scale: &Object) -> Result<i32, ApiError> {
    let given = scale.field_value("spec")["replicas"].clone();
    let number = given.as_i64().or(given.is_null().then_some(0));
    let replicas = number.and_then(|number| i32::try_from(number).ok());
    replicas.filter(|replicas| *replicas >= 0).ok_or_else(|| {
        let cause = Cause::new("spec.replicas", format!("{given}: must be greater than or equal to 0"));
        validate::invalid(scale, vec![cause])
    })
}

impl Writer {
    pub(super) async fn replace_subresource(
        &self,
        who: &Identity,
        request: &rpc::ReplaceRequest,
    ) -> Result<rpc::WriteResponse, ApiError> {
        let (key, custom) = self.kinds.resolve_key(request.key.as_ref()).await?;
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
    ) -> Result<rpc::WriteResponse, ApiError> {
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
    ) -> Result<rpc::WriteResponse, ApiError> {
        let (key, custom) = (change.key.clone(), change.custom.clone());
        let next = |stored: &Object| {
            let given = given(stored)?;
            check_uid(&key, &given.metadata.uid, stored)?;
            subresource.update(stored, &given, custom.as_ref())
        };
        self.change_part(who, change, next).await
    }

    /// Writes the change of a subresource, and responds with the new view.
    pub(super) async fn change_part(
        &self,
        who: &Identity,
        change: Change<'_>,
        next: impl Fn(&Object) -> Result<Object, ApiError> + Sync,
    ) -> Result<rpc::WriteResponse, ApiError> {
        let (key, custom, subresource) = (change.key.clone(), change.custom.clone(), change.subresource);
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
    pub(super) async fn create_subresource(
        &self,
        who: &Identity,
        request: &rpc::CreateRequest,
    ) -> Result<rpc::WriteResponse, ApiError> {
        let key = key_of(request.key.as_ref())?;
        match (&*key.resource, request.subresource.as_str()) {
            ("serviceaccounts", "token") => self.request_token(who, key, request).boxed().await,
            ("pods", "binding") => self.bind(who, key, request).await,
            (_, name) => Err(missing(name, &key)),
        }
    }

    async fn bind(
        &self,
        who: &Identity,
        key: Key,
        request: &rpc::CreateRequest,
    ) -> Result<rpc::WriteResponse, ApiError> {
        let state = self.replica.snapshot();
        authorization::check_subresource(who, Verb::Create, &key, "binding", &state)?;
        check_depth(&request.json)?;
        let binding = Object::from_json(&request.json)?;
        let target = binding.field_value("target");
        let Some(node) = target["name"].as_str().filter(|name| !name.is_empty()) else {
            let cause = Cause::new("target.name", "required");
            return Err(validate::invalid(&binding, vec![cause]));
        };
        let pod = state.require(&key)?;
        check_uid(&key, &binding.metadata.uid, &pod)?;
        let review = sampan_admission::Request::create(who, &key, request.dry_run);
        let warnings = self.admission.chain(&state).allow_binding(review, node).await?;
        if !request.dry_run {
            let bind = Operation::Bind(Binding {
                node: node.to_owned(),
                policy: String::new(),
            });
            let write = Write::new(key.clone(), bind).expecting(binding.metadata.resource_version);
            if let Err(error) = self.replica.commit_one(write.into()).await {
                let is_current = [0, pod.metadata.resource_version].contains(&binding.metadata.resource_version);
                let lacking = sampan_state::lacking_resource(&self.replica.snapshot(), &pod, node);
                let resource = lacking
                    .filter(|_| is_current && error.reason == Reason::Conflict)
                    .ok_or(error)?;
                self.replica.commit_one(rejection(&key, &pod, node, &resource)).await?;
            }
        }
        Ok(response(&key, None, Outcome::Created, warnings))
    }
}

/// Returns the plan that leaves a pod as Kubernetes does after a binding to a full node: there, and failed. It holds no resources.
fn rejection(key: &Key, pod: &Object, node: &str, resource: &str) -> Plan {
    let stored = pod.field_value("status");
    let others = sampan_api::pod_model::conditions::all(&stored).iter();
    let others: Vec<_> = others.filter(|one| one["type"] != "PodScheduled").collect();
    // An agent does not start a finished pod that has a start time.
    let status = json!({"phase": "Failed", "reason": format!("OutOf{resource}"), "conditions": others,
        "message": format!("Pod was rejected: Node didn't have enough resource: {resource}"),
        "startTime": Timestamp::from_millis(sampan_replica::clock::now_millis())});
    let operations = [
        Operation::MergeStatus(json!({"status": status})),
        Operation::Merge(json!({"spec": {"nodeName": node}})),
    ];
    let write = |operation| Write::new(key.clone(), operation).expecting(pod.metadata.resource_version);
    Plan::from(Vec::from(operations.map(write)))
}

/// Returns the field manager that a request names, or the default.
pub fn manager_or<'a>(given: &'a str, default: &'a str) -> &'a str {
    if given.is_empty() { default } else { given }
}
