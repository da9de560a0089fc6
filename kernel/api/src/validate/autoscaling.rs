//! Rules of HorizontalPodAutoscalers.
use super::{add, at_most_one, list, network, one_of};
use crate::{Cause, Object, definition, kinds, quantity};
use serde_json::Value;
use std::ops::RangeInclusive;

/// The built-in kinds that an autoscaler can scale.
pub const SCALABLE: [&str; 4] = ["Deployment", "ReplicaSet", "StatefulSet", "ReplicationController"];

/// Annotation with the seconds between two samples of an autoscaler's metrics.
const SAMPLE_SECONDS: &str = "sampan.dev/sample-seconds";

/// The default is the period of Kubernetes' autoscaler.
const DEFAULT_SAMPLE_SECONDS: u64 = 15;
const MAX_SAMPLE_SECONDS: u64 = 300;

/// Each metric may cost a request to each pod.
const MAX_METRICS: usize = 20;

const POSITIVE: RangeInclusive<i64> = 1..=i32::MAX as i64;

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
pub fn sample_seconds(autoscaler: &Object) -> Option<u64> {
    match autoscaler.metadata.annotations.get(SAMPLE_SECONDS) {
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
    let text = |field: &str| reference[field].as_str().unwrap_or_default();
    definition::is_custom_kind(text("apiVersion"), text("kind"))
}

pub(super) fn autoscaler(object: &Object, spec: &Value, causes: &mut Vec<Cause>) {
    if sample_seconds(object).is_none() {
        let message = format!("{SAMPLE_SECONDS} must be a whole number from 1 to {MAX_SAMPLE_SECONDS}");
        add("metadata.annotations".to_owned(), message, causes);
    }
    let scaled = &spec["scaleTargetRef"];
    if is_custom(scaled) {
        required("spec.scaleTargetRef", scaled, &["kind", "name"], causes);
        if spec["minReplicas"] == 0 {
            let message =
                "0 is not supported for a custom kind, whose Services are unknown while it has no pods: set 1 or more";
            add("spec.minReplicas".to_owned(), message, causes);
        }
    } else {
        reference("spec.scaleTargetRef", scaled, &SCALABLE, causes);
    }
    required("spec", spec, &["maxReplicas"], causes);
    let min = spec["minReplicas"].as_i64().unwrap_or(1);
    within("spec", spec, "minReplicas", 0..=*POSITIVE.end(), causes);
    if min == 0 {
        within("spec", spec, "maxReplicas", POSITIVE, causes);
    }
    if let Some(max) = spec["maxReplicas"].as_i64().filter(|max| *max < min) {
        add(
            "spec.maxReplicas".to_owned(),
            format!("{max} is less than minReplicas, which is {min}"),
            causes,
        );
    }
    if list(&spec["metrics"]).count() > MAX_METRICS {
        add(
            "spec.metrics".to_owned(),
            format!("has more than {MAX_METRICS} metrics"),
            causes,
        );
    }
    for (at, one) in list(&spec["metrics"]).take(MAX_METRICS) {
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

fn reference(path: &str, reference: &Value, known: &[&str], causes: &mut Vec<Cause>) {
    required(path, reference, &["kind", "name"], causes);
    one_of(&format!("{path}.kind"), &reference["kind"], known, causes);
    let kind = reference["kind"].as_str().filter(|kind| known.contains(kind));
    let version = reference["apiVersion"].as_str().filter(|version| !version.is_empty());
    if let Some(Err(error)) = version
        .zip(kind)
        .map(|(version, kind)| kinds::of_manifest(version, kind))
    {
        add(format!("{path}.apiVersion"), error.message, causes);
    }
}

fn metric(path: &str, metric: &Value, causes: &mut Vec<Cause>) {
    required(path, metric, &["type"], causes);
    one_of(
        &format!("{path}.type"),
        &metric["type"],
        &METRICS.map(|known| known.0),
        causes,
    );
    at_most_one(path.to_owned(), metric, &METRICS.map(|known| known.1), causes);
    let Some((kind, field, targets)) = METRICS.into_iter().find(|(kind, ..)| metric["type"] == *kind) else {
        return;
    };
    let (path, source) = (format!("{path}.{field}"), &metric[field]);
    if source.is_null() {
        return add(path, format!("required for type {kind}"), causes);
    }
    target(&format!("{path}.target"), &source["target"], targets, causes);
    if matches!(kind, "Resource" | "ContainerResource") {
        required(&path, source, &["name"], causes);
        one_of(&format!("{path}.name"), &source["name"], &["cpu", "memory"], causes);
    } else {
        required(&format!("{path}.metric"), &source["metric"], &["name"], causes);
        network::selector(format!("{path}.metric.selector"), &source["metric"]["selector"], causes);
    }
    match kind {
        "ContainerResource" => required(&path, source, &["container"], causes),
        "Object" => {
            let with_pods = [&["Pod", "Service"][..], &SCALABLE].concat();
            reference(
                &format!("{path}.describedObject"),
                &source["describedObject"],
                &with_pods,
                causes,
            );
        }
        _ => {}
    }
}

fn target(path: &str, target: &Value, known: &[&str], causes: &mut Vec<Cause>) {
    required(path, target, &["type"], causes);
    one_of(&format!("{path}.type"), &target["type"], known, causes);
    at_most_one(
        path.to_owned(),
        target,
        &["averageUtilization", "averageValue", "value"],
        causes,
    );
    let field = match target["type"].as_str() {
        Some("Utilization") => "averageUtilization",
        Some("AverageValue") => "averageValue",
        Some("Value") => "value",
        _ => return,
    };
    required(path, target, &[field], causes);
    if thousandths(path, target, field, causes).is_some_and(|amount| amount <= 0) {
        add(format!("{path}.{field}"), "must be more than 0", causes);
    }
}

fn rules(path: &str, rules: &Value, causes: &mut Vec<Cause>) {
    within(path, rules, "stabilizationWindowSeconds", 0..=3600, causes);
    one_of(
        &format!("{path}.selectPolicy"),
        &rules["selectPolicy"],
        &["Max", "Min", "Disabled"],
        causes,
    );
    if thousandths(path, rules, "tolerance", causes).is_some_and(|amount| amount < 0) {
        add(format!("{path}.tolerance"), "is negative: expected 0 or more", causes);
    }
    for (at, policy) in list(&rules["policies"]) {
        let path = format!("{path}.policies[{at}]");
        required(&path, policy, &["type", "value", "periodSeconds"], causes);
        one_of(&format!("{path}.type"), &policy["type"], &["Pods", "Percent"], causes);
        within(&path, policy, "value", POSITIVE, causes);
        within(&path, policy, "periodSeconds", 1..=1800, causes);
    }
}

fn required(path: &str, parent: &Value, fields: &[&str], causes: &mut Vec<Cause>) {
    for field in fields
        .iter()
        .filter(|field| parent[**field].is_null() || parent[**field] == "")
    {
        add(format!("{path}.{field}"), "required", causes);
    }
}

fn within(path: &str, parent: &Value, field: &str, range: RangeInclusive<i64>, causes: &mut Vec<Cause>) {
    let message = match parent[field].as_i64() {
        Some(number) if number < *range.start() => format!("{number} is less than {}", range.start()),
        Some(number) if number > *range.end() => format!("{number} is more than {}", range.end()),
        _ => return,
    };
    add(format!("{path}.{field}"), message, causes);
}

/// Reads a quantity, and reports it if it is invalid.
fn thousandths(path: &str, parent: &Value, field: &str, causes: &mut Vec<Cause>) -> Option<i64> {
    let parsed = match &parent[field] {
        Value::Null => return None,
        Value::String(text) => quantity::millis(text),
        number => quantity::millis(&number.to_string()),
    };
    parsed
        .map_err(|error| add(format!("{path}.{field}"), error.to_string(), causes))
        .ok()
}
