//! Ephemeral containers: they are added to a pod that exists, and never changed or removed.
use super::{containers, lists::declared_containers};
use crate::{Causes, Document, Request};
use sampan_api::{
    ApiError, Key,
    views::{Container, EphemeralContainer, Pod, PodSpec, VolumeMount},
};
use serde_json::Value;
use std::collections::{HashMap, HashSet};

const FIELD: &str = PodSpec::EPHEMERAL_CONTAINERS.name;

/// Checks the ephemeral containers of a pod's spec; `path` is its position in the object.
pub(crate) fn validate(path: &str, spec: PodSpec<'_>, is_template: bool, causes: &mut Causes) {
    let others: HashSet<&str> = declared_containers(spec).map(|(_, other)| other.name()).collect();
    for (number, container) in spec.ephemeral_containers().iter().enumerate() {
        let at = format!("{path}.ephemeralContainers[{number}]");
        if is_template {
            let message = "is not allowed in a pod template: add it to a pod with `sampan debug`";
            return causes.add(at, message);
        }

        containers::variables(&at, Container::new(container.json()), spec, causes);

        let target = container.target_container_name();
        if !target.is_empty() && !others.contains(target) {
            let message = format!("\"{target}\" is not a container or init container of the pod");
            causes.add(format!("{at}.targetContainerName"), message);
        }

        refuse_sub_paths(&at, container, causes);
    }
}

fn refuse_sub_paths(at: &str, container: EphemeralContainer<'_>, causes: &mut Causes) {
    for (number, mount) in container.volume_mounts().iter().enumerate() {
        for (field, path) in [
            (VolumeMount::SUB_PATH, mount.sub_path()),
            (VolumeMount::SUB_PATH_EXPR, mount.sub_path_expr()),
        ] {
            if !path.is_empty() {
                let message = "cannot be set for an ephemeral container: mount the whole volume";
                causes.add(format!("{at}.volumeMounts[{number}].{field}"), message);
            }
        }
    }
}

/// Checks the ephemeral containers of a pod that is written.
///
/// # Errors
/// `Invalid` unless the stored ones come first, unchanged.
pub(crate) fn check(request: &Request<'_>, next: &Document) -> Result<(), ApiError> {
    let before = request.stored.map(listed).unwrap_or_default();
    let after = listed(next);

    let message = match request.stored {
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
    let mut containers = given.get(Pod::SPEC).ephemeral_containers().json().clone();
    if let Value::Array(containers) = &mut containers {
        let own_names = listed(pod).iter().map(|own| EphemeralContainer::new(own).name());
        let places: HashMap<&str, usize> = own_names.zip(0..).collect();
        let place = |one: &Value| places.get(EphemeralContainer::new(one).name()).copied();
        containers.sort_by_cached_key(|one| place(one).unwrap_or(usize::MAX));
    }

    pod.set_in_spec(FIELD, containers);
}

fn listed(pod: &Document) -> &[Value] {
    // Few pods have any, and the others need not be parsed.
    if pod.may_mention(Pod::SPEC.name, FIELD) {
        pod.get(Pod::SPEC).ephemeral_containers().as_slice()
    } else {
        &[]
    }
}
