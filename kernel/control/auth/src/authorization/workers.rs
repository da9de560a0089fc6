//! The rights of a federation's worker to the Works of its own member. All Works share a namespace and have the content of
//! Secrets, and a role can name neither a label nor the beginning of a name.
use crate::pki::Identity;
use federation_model::{CLUSTER, NAMESPACE, WORKER_PREFIX};
use sampan_api::{ApiError, Key, Object, Reason, Selection, rbac::ResourceAction, service_account};

const WORKS: &str = "works.federation.sampan";

/// Returns the member of a worker's account.
fn member(who: &Identity) -> Option<&str> {
    let (_, name) = service_account::of_user(&who.user).filter(|(namespace, _)| *namespace == NAMESPACE)?;
    name.strip_prefix(WORKER_PREFIX)
}

/// The name of a Work has that of its member before the first dot.
pub fn allows(who: &Identity, on: &ResourceAction<'_>) -> bool {
    on.namespace == NAMESPACE
        && on.full_resource() == WORKS
        && matches!((on.verb, on.subresource), ("get", "") | ("patch", "" | "status"))
        && on
            .name
            .split_once('.')
            .is_some_and(|(name, _)| member(who) == Some(name))
}

pub fn selects_own(who: &Identity, selection: &Selection) -> bool {
    let mut labels = selection.labels.required_labels();
    selection.resource == WORKS
        && selection.namespace == NAMESPACE
        && labels.any(|(label, value)| label == CLUSTER && member(who) == Some(value.as_str()))
}

pub fn applies(who: &Identity, key: &Key) -> bool {
    key.resource == WORKS && member(who).is_some()
}

/// With another label and spec, a worker could have any object applied to another member.
pub fn check(who: &Identity, key: &Key, stored: Option<&Object>, next: &Object) -> Result<(), ApiError> {
    let is_kept = |stored: &Object| {
        let old = &stored.metadata;
        let new = &next.metadata;
        (&old.labels, &old.annotations, &old.owner_references) == (&new.labels, &new.annotations, &new.owner_references)
            && stored.fields.same(&next.fields, |name| name != "status")
    };
    if !applies(who, key) || stored.is_some_and(is_kept) {
        return Ok(());
    }
    let message = format!(
        "{WORKS} {:?} is forbidden: a worker may modify only its status and finalizers",
        key.name
    );
    Err(ApiError::new(Reason::Forbidden, message))
}
