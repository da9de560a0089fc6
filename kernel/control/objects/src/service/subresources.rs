//! Subresources: parts of an object that are read and written on their own, under rights of their own.
use sampan_api::{ApiError, Cause, Key, Object, Reason, kinds};
use sampan_custom::{KindVersion, objects::set_value_at};
use sampan_kinds::{Document, namespace, pod, validate};
use serde_json::Value;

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
            None => is_served(key, name),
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
            Subresource::Scale => sampan_admission::scale::of(stored, custom.and_then(KindVersion::scale)),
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

/// Returns whether the built-in kind of a key has a subresource.
pub fn is_served(key: &Key, name: &str) -> bool {
    kinds::of_resource(&key.resource).is_some_and(|kind| kind.subresources.contains(&name))
}

pub fn missing(name: &str, key: &Key) -> ApiError {
    let message = format!("{} have no subresource \"{name}\" for this call", key.resource);
    ApiError::new(Reason::NotFound, message)
}

/// Returns the warnings about the unknown fields of a Scale, or an error if they are refused.
pub fn unknown_in_scale(scale: &Object, wanted: sampan_api::rpc::FieldValidation) -> Result<Vec<String>, ApiError> {
    let scale = Document::from(scale);
    let mut unknown = Vec::new();
    for (part, value) in scale.iter() {
        let known: &[&str] = match part {
            "spec" => &["replicas"],
            "status" => &["replicas", "selector"],
            _ => {
                unknown.push(part.to_owned());
                continue;
            }
        };
        let names = value.as_object().into_iter().flat_map(serde_json::Map::keys);
        unknown.extend(
            names
                .filter(|name| !known.contains(&name.as_str()))
                .map(|name| format!("{part}.{name}")),
        );
    }
    validate::unknown_fields(&scale, unknown, wanted)
}

/// Returns `spec.replicas` of a Scale, which has no schema.
pub fn given_replicas(scale: &Object) -> Value {
    scale.field_value("spec")["replicas"].clone()
}

/// Returns the replicas that a Scale asks for. Go's clients omit 0.
fn replicas_of(scale: &Object) -> Result<i32, ApiError> {
    let given = given_replicas(scale);
    let number = given.as_i64().or(given.is_null().then_some(0));
    let replicas = number.and_then(|number| i32::try_from(number).ok());
    replicas.filter(|replicas| *replicas >= 0).ok_or_else(|| {
        let cause = Cause::new("spec.replicas", format!("{given}: must be greater than or equal to 0"));
        validate::invalid(scale, vec![cause])
    })
}
