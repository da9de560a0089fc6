//! A plugin's reads of the cluster, within its grants and a limit of bytes.
use crate::admission::additions::sampan::admission::cluster::{Kind, Query, ReadError};
use sampan_api::{
    ApiError, FieldSelector, Key, KindInfo, LabelSelector, Object, Selection,
    json::FieldValue,
    kinds,
    plugin::access::{Access, AccessVerb},
    rbac::{Action, ResourceAction},
    views::SubjectAccessReviewSpec,
};
use serde_json::Value;
use std::{cell::Cell, sync::Arc};

/// Limit of the objects that one call reads. Bytes.
const MAX_READ: usize = 32 << 20;

/// Limit of the selectors of a list, and of an access review. The deadline does not interrupt the host. Bytes.
const MAX_QUESTION: usize = 64 << 10;

const ACCESS_REVIEWS: &str = "subjectaccessreviews.authorization.k8s.io";

/// A version of a kind.
#[derive(Clone, Debug)]
pub struct ServedKind {
    pub resource: String,
    pub api_version: String,
    pub kind: String,
    pub is_namespaced: bool,
}

impl From<&KindInfo> for ServedKind {
    fn from(info: &KindInfo) -> Self {
        ServedKind {
            resource: info.resource.to_owned(),
            api_version: info.api_version.to_owned(),
            kind: info.kind.to_owned(),
            is_namespaced: info.namespaced,
        }
    }
}

/// The objects of one revision.
pub trait Cluster: Send + Sync {
    /// Returns the custom kinds that are served in a version, or all in their preferred versions.
    fn custom_kinds(&self, api_version: Option<&str>) -> Vec<ServedKind>;

    fn get(&self, key: &Key) -> Option<Arc<Object>>;

    fn list<'a>(&'a self, selection: &'a Selection) -> Box<dyn Iterator<Item = Arc<Object>> + 'a>;

    /// Turns a stored object into what a client of this version gets.
    ///
    /// # Errors
    /// If that needs a webhook or a plugin.
    fn convert(&self, object: &mut Object, kind: &ServedKind) -> Result<(), ApiError>;

    /// Returns a revision after which no object of a resource has changed.
    fn changed_at(&self, resource: &str) -> u64;

    fn allows(&self, user: &str, groups: Vec<String>, action: &Action<'_>) -> bool;
}

/// The reads of one call.
pub struct Reader {
    cluster: Arc<dyn Cluster>,
    access: Access,
    bytes: Cell<usize>,
}

impl Reader {
    pub fn new(cluster: Arc<dyn Cluster>, grants: &[String]) -> Self {
        Reader {
            cluster,
            access: Access::of(grants),
            bytes: Cell::new(0),
        }
    }

    pub fn kinds(&self) -> Vec<Kind> {
        let all = stored_kinds()
            .map(ServedKind::from)
            .chain(self.cluster.custom_kinds(None));
        all.filter(|one| self.access.allows(AccessVerb::Read, &one.resource))
            .map(|ServedKind { api_version, kind, .. }| Kind { api_version, kind })
            .collect()
    }

    pub fn get(&self, kind: &Kind, namespace: &str, name: &str) -> Result<Option<String>, ReadError> {
        let served = self.resolve(kind)?.pop().filter(|_| kind.kind != "*");
        let served = served.ok_or_else(|| invalid("get needs one kind, not *"))?;
        if served.is_namespaced && namespace.is_empty() {
            return Err(invalid(format!("a {} is in a namespace: name it", served.kind)));
        }
        let key = Key::new(&served.resource, scope(&served, namespace), name);
        self.cluster
            .get(&key)
            .map(|object| self.read(object, &served))
            .transpose()
    }

    pub fn list(&self, kind: &Kind, query: &Query) -> Result<Vec<String>, ReadError> {
        check_size(query.label_selector.len() + query.field_selector.len())?;
        let mut objects = Vec::new();
        for served in self.resolve(kind)? {
            let selection = selection(&served, query).map_err(|error| invalid(error.message))?;
            for object in self.cluster.list(&selection) {
                objects.push(self.read(object, &served)?);
            }
        }
        Ok(objects)
    }

    pub fn revision(&self, kind: &Kind) -> Result<u64, ReadError> {
        // Definitions decide which kinds `*` stands for, and which fields their objects have.
        let definitions = self.cluster.changed_at(sampan_api::definition::RESOURCE);
        let served = self.resolve(kind)?.into_iter();
        Ok(served
            .map(|one| self.cluster.changed_at(&one.resource))
            .fold(definitions, u64::max))
    }

    pub fn is_allowed(&self, spec: &str) -> Result<bool, ReadError> {
        self.check_grant(ACCESS_REVIEWS)?;
        check_size(spec.len())?;
        let review: Value =
            serde_json::from_str(spec).map_err(|error| invalid(format!("the access review is not JSON: {error}")))?;
        let review = SubjectAccessReviewSpec::new(&review);

        let action = action(review)?;
        let groups: Vec<String> = review.groups().json().strings().map(str::to_owned).collect();
        match review.user() {
            "" if groups.is_empty() => Err(invalid("an access review needs a user or groups")),
            user => Ok(self.cluster.allows(user, groups, &action)),
        }
    }

    /// Returns the kinds that a plugin names, if it may read them all.
    fn resolve(&self, Kind { api_version, kind }: &Kind) -> Result<Vec<ServedKind>, ReadError> {
        let mut found = match stored_kinds().find(|one| one.kind == kind && one.api_version == api_version) {
            Some(built_in) => vec![ServedKind::from(built_in)],
            None => self.cluster.custom_kinds(Some(api_version)),
        };
        found.retain(|one| kind == "*" || one.kind == *kind);
        if found.is_empty() && kind != "*" {
            return Err(ReadError::UnknownKind(format!(
                "the cluster has no kind {kind} in {api_version}"
            )));
        }
        found.iter().try_for_each(|one| self.check_grant(&one.resource))?;
        Ok(found)
    }

    fn check_grant(&self, resource: &str) -> Result<(), ReadError> {
        if self.access.allows(AccessVerb::Read, resource) {
            return Ok(());
        }
        Err(ReadError::Forbidden(format!(
            "the plugin may not read {resource}: load it with --grant read:{resource}, or add that to its spec.grants"
        )))
    }

    fn read(&self, object: Arc<Object>, kind: &ServedKind) -> Result<String, ReadError> {
        let mut object = Arc::unwrap_or_clone(object);
        self.cluster
            .convert(&mut object, kind)
            .map_err(|error| invalid(error.message))?;
        let json = without_managers(object);
        self.bytes.set(self.bytes.get() + json.len());
        if self.bytes.get() > MAX_READ {
            let limit = MAX_READ >> 20;
            let resource = &kind.resource;
            return Err(ReadError::TooLarge(format!(
                "the plugin reads more than {limit} MiB in one call: it must select fewer {resource}"
            )));
        }
        Ok(json)
    }
}

/// Returns an object in JSON without `metadata.managedFields`, which is often half of it.
pub fn without_managers(mut object: Object) -> String {
    object.metadata.managed_fields = Default::default();
    json_text(&object)
}

/// Returns an object in JSON. It is always UTF-8, and the strict check of that is the faster one.
pub fn json_text(object: &Object) -> String {
    String::from_utf8(object.to_json()).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned())
}

/// Returns what an access review asks about.
fn action(review: SubjectAccessReviewSpec<'_>) -> Result<Action<'_>, ReadError> {
    let on = review.resource_attributes();
    let on_path = review.non_resource_attributes();
    match (on.json(), on_path.json()) {
        (Value::Object(_), Value::Null) => Ok(Action::Resource(ResourceAction {
            verb: on.verb(),
            group: on.group(),
            resource: on.resource(),
            subresource: on.subresource(),
            namespace: on.namespace(),
            name: on.name(),
        })),
        (Value::Null, Value::Object(_)) => Ok(Action::Path {
            verb: on_path.verb(),
            path: on_path.path(),
        }),
        _ => Err(invalid(
            "an access review needs either resourceAttributes or nonResourceAttributes",
        )),
    }
}

fn stored_kinds() -> impl Iterator<Item = &'static KindInfo> {
    kinds::all().iter().filter(|kind| kind.verbs().contains(&"watch"))
}

fn scope<'a>(kind: &ServedKind, namespace: &'a str) -> &'a str {
    if kind.is_namespaced { namespace } else { "" }
}

fn selection(kind: &ServedKind, query: &Query) -> Result<Selection, ApiError> {
    let mut fields = FieldSelector::parse(&query.field_selector)?;
    match kinds::of_resource(&kind.resource) {
        Some(built_in) => fields.check(Some(built_in))?,
        None => fields.check_custom(&[])?,
    }
    Ok(Selection {
        labels: LabelSelector::parse(&query.label_selector)?,
        fields,
        ..Selection::within(&kind.resource, scope(kind, &query.namespace))
    })
}

fn check_size(bytes: usize) -> Result<(), ReadError> {
    if bytes > MAX_QUESTION {
        return Err(invalid(format!(
            "selectors and access reviews may have {MAX_QUESTION} bytes"
        )));
    }
    Ok(())
}

fn invalid(message: impl Into<String>) -> ReadError {
    ReadError::Invalid(message.into())
}
