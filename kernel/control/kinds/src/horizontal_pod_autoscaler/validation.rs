//! Rules of HorizontalPodAutoscalers.
use crate::{Causes, Document, FieldValue};
use sampan_api::{Meta, definition, kinds, pod_model::well_known::SAMPLE_SECONDS, quantity};
use serde_json::Value;

/// The built-in kinds that an autoscaler can scale.
pub const SCALABLE: [&str; 4] = ["Deployment", "ReplicaSet", "StatefulSet", "ReplicationController"];

/// The default is the period of Kubernetes' autoscaler.
const DEFAULT_SAMPLE_SECONDS: u64 = 15;
const MAX_SAMPLE_SECONDS: u64 = 300;

/// Each metric may cost a request to each pod.
const MAX_METRICS: usize = 20;

/// The types of metrics, each with its field and the types of its targets.
const METRICS: [(&str, &str, &[&str]); 5] = [
    ("Resource", "resource", &["Utilization", "AverageValue"]),
    (
        "ContainerResource",
        "containerResource",
        &["Utilization", "AverageValue"],
    ),
    ("Pods", "pods", &["AverageValue"]),
    ("Object", "object", &["Value", "AverageValue"]),
    ("External", "external", &["Value", "AverageValue"]),
];

/// Returns the seconds between two samples of an autoscaler; `None` if its annotation is invalid.
pub fn sample_seconds(autoscaler: &Meta) -> Option<u64> {
    match autoscaler.annotations.get(SAMPLE_SECONDS) {
        Some(text) => text
            .parse()
            .ok()
            .filter(|seconds| (1..=MAX_SAMPLE_SECONDS).contains(seconds)),
        None => Some(DEFAULT_SAMPLE_SECONDS),
    }
}

/// Returns the field that the type of a metric names, in `spec.metrics` or `status.currentMetrics`.
pub fn metric_source(metric: &Value) -> &Value {
    let known = METRICS.iter().find(|(kind, ..)| metric["type"] == *kind);
    known.map_or(&Value::Null, |(_, field, _)| &metric[*field])
}

/// Returns true if a reference names an object of a custom kind.
pub fn is_custom(reference: &Value) -> bool {
    let text = |field: &str| reference[field].text();
    definition::is_custom_kind(text("apiVersion"), text("kind"))
}

/// Returns true if a reference names a pod, or a built-in object that selects pods.
pub fn has_pods(reference: &Value) -> bool {
    let kind = reference["kind"].text();
    !is_custom(reference) && (matches!(kind, "Pod" | "Service") || SCALABLE.contains(&kind))
}

pub fn validate(object: &Document, causes: &mut Causes) {
    let spec = &object["spec"];
    if sample_seconds(&object.metadata).is_none() {
        let message = format!("{SAMPLE_SECONDS} must be a whole number from 1 to {MAX_SAMPLE_SECONDS}");
        causes.add("metadata.annotations", message);
    }
    let scaled = &spec["scaleTargetRef"];
    if is_custom(scaled) {
        causes.required("spec.scaleTargetRef", scaled, &["kind", "name"]);
        if spec["minReplicas"] == 0 {
            let message =
                "0 is not supported for a custom kind, whose Services are unknown while it has no pods: set 1 or more";
            causes.add("spec.minReplicas", message);
        }
    } else {
        reference("spec.scaleTargetRef", scaled, &SCALABLE, causes);
    }
    causes.required("spec", spec, &["maxReplicas"]);
    let min = spec["minReplicas"].as_i64().unwrap_or(1);
    if let Some(max) = spec["maxReplicas"].as_i64().filter(|max| *max < min) {
        causes.add(
            "spec.maxReplicas",
            format!("{max} is less than minReplicas, which is {min}"),
        );
    }
    if spec["metrics"].items().len() > MAX_METRICS {
        causes.add("spec.metrics", format!("has more than {MAX_METRICS} metrics"));
    }
    for (at, one) in spec["metrics"].indexed().take(MAX_METRICS) {
        metric(&format!("spec.metrics[{at}]"), one, causes);
    }
    for direction in ["scaleUp", "scaleDown"] {
        rules(
            &format!("spec.behavior.{direction}"),
            &spec["behavior"][direction],
            causes,
        );
    }
}

fn reference(path: &str, reference: &Value, known: &[&str], causes: &mut Causes) {
    causes.required(path, reference, &["kind", "name"]);
    causes.one_of(format_args!("{path}.kind"), &reference["kind"], known);
    let kind = reference["kind"].as_str().filter(|kind| known.contains(kind));
    let version = reference["apiVersion"].as_str().filter(|version| !version.is_empty());
    if let Some(Err(error)) = version
        .zip(kind)
        .map(|(version, kind)| kinds::of_manifest(version, kind))
    {
        causes.add(format!("{path}.apiVersion"), error.message);
    }
}

fn metric(path: &str, metric: &Value, causes: &mut Causes) {
    causes.required(path, metric, &["type"]);
    causes.one_of(
        format_args!("{path}.type"),
        &metric["type"],
        &METRICS.map(|known| known.0),
    );
    causes.at_most_one(path, metric, &METRICS.map(|known| known.1));
    let Some((kind, field, targets)) = METRICS.into_iter().find(|(kind, ..)| metric["type"] == *kind) else {
        return;
    };
    let (path, source) = (format!("{path}.{field}"), &metric[field]);
    if source.is_null() {
        return causes.add(path, format!("required for type {kind}"));
    }
    target(&format!("{path}.target"), &source["target"], targets, causes);
    if matches!(kind, "Resource" | "ContainerResource") {
        causes.required(&path, source, &["name"]);
    } else {
        causes.required(format_args!("{path}.metric"), &source["metric"], &["name"]);
        causes.selector(format_args!("{path}.metric.selector"), &source["metric"]["selector"]);
    }
    match kind {
        "ContainerResource" => causes.required(&path, source, &["container"]),
        "Object" => causes.required(
            format_args!("{path}.describedObject"),
            &source["describedObject"],
            &["kind", "name"],
        ),
        _ => {}
    }
}

fn target(path: &str, target: &Value, known: &[&str], causes: &mut Causes) {
    causes.required(path, target, &["type"]);
    let fitting = if meant_type(target, known).is_some() {
        &TARGETS.map(|(kind, _)| kind)[..]
    } else {
        known
    };
    causes.one_of(format_args!("{path}.type"), &target["type"], fitting);
    let used = TARGETS.into_iter().filter(|(kind, _)| known.contains(kind));
    causes.at_most_one(path, target, &Vec::from_iter(used.map(|(_, field)| field)));
    let meant = meant_type(target, known).unwrap_or(target["type"].text());
    let Some((_, field)) = TARGETS.into_iter().find(|(kind, _)| *kind == meant) else {
        return;
    };
    causes.required(path, target, &[field]);
    for (_, field) in TARGETS {
        if thousandths(path, target, field, causes).is_some_and(|amount| amount <= 0) {
            causes.add(format!("{path}.{field}"), "must be more than 0");
        }
    }
}

fn rules(path: &str, rules: &Value, causes: &mut Causes) {
    if thousandths(path, rules, "tolerance", causes).is_some_and(|amount| amount < 0) {
        causes.add(format!("{path}.tolerance"), "is negative: expected 0 or more");
    }
    for (at, policy) in rules["policies"].indexed() {
        let path = format!("{path}.policies[{at}]");
        causes.required(&path, policy, &["type", "value", "periodSeconds"]);
    }
}

/// Reads a quantity, and reports it if it is invalid.
fn thousandths(path: &str, parent: &Value, field: &str, causes: &mut Causes) -> Option<i64> {
    let parsed = match &parent[field] {
        Value::Null => return None,
        Value::String(text) => quantity::millis(text),
        number => quantity::millis(&number.to_string()),
    };
    parsed
        .map_err(|error| causes.add(format!("{path}.{field}"), error))
        .ok()
}

/// The types of targets, with the fields of their amounts.
const TARGETS: [(&str, &str); 3] = [
    ("Utilization", "averageUtilization"),
    ("AverageValue", "averageValue"),
    ("Value", "value"),
];

/// Returns the type among `known` whose amount a target has, if it names another. Kubernetes goes by the amount.
fn meant_type(target: &Value, known: &[&str]) -> Option<&'static str> {
    let is_given = |(kind, field): &(&str, &str)| known.contains(kind) && !target[field].is_null();
    let (kind, _) = TARGETS.into_iter().find(is_given)?;
    let names_another = |(other, _): &(&str, &str)| *other != kind && target["type"] == *other;
    TARGETS.iter().any(names_another).then_some(kind)
}

/// Returns the number and field of each metric whose target has the amount of another type, and that type.
fn mixed_targets(spec: &Value) -> impl Iterator<Item = (usize, &'static str, &'static str)> {
    spec["metrics"].indexed().filter_map(|(at, metric)| {
        let (_, field, known) = METRICS.into_iter().find(|(kind, ..)| metric["type"] == *kind)?;
        Some((at, field, meant_type(&metric[field]["target"], known)?))
    })
}

pub fn warn(object: &Document, warnings: &mut Vec<String>) {
    warnings.extend(mixed_targets(&object["spec"]).map(|(at, field, kind)| {
        format!("spec.metrics[{at}].{field}.target.type: becomes {kind}, which is the type of its amount")
    }));
    for (at, metric) in object["spec"]["metrics"].indexed() {
        for (kind, source, known) in METRICS {
            let unused = TARGETS.into_iter().filter(|(kind, _)| !known.contains(kind));
            for (_, field) in unused.filter(|(_, field)| !metric[source]["target"][field].is_null()) {
                let place = format!("spec.metrics[{at}].{source}.target.{field}");
                warnings.push(format!("{place}: has no effect in a metric of the type {kind}"));
            }
        }
    }
}

pub fn normalize(object: &mut Document) {
    object.update("spec", |spec| {
        let mixed = Vec::from_iter(mixed_targets(spec));
        for (at, field, kind) in &mixed {
            spec["metrics"][at][field]["target"]["type"] = (*kind).into();
        }
        !mixed.is_empty()
    });
}

pub fn validate_client(_: Option<&Document>, object: &Document, causes: &mut Causes) {
    let spec = &object["spec"];
    let scaled = &spec["scaleTargetRef"];
    let lacks_group = !scaled["apiVersion"].text().contains('/') && scaled["kind"] != "ReplicationController";
    causes.add_if(
        lacks_group,
        "spec.scaleTargetRef.apiVersion",
        "required, with its group, as in apps/v1",
    );
    for direction in ["scaleUp", "scaleDown"] {
        let is_empty = spec["behavior"][direction]["policies"]
            .as_array()
            .is_some_and(Vec::is_empty);
        causes.add_if(
            is_empty,
            format_args!("spec.behavior.{direction}.policies"),
            "is empty: leave it out",
        );
    }
}
