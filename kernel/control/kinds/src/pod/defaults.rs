//! Defaults of pods and pod templates that depend on other fields, as Kubernetes' API server sets them.
use super::lists::{DECLARED, items_mut};
use crate::strategy::{Defaulter, Defaults, text};
use sampan_api::{
    image::default_pull_policy,
    pod_model::pod_level,
    views::{Container, ContainerPort, ImageVolumeSource, PodSpec, ResourceRequirements, Volume},
};
use serde_json::{Map, Value, json};

pub const BY_TYPE: &[(&str, Defaulter)] = &[
    ("Container", pull_policy),
    ("EphemeralContainer", pull_policy),
    ("ImageVolumeSource", volume_pull_policy),
    ("PodSpec", service_account),
    ("Volume", volume_source),
];

fn pull_policy(container: &mut Map<String, Value>) -> Defaults {
    let policy = default_pull_policy(text(container, Container::IMAGE.name));
    vec![(Container::IMAGE_PULL_POLICY.name, policy.into())]
}

fn volume_pull_policy(source: &mut Map<String, Value>) -> Defaults {
    let policy = default_pull_policy(text(source, ImageVolumeSource::REFERENCE.name));
    vec![(ImageVolumeSource::PULL_POLICY.name, policy.into())]
}

/// `serviceAccount` is the former name of `serviceAccountName`, and follows it.
fn service_account(spec: &mut Map<String, Value>) -> Defaults {
    let former = text(spec, PodSpec::SERVICE_ACCOUNT.name).to_owned();
    let name = match text(spec, PodSpec::SERVICE_ACCOUNT_NAME.name) {
        "" => former.clone(),
        name => name.to_owned(),
    };
    if name.is_empty() {
        return Vec::new();
    }

    if former != name {
        spec.remove(PodSpec::SERVICE_ACCOUNT.name);
    }
    vec![
        (PodSpec::SERVICE_ACCOUNT.name, name.clone().into()),
        (PodSpec::SERVICE_ACCOUNT_NAME.name, name.into()),
    ]
}

fn volume_source(volume: &mut Map<String, Value>) -> Defaults {
    if volume.keys().any(|name| name != Volume::NAME.name) {
        return Vec::new();
    }
    vec![(Volume::EMPTY_DIR.name, json!({}))]
}

/// Sets the defaults that pods have, but not the templates of pods. Returns whether any were missing.
pub fn complete_pod(spec: &mut Value) -> bool {
    let on_host = PodSpec::new(spec).host_network();
    let mut changed = pod_level::complete(spec);
    let Some(fields) = spec.as_object_mut() else {
        return false;
    };

    changed |= !fields.contains_key(PodSpec::ENABLE_SERVICE_LINKS.name);
    fields.entry(PodSpec::ENABLE_SERVICE_LINKS).or_insert(true.into());

    if PodSpec::new(spec).termination_grace_period_seconds() < 0 {
        spec[PodSpec::TERMINATION_GRACE_PERIOD_SECONDS] = 1.into();
        changed = true;
    }

    for list in DECLARED {
        for container in items_mut(spec, list) {
            changed |= request_limits(container);
            if on_host {
                for port in items_mut(container, Container::PORTS.name) {
                    changed |= open_on_host(port);
                }
            }
        }
    }
    changed
}

/// Defaults each missing request of a container to its limit.
fn request_limits(container: &mut Value) -> bool {
    let Some(Value::Object(resources)) = container.get_mut(Container::RESOURCES.name) else {
        return false;
    };
    let limits = resources
        .get(ResourceRequirements::LIMITS.name)
        .and_then(Value::as_object);
    let Some(limits) = limits.filter(|limits| !limits.is_empty()).cloned() else {
        return false;
    };

    let requests = resources
        .entry(ResourceRequirements::REQUESTS)
        .or_insert_with(|| json!({}));
    let Some(requests) = requests.as_object_mut() else {
        return false;
    };

    let before = requests.len();
    for (name, limit) in limits {
        requests.entry(name).or_insert(limit);
    }
    requests.len() != before
}

/// Defaults `hostPort` to `containerPort`: on the node's network, a container's port is a port of the node.
fn open_on_host(port: &mut Value) -> bool {
    let number = port.get(ContainerPort::CONTAINER_PORT.name).cloned();
    let is_open = port
        .get(ContainerPort::HOST_PORT.name)
        .is_some_and(|number| *number != 0);
    let Some(number) = number.filter(|_| !is_open) else {
        return false;
    };

    port[ContainerPort::HOST_PORT] = number;
    true
}
