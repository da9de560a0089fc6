//! Defaults that depend on other fields, as Kubernetes' API server sets them. The table has those that are constant.
use serde_json::{Map, Value, json};

type Defaults = Vec<(&'static str, Value)>;

/// Removes the fields that do not fit the others, and returns the defaults of those that may be missing.
type Rule = fn(&mut Map<String, Value>) -> Defaults;

/// Types with such defaults.
const TYPES: &[(&str, Rule)] = &[
    ("Container", pull_policy),
    ("DaemonSetUpdateStrategy", rolling_update),
    ("DeploymentStrategy", rolling_update),
    ("DeviceSubRequest", device_count),
    ("EphemeralContainer", pull_policy),
    ("ExactDeviceRequest", device_count),
    ("HorizontalPodAutoscalerBehavior", scaling_rules),
    ("ImageVolumeSource", volume_pull_policy),
    ("JobSpec", job),
    ("LimitRangeItem", container_limits),
    ("NetworkPolicySpec", policy_types),
    ("PodSpec", service_account),
    ("ReplicationControllerSpec", template_selector),
    ("ServicePort", target_port),
    ("ServiceSpec", service),
    ("StatefulSetUpdateStrategy", rolling_update),
    ("Subject", subject_group),
    ("Volume", volume_source),
];

/// Backoff limit of a Job that limits the failures of each index instead.
const NO_BACKOFF_LIMIT: i64 = i32::MAX as i64;

pub fn depend_on_fields(of: &str) -> bool {
    TYPES.iter().any(|(name, _)| *name == of)
}

/// Sets the missing fields of a value of this type, and removes those that do not fit the others. Returns whether there were
/// any. Empty fields have been removed before.
pub fn complete(of: &str, fields: &mut Map<String, Value>) -> bool {
    let Some((_, rule)) = TYPES.iter().find(|(name, _)| *name == of) else {
        return false;
    };
    let before = fields.len();
    let defaults = rule(fields);
    let mut changed = fields.len() != before;
    for (name, value) in defaults {
        if fields.get(name).is_none_or(|value| *value == "") {
            fields.insert(name.to_owned(), value);
            changed = true;
        }
    }
    changed
}

fn text<'a>(fields: &'a Map<String, Value>, name: &str) -> &'a str {
    fields.get(name).and_then(Value::as_str).unwrap_or_default()
}

fn pull_policy(container: &mut Map<String, Value>) -> Defaults {
    vec![("imagePullPolicy", default_pull_policy(text(container, "image")).into())]
}

fn volume_pull_policy(source: &mut Map<String, Value>) -> Defaults {
    vec![("pullPolicy", default_pull_policy(text(source, "reference")).into())]
}

/// Returns the pull policy of a container that sets none: `Always` for the tag `latest`, and for a name with neither tag nor
/// digest, else `IfNotPresent`.
pub fn default_pull_policy(image: &str) -> &'static str {
    let (name, digest) = image
        .split_once('@')
        .map_or((image, ""), |(name, digest)| (name, digest));
    // The host before the first slash may have a port.
    let tag = name
        .rsplit('/')
        .next()
        .and_then(|last| last.split_once(':'))
        .map(|(_, tag)| tag);
    let is_latest = tag == Some("latest") || (tag.is_none() && digest.is_empty());
    if is_latest { "Always" } else { "IfNotPresent" }
}

fn rolling_update(strategy: &mut Map<String, Value>) -> Defaults {
    match text(strategy, "type") {
        "" | "RollingUpdate" => vec![("rollingUpdate", json!({}))],
        // The object may still have the defaulted `rollingUpdate` of its former strategy.
        "Recreate" | "OnDelete" => {
            strategy.remove("rollingUpdate");
            Vec::new()
        }
        _ => Vec::new(),
    }
}

fn device_count(request: &mut Map<String, Value>) -> Defaults {
    if request.get("count").is_some_and(|count| *count == 0) {
        request.remove("count");
    }
    match text(request, "allocationMode") {
        "" | "ExactCount" => vec![("count", 1.into())],
        _ => Vec::new(),
    }
}

fn subject_group(subject: &mut Map<String, Value>) -> Defaults {
    match text(subject, "kind") {
        "User" | "Group" => vec![("apiGroup", crate::rbac::GROUP.into())],
        _ => Vec::new(),
    }
}

fn job(spec: &mut Map<String, Value>) -> Defaults {
    let has = |name: &str| spec.contains_key(name);
    let backoff_limit = if has("backoffLimitPerIndex") {
        NO_BACKOFF_LIMIT
    } else {
        6
    };
    let replacement = if has("podFailurePolicy") {
        "Failed"
    } else {
        "TerminatingOrFailed"
    };
    let mut defaults = vec![
        ("backoffLimit", backoff_limit.into()),
        ("podReplacementPolicy", replacement.into()),
    ];
    // With `parallelism` alone, the Job is a work queue.
    if !has("completions") && !has("parallelism") {
        defaults.push(("completions", 1.into()));
    }
    defaults.push(("parallelism", 1.into()));
    defaults
}

fn template_selector(spec: &mut Map<String, Value>) -> Defaults {
    let labels = spec
        .get("template")
        .and_then(|template| template.pointer("/metadata/labels"));
    labels.map(|labels| ("selector", labels.clone())).into_iter().collect()
}

/// The default limit of a container is the maximum, and its default request the default limit or else the minimum.
fn container_limits(item: &mut Map<String, Value>) -> Defaults {
    if text(item, "type") != "Container" {
        return Vec::new();
    }
    let mut defaults = Vec::new();
    for (name, sources) in [
        ("defaultRequest", &["min", "max", "default", "defaultRequest"][..]),
        ("default", &["max", "default"]),
    ] {
        let given = sources
            .iter()
            .filter_map(|source| item.get(*source)?.as_object().cloned());
        let amounts: Map<String, Value> = given.flatten().collect();
        if !amounts.is_empty() {
            item.remove(name);
            defaults.push((name, amounts.into()));
        }
    }
    defaults
}

/// Both directions have the same type, but different defaults.
fn scaling_rules(behavior: &mut Map<String, Value>) -> Defaults {
    let policy = |unit: &str, value: u32| json!({"type": unit, "value": value, "periodSeconds": 15});
    let up = json!({"stabilizationWindowSeconds": 0, "policies": [policy("Pods", 4), policy("Percent", 100)]});
    let down = json!({"policies": [policy("Percent", 100)]});
    let mut defaults = vec![("scaleUp", up), ("scaleDown", down)];
    for (direction, rules) in &mut defaults {
        let Some(given) = behavior.get(*direction).and_then(Value::as_object) else {
            continue;
        };
        for (name, value) in given
            .iter()
            .filter(|(_, value)| !value.is_null() && **value != json!([]))
        {
            rules[name] = value.clone();
        }
        if rules.as_object() != Some(given) {
            behavior.remove(*direction);
        }
    }
    defaults
}

fn policy_types(spec: &mut Map<String, Value>) -> Defaults {
    let types = if spec.contains_key("egress") {
        json!(["Ingress", "Egress"])
    } else {
        json!(["Ingress"])
    };
    vec![("policyTypes", types)]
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

fn target_port(port: &mut Map<String, Value>) -> Defaults {
    if port
        .get("targetPort")
        .is_some_and(|target| *target == 0 || *target == "")
    {
        port.remove("targetPort");
    }
    let number = port.get("port").cloned();
    number.map(|number| ("targetPort", number)).into_iter().collect()
}

fn service(spec: &mut Map<String, Value>) -> Defaults {
    let mut defaults = Vec::new();
    match text(spec, "sessionAffinity") {
        "ClientIP" => defaults.push(("sessionAffinityConfig", json!({}))),
        _ => drop(spec.remove("sessionAffinityConfig")),
    }
    let has_external_ips = spec.contains_key("externalIPs");
    let of_type = text(spec, "type");
    if matches!(of_type, "NodePort" | "LoadBalancer") || (matches!(of_type, "" | "ClusterIP") && has_external_ips) {
        defaults.push(("externalTrafficPolicy", "Cluster".into()));
    }
    if of_type != "ExternalName" {
        defaults.push(("internalTrafficPolicy", "Cluster".into()));
    }
    if of_type == "LoadBalancer" {
        defaults.push(("allocateLoadBalancerNodePorts", true.into()));
    }
    defaults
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
    let Some(spec) = spec.as_object_mut() else { return false };
    let mut changed = !spec.contains_key("enableServiceLinks");
    spec.entry("enableServiceLinks").or_insert(true.into());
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
