//! Admission of ephemeral containers: they are added to a pod that exists, and never changed or removed.
use crate::features::{self, Feature};
use sampan_api::{ApiError, Cause, Key, Object, validate};
use sampan_state::Snapshot;
use serde_json::Value;

const FIELD: &str = "ephemeralContainers";

/// Checks the ephemeral containers of a pod that is written.
///
/// # Errors
/// `Invalid` unless the stored ones come first, unchanged; as [`features::require`].
pub fn check(stored: Option<&Object>, next: &Object, state: &Snapshot) -> Result<(), ApiError> {
    let (before, after) = (stored.map(containers).unwrap_or_default(), containers(next));
    let message = match stored {
        _ if before == after => return Ok(()),
        Some(_) if after.starts_with(&before) => return features::require(state, Feature::EphemeralContainers),
        Some(_) => "existing ephemeral containers may not be changed or removed: add another at the end",
        None => "cannot be set on create: add them with `sampan debug`",
    };
    Err(invalid(next, message))
}

/// Checks that a write adds no ephemeral container. Only the subresource may, since it has rights of its own.
///
/// # Errors
/// `Invalid`.
pub fn refuse_new(key: &Key, stored: Option<&Object>, next: &Object) -> Result<(), ApiError> {
    if &*key.resource != "pods" {
        return Ok(());
    }
    let count = containers(next).len();
    if count == 0 || stored.is_some_and(|stored| count <= containers(stored).len()) {
        return Ok(());
    }
    let message = "Forbidden: pod updates may not add ephemeral containers: use the subresource ephemeralcontainers";
    Err(invalid(next, message))
}

fn invalid(pod: &Object, message: &str) -> ApiError {
    let cause = Cause {
        field: format!("spec.{FIELD}"),
        message: message.to_owned(),
    };
    validate::invalid(pod, vec![cause])
}

fn containers(pod: &Object) -> Vec<Value> {
    // Few pods have any, and the others need not be parsed.
    if !pod.may_mention("spec", FIELD) {
        return Vec::new();
    }
    pod.field_value("spec")[FIELD].as_array().cloned().unwrap_or_default()
}
