//! Answers a policy's calls of the server in native builds, where no server exists.
use crate::Value;
use std::cell::{Cell, RefCell};

thread_local! {
    static INSTALLED: RefCell<FakeReview> = RefCell::default();
    static REVISION: Cell<u64> = const { Cell::new(0) };
}

/// The answers of [`review`](crate::admission::review) and [`cluster`](crate::admission::cluster).
///
/// ```
/// use sampan_sdk::{admission::review, testing::admission::FakeReview};
///
/// FakeReview { is_audit: true, ..FakeReview::default() }.install();
/// assert!(review::is_audit());
/// ```
#[derive(Clone, Debug, Default)]
pub struct FakeReview {
    /// An AdmissionRequest.
    pub request: Value,
    pub objects: Vec<Value>,
    pub is_audit: bool,
    /// The specs of the SubjectAccessReviews that are allowed.
    pub allowed: Vec<Value>,
}

impl FakeReview {
    /// Makes this the review of the current thread. All kinds get a new revision.
    pub fn install(self) {
        INSTALLED.set(self);
        REVISION.set(REVISION.get() + 1);
    }
}

/// The functions that a server provides to a component.
pub(crate) mod host {
    use super::{INSTALLED, REVISION, Value};
    use crate::{metadata_of, views::AnyObject};
    use world_admission_02::sampan::admission::cluster::{Kind, Query, ReadError};

    /// Returns Kubernetes' AdmissionRequest in JSON.
    pub fn admission_request() -> String {
        INSTALLED.with_borrow(|fake| fake.request.to_string())
    }

    /// Returns the Namespace of the request's object in JSON, if it is in one.
    pub fn namespace_object() -> Option<String> {
        let kind = Kind {
            api_version: "v1".to_owned(),
            kind: "Namespace".to_owned(),
        };
        INSTALLED.with_borrow(|fake| get(&kind, "", text(&fake.request["namespace"])).ok()?)
    }

    /// Returns true during `sampan plugin audit`.
    pub fn is_audit() -> bool {
        INSTALLED.with_borrow(|fake| fake.is_audit)
    }

    /// Returns the kinds that the plugin may read.
    pub fn kinds() -> Vec<Kind> {
        let of = |object: &Value| Kind {
            api_version: AnyObject::new(object).api_version().to_owned(),
            kind: AnyObject::new(object).kind().to_owned(),
        };
        let mut kinds = INSTALLED.with_borrow(|fake| Vec::from_iter(fake.objects.iter().map(of)));
        kinds.sort_by_key(|one| (one.api_version.clone(), one.kind.clone()));
        kinds.dedup();
        kinds
    }

    /// Returns an object. `namespace` is empty for a kind without namespaces.
    pub fn get(kind: &Kind, namespace: &str, name: &str) -> Result<Option<String>, ReadError> {
        Ok(select(kind, |object| place(object) == (namespace, name)).pop())
    }

    /// Returns objects in the order of their namespaces and names.
    pub fn list(kind: &Kind, query: &Query) -> Result<Vec<String>, ReadError> {
        let parse = |text| label_selector::parse::<Vec<String>>(text).map_err(invalid);
        let labels = parse(&query.label_selector)?;
        let fields = parse(&query.field_selector)?;
        Ok(select(kind, |object| {
            let labels = labels
                .iter()
                .map(|one| (one, &metadata_of(object).labels().json()[&one.key]));
            let field = |path: &str| path.split('.').fold(object, |value, name| &value[name]);
            let mut all = labels.chain(fields.iter().map(|one| (one, field(&one.key))));
            (query.namespace.is_empty() || query.namespace == place(object).0)
                && all.all(|(one, value)| {
                    let is_listed = |value| one.values.iter().any(|listed| listed == value);
                    one.operator.holds(value.as_str(), is_listed)
                })
        }))
    }

    /// Returns a number that is the same only while the objects of a kind are.
    pub fn revision(_kind: &Kind) -> Result<u64, ReadError> {
        Ok(REVISION.get())
    }

    /// Answers the spec of a SubjectAccessReview, given in JSON.
    pub fn is_allowed(spec: &str) -> Result<bool, ReadError> {
        let spec = serde_json::from_str(spec).map_err(invalid)?;
        Ok(INSTALLED.with_borrow(|fake| fake.allowed.contains(&spec)))
    }

    fn select(kind: &Kind, is_wanted: impl Fn(&Value) -> bool) -> Vec<String> {
        let has_kind = |one: &Value| {
            let one = AnyObject::new(one);
            one.api_version() == kind.api_version && (kind.kind == "*" || one.kind() == kind.kind)
        };
        INSTALLED.with_borrow(|fake| {
            let mut found = Vec::from_iter(fake.objects.iter().filter(|one| has_kind(one) && is_wanted(one)));
            found.sort_by_key(|object| (AnyObject::new(object).kind(), place(object)));
            found.into_iter().map(Value::to_string).collect()
        })
    }

    fn place(object: &Value) -> (&str, &str) {
        let metadata = metadata_of(object);
        (metadata.namespace(), metadata.name())
    }

    fn text(value: &Value) -> &str {
        value.as_str().unwrap_or_default()
    }

    fn invalid(error: impl ToString) -> ReadError {
        ReadError::Invalid(error.to_string())
    }
}
