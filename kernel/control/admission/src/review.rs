//! A request on its way through the chain: its objects as JSON, their changes, and the warnings so far.
use super::{
    attributes::{Attributes, Kind, Resource},
    error::StepError,
    request::{Operation, Request},
    versions::{Translation, group_and_version},
};
use sampan_api::{ApiError, Key, Meta, Object, kinds};
use sampan_auth::audit;
use sampan_custom::{Converters, KindVersion};
use sampan_kinds::{admission::document_of, check_depth, schema};
use sampan_metrics::{Distribution, SECONDS};
use sampan_replica::clock;
use sampan_state::Snapshot;
use serde_json::{Value, json};
use std::{
    borrow::Cow,
    sync::{Arc, OnceLock},
    time::Instant,
};

/// Limits of the warnings of a request: their number, and the characters of each.
const MAX_WARNINGS: usize = 32;
const MAX_WARNING: usize = 4096;

/// Limit of an audit annotation in characters.
const MAX_ANNOTATION: usize = 10 << 10;

pub struct Review<'a> {
    pub request: &'a Request<'a>,
    converters: &'a Converters,
    pub state: &'a Snapshot,
    /// `None` for a deletion.
    pub object: Option<Object>,
    /// The number of mutations that have changed the object.
    pub changes: usize,
    pub warnings: Vec<String>,
    pub namespace: Option<Arc<Object>>,
    /// The time that plugins see, in milliseconds since 1970.
    pub time_ms: u64,
    versioned: OnceLock<VersionedRequest>,
    attributes_json: OnceLock<Arc<str>>,
    timer: Timer,
}

static REVIEW_TIME: Distribution<0> = Distribution::new(
    "sampan_admission_seconds",
    "Time that a reviewed request spends in policies, plugins and webhooks",
    [],
    SECONDS,
);

/// Records the duration of a review when it is dropped, so also after a refusal.
struct Timer(Option<Instant>);

impl Drop for Timer {
    fn drop(&mut self) {
        if let Some(started) = self.0 {
            REVIEW_TIME.time([], started.elapsed());
        }
    }
}

/// The request in one version of its resource, as expressions and webhooks see it.
#[derive(Clone)]
pub struct VersionedRequest {
    /// An AdmissionRequest without the uid and the objects.
    pub request: Value,
    pub object: Value,
    pub old: Value,
}

impl<'a> Review<'a> {
    pub fn new(
        converters: &'a Converters,
        state: &'a Snapshot,
        request: &'a Request<'a>,
        object: Option<Object>,
    ) -> Self {
        Review {
            request,
            converters,
            state,
            object,
            changes: 0,
            warnings: Vec::new(),
            namespace: state.get(&Key::new("namespaces", "", &request.key.namespace)),
            time_ms: clock::now_millis(),
            versioned: OnceLock::new(),
            attributes_json: OnceLock::new(),
            timer: Timer(Some(Instant::now())),
        }
    }

    /// Keeps a review that serves no request out of the metrics.
    pub fn untimed(mut self) -> Self {
        self.timer.0 = None;
        self
    }

    pub fn set_object(&mut self, object: Object) {
        self.object = Some(object);
        self.versioned = OnceLock::new();
        self.attributes_json = OnceLock::new();
    }

    /// Returns the object, or else the old one.
    pub fn subject(&self) -> Option<&Object> {
        self.object.as_ref().or(self.request.old)
    }

    pub fn name(&self) -> &str {
        let created = self
            .object
            .as_ref()
            .filter(|_| self.request.operation == Operation::Create);
        created.map_or(&*self.request.key.name, |object| object.metadata.name.as_str())
    }

    /// Returns whether the object is of the resource's own kind, and not a Scale or an Eviction, for example.
    pub fn has_own_kind(&self) -> bool {
        let subresource = self.request.subresource;
        subresource.is_empty() || (self.request.operation == Operation::Update && subresource != "scale")
    }

    /// Returns the `apiVersion` of the resource.
    pub fn api_version(&self) -> String {
        let stored = (!self.has_own_kind())
            .then(|| self.state.get(self.request.key))
            .flatten();
        let object = stored.as_deref().or(self.subject());
        let built_in = || kinds::of_resource(&self.request.key.resource).map(|kind| kind.api_version);
        let own = object.filter(|_| stored.is_some() || self.has_own_kind());
        let own = own.map(|object| object.api_version.as_str());
        own.or_else(built_in).unwrap_or_default().to_owned()
    }

    /// Returns the request in its own `apiVersion`, or in another one of its resource.
    pub async fn in_version(&self, api_version: Option<&str>) -> Result<Cow<'_, VersionedRequest>, ApiError> {
        let own = self.versioned.get_or_init(|| VersionedRequest {
            request: json!(self.attributes()),
            object: self.object.as_ref().map(Object::to_value).unwrap_or_default(),
            old: self.request.old.map(Object::to_value).unwrap_or_default(),
        });
        let Some(api_version) = api_version else {
            return Ok(Cow::Borrowed(own));
        };

        let mut versioned = own.clone();
        let (group, version) = group_and_version(api_version);
        versioned.request["resource"]["group"] = group.into();
        versioned.request["resource"]["version"] = version.into();
        if self.has_own_kind() {
            versioned.request["kind"]["group"] = group.into();
            versioned.request["kind"]["version"] = version.into();
            for (json, object) in [
                (&mut versioned.object, self.object.as_ref()),
                (&mut versioned.old, self.request.old),
            ] {
                if let Some(object) = object {
                    *json = self
                        .convert(self.request.key, object.clone(), api_version)
                        .await?
                        .to_value();
                }
            }
        }
        Ok(Cow::Owned(versioned))
    }

    /// Converts a stored object of the key's resource to another `apiVersion`.
    pub async fn convert(&self, key: &Key, object: Object, wanted: &str) -> Result<Object, ApiError> {
        if let Some(other) = Translation::of(&key.resource).filter(|other| other.api_version == wanted) {
            let mut json = object.to_value();
            (other.from_stored)(&mut json);
            return Object::from_value(&json);
        }

        let Some(own) =
            KindVersion::of_object(self.state, &key.resource, &object).filter(|_| object.api_version != wanted)
        else {
            return Ok(object);
        };
        let converted = own
            .sibling(wanted)?
            .view(self.converters, vec![Arc::new(object)])
            .await?
            .pop();
        converted
            .map(Arc::unwrap_or_clone)
            .ok_or_else(|| ApiError::internal("the conversion returned no object"))
    }

    /// Returns the AdmissionRequest in JSON, without the objects.
    pub fn attributes_json(&self) -> &Arc<str> {
        self.attributes_json.get_or_init(|| {
            let uid = sampan_state::names::uid(rand::random(), rand::random(), 0);
            let attributes = Attributes {
                uid: Some(uid.as_str()),
                ..self.attributes()
            };
            serde_json::to_string(&attributes).unwrap_or_default().into()
        })
    }

    fn attributes(&self) -> Attributes<'_> {
        let request = self.request;
        let (resource, group) = request.resource();
        let (api_version, kind) = self
            .subject()
            .map_or(("", ""), |object| (&object.api_version, &object.kind));
        let resource = Resource {
            group,
            version: group_and_version(&self.api_version()).1.to_owned(),
            resource,
        };
        let (group, version) = group_and_version(api_version);
        let kind = Kind { group, version, kind };
        let namespace = if request.is_about("namespaces") {
            self.name()
        } else {
            &request.key.namespace
        };

        Attributes {
            uid: None,
            kind,
            resource: resource.clone(),
            sub_resource: request.subresource,
            request_kind: kind,
            request_resource: resource,
            request_sub_resource: request.subresource,
            name: self.name(),
            namespace,
            operation: request.operation.as_str(),
            user_info: request.who.user_info(),
            dry_run: request.dry_run,
            options: request.options(),
        }
    }

    /// Takes the result of a mutation, in the version in which the mutation saw the request.
    ///
    /// # Errors
    /// The reason why the request cannot have this object.
    pub async fn change(&mut self, json: &Value, is_converted: bool) -> Result<(), StepError> {
        let key = self.request.key;
        let next = match Translation::of(&key.resource) {
            _ if !is_converted || !self.has_own_kind() => parsed(json)?,
            Some(other) => {
                let mut json = json.clone();
                (other.to_stored)(&mut json)?;
                parsed(&json)?
            }
            None => self.convert(key, parsed(json)?, &self.api_version()).await?,
        };
        self.change_to(next)
    }

    /// As [`Review::change`], for an object in the request's own version.
    pub fn change_to(&mut self, mut next: Object) -> Result<(), StepError> {
        let Some(before) = &self.object else {
            return Err(StepError::invalid("a deletion has no object to change"));
        };
        let was = &before.metadata;
        let now = &mut next.metadata;
        let is_renamed = was.name != now.name && self.request.operation != Operation::Create;
        if is_renamed
            || (&before.api_version, &before.kind, &was.namespace) != (&next.api_version, &next.kind, &now.namespace)
        {
            let message = "apiVersion, kind, namespace and the name of an existing object cannot be changed";
            return Err(StepError::invalid(message));
        }

        keep_server_fields(was, now);
        if next.kind_info().is_ok() && self.request.subresource != "status" {
            next.fields.take_from(&before.fields, "status");
        }

        if next == *before {
            return Ok(());
        }
        if !self.has_own_kind() {
            let subresource = self.request.subresource;
            let message = format!("the object of the subresource {subresource} cannot be changed");
            return Err(StepError::Invalid(message));
        }
        self.changes += 1;
        self.set_object(next);
        Ok(())
    }

    pub fn warn(&mut self, warning: &str) {
        let text = warning.chars().map(|c| if c.is_control() { ' ' } else { c });
        let text: String = text.take(MAX_WARNING).collect();
        match self.warnings.len() {
            _ if text.is_empty() || self.warnings.contains(&text) => {}
            ..MAX_WARNINGS => self.warnings.push(text),
            MAX_WARNINGS => self
                .warnings
                .push(format!("admission has more warnings than these {MAX_WARNINGS}")),
            _ => {}
        }
    }

    /// Writes an annotation to the audit log, or to the server's log if the request has no line there.
    pub fn audit(&self, annotation: &str, value: &str) {
        let value: String = value.chars().take(MAX_ANNOTATION).collect();
        if audit::annotate(annotation, &value) {
            return;
        }

        let user = &self.request.who.user;
        let operation = self.request.operation.as_str();
        let object = self.request.key.sibling(self.name());
        tracing::info!(user, operation, %object, namespace = &*object.namespace, annotation, value, "audit annotation");
    }
}

/// Undoes a mutation's changes of the metadata that only the server sets.
fn keep_server_fields(was: &Meta, now: &mut Meta) {
    now.uid = was.uid.clone();
    now.managed_fields = was.managed_fields.clone();
    now.resource_version = was.resource_version;
    now.generation = was.generation;
    now.creation_timestamp = was.creation_timestamp;
    now.deletion_timestamp = was.deletion_timestamp;
    now.deletion_grace_period_seconds = was.deletion_grace_period_seconds;
}

/// Reads a mutated object, and adds the defaults of what was added to it.
pub fn parsed(json: &Value) -> Result<Object, ApiError> {
    let mut document = document_of(json.clone())?;
    check_depth(&document.to_object().to_json())?;
    schema::set_defaults(&mut document);
    Ok(document.into_object())
}
