//! Defaults of pods and pod templates that depend on other fields, as Kubernetes' API server sets them.
use crate::strategy::{Defaulter, Defaults, text};
use sampan_api::{image::default_pull_policy, pod_model::pod_level};
use serde_json::{Map, Value, json};

pub const BY_TYPE: &[(&str, Defaulter)] = &[
    ("Container", pull_policy),
    ("EphemeralContainer", pull_policy),
    ("ImageVolumeSource", volume_pull_policy),
    ("PodSpec", service_account),
    ("Volume", volume_source),
];

fn pull_policy(container: &mut Map<String, Value>) -> Defaults {
    vec![("imagePullPolicy", default_pull_policy(text(container, "image")).into())]
}

fn volume_pull_policy(source: &mut Map<String, Value>) -> Defaults {
    vec![("pullPolicy", default_pull_policy(text(source, "reference")).into())]
}

/// `serviceAccount` is the former name of `serviceAccountName`, and follows it.
fn service_account(spec: &mut Map<String, Value>) -> Defaults {
    let former = text(spec, "serviceAccount").to_owned();
    let name = match text(spec, "serviceAccountName") {
        "" => former.clone(),
        name => name.to_owned(),
    };
    if name.is_empty() {
        return Vec::new();
    }
    if former != name {
        spec.remove("serviceAccount");
    }
    vec![
        ("serviceAccount", name.clone().into()),
        ("serviceAccountName", name.into()),
    ]
}

fn volume_source(volume: &mut Map<String, Value>) -> Defaults {
    if volume.keys().any(|name| name != "name") {
        return Vec::new();
    }
    vec![("emptyDir", json!({}))]
}

/// Sets the defaults that pods have, but not the templates of pods. Returns whether any were missing.
pub fn complete_pod(spec: &mut Value) -> bool {
    let on_host = spec["hostNetwork"] == true;
    let mut changed = pod_level::complete(spec);
    let Some(spec) = spec.as_object_mut() else { return false };
    changed |= !spec.contains_key("enableServiceLinks");
    spec.entry("enableServiceLinks").or_insert(true.into());
    let grace = spec.get_mut("terminationGracePeriodSeconds");
    if let Some(grace) = grace.filter(|grace| grace.as_i64().is_some_and(i64::is_negative)) {
        *grace = 1.into();
        changed = true;
    }
    for list in ["containers", "initContainers"] {
        let containers = spec.get_mut(list).and_then(Value::as_array_mut);
        for container in containers.into_iter().flatten().filter_map(Value::as_object_mut) {
            changed |= request_limits(container);
            let ports = container.get_mut("ports").and_then(Value::as_array_mut);
            let ports = ports.into_iter().flatten().filter_map(Value::as_object_mut);
            for port in ports.filter(|_| on_host) {
                changed |= open_on_host(port);
            }
        }
    }
    changed
}

/// Defaults each missing request of a container to its limit.
fn request_limits(container: &mut Map<String, Value>) -> bool {
    let Some(Value::Object(resources)) = container.get_mut("resources") else {
        return false;
    };
    let limits = resources.get("limits").and_then(Value::as_object).cloned();
    let Some(limits) = limits.filter(|limits| !limits.is_empty()) else {
        return false;
    };
    let requests = resources.entry("requests").or_insert_with(|| json!({}));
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
fn open_on_host(port: &mut Map<String, Value>) -> bool {
    let number = port.get("containerPort").cloned();
    let is_open = port.get("hostPort").is_some_and(|number| *number != 0);
    let (Some(number), false) = (number, is_open) else {
        return false;
    };
    port.insert("hostPort".to_owned(), number);
    true
}
