//! Ephemeral containers: they are added to a pod that exists, and never changed or removed.
use super::containers;
use crate::{Causes, Document, FieldValue, Request};
use sampan_api::{ApiError, Key};
use serde_json::Value;
use std::collections::{HashMap, HashSet};

const FIELD: &str = "ephemeralContainers";

/// Checks the ephemeral containers of a pod's spec; `path` is its position in the object.
pub(crate) fn validate(path: &str, spec: &Value, is_template: bool, causes: &mut Causes) {
    let others = spec["containers"].indexed().chain(spec["initContainers"].indexed());
    let others: HashSet<&str> = others.filter_map(|(_, other)| other["name"].as_str()).collect();
    for (number, container) in spec["ephemeralContainers"].indexed() {
        let at = format!("{path}.ephemeralContainers[{number}]");
        if is_template {
            return causes.add(
                at,
                "is not allowed in a pod template: add it to a pod with `sampan debug`",
            );
        }
        containers::variables(&at, container, spec, causes);
        let target = container["targetContainerName"].text();
        if !target.is_empty() && !others.contains(target) {
            let message = format!("\"{target}\" is not a container or init container of the pod");
            causes.add(format!("{at}.targetContainerName"), message);
        }
        for (number, mount) in container["volumeMounts"].indexed() {
            for field in ["subPath", "subPathExpr"] {
                if mount[field].as_str().is_some_and(|path| !path.is_empty()) {
                    let message = "cannot be set for an ephemeral container: mount the whole volume";
                    causes.add(format!("{at}.volumeMounts[{number}].{field}"), message);
                }
            }
        }
    }
}

/// Checks the ephemeral containers of a pod that is written.
///
/// # Errors
/// `Invalid` unless the stored ones come first, unchanged.
pub(crate) fn check(request: &Request<'_>, next: &Document) -> Result<(), ApiError> {
    let stored = request.stored;
    let (before, after) = (stored.map(listed).unwrap_or_default(), listed(next));
    let message = match stored {
        _ if before == after => return Ok(()),
        Some(_) if after.starts_with(before) => return Ok(()),
        Some(_) => "existing ephemeral containers may not be changed or removed: add another at the end",
        None => "cannot be set on create: add them with `sampan debug`",
    };
    Err(next.invalid(format!("spec.{FIELD}"), message))
}

/// Checks that a write adds no ephemeral container. Only the subresource may, since it has rights of its own.
///
/// # Errors
/// `Invalid`.
pub fn refuse_new(key: &Key, stored: Option<&Document>, next: &Document) -> Result<(), ApiError> {
    if &*key.resource != "pods" {
        return Ok(());
    }
    let count = listed(next).len();
    if count == 0 || stored.is_some_and(|stored| count <= listed(stored).len()) {
        return Ok(());
    }
    let message = "Forbidden: pod updates may not add ephemeral containers: use the subresource ephemeralcontainers";
    Err(next.invalid(format!("spec.{FIELD}"), message))
}

/// Gives a pod the ephemeral containers of another. Its own stay first and in their order, which agents rely on: a strategic
/// merge patch puts new ones before them.
pub fn take_from(pod: &mut Document, given: &Document) {
    let mut containers = given["spec"][FIELD].clone();
    if let Value::Array(containers) = &mut containers {
        let places: HashMap<&str, usize> = listed(pod).iter().map(|one| one["name"].text()).zip(0..).collect();
        containers.sort_by_cached_key(|one| places.get(one["name"].text()).copied().unwrap_or(usize::MAX));
    }
    pod.set_in_spec(FIELD, containers);
}

fn listed(pod: &Document) -> &[Value] {
    // Few pods have any, and the others need not be parsed.
    if pod.may_mention("spec", FIELD) {
        pod["spec"][FIELD].items()
    } else {
        &[]
    }
}
