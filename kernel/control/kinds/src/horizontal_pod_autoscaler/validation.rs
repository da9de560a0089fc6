//! Rules of HorizontalPodAutoscalers.
use crate::{Causes, Document};
use sampan_api::{
    Meta, definition, kinds,
    pod_model::well_known::SAMPLE_SECONDS,
    quantity,
    views::{
        ContainerResourceMetricSource, CrossVersionObjectReference, HPAScalingPolicy, HPAScalingRules,
        HorizontalPodAutoscaler, HorizontalPodAutoscalerBehavior, HorizontalPodAutoscalerSpec, MetricIdentifier,
        MetricSpec, MetricTarget, ObjectMetricSource,
    },
};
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
    ("Resource", MetricSpec::RESOURCE.name, &["Utilization", "AverageValue"]),
    (
        "ContainerResource",
        MetricSpec::CONTAINER_RESOURCE.name,
        &["Utilization", "AverageValue"],
    ),
    ("Pods", MetricSpec::PODS.name, &["AverageValue"]),
    ("Object", MetricSpec::OBJECT.name, &["Value", "AverageValue"]),
    ("External", MetricSpec::EXTERNAL.name, &["Value", "AverageValue"]),
];

/// The types of targets, with the fields of their amounts.
pub(super) const TARGETS: [(&str, &str); 3] = [
    ("Utilization", MetricTarget::AVERAGE_UTILIZATION.name),
    ("AverageValue", MetricTarget::AVERAGE_VALUE.name),
    ("Value", MetricTarget::VALUE.name),
];

/// The fields that each reference to an object needs.
const KIND_AND_NAME: &[&str] = &[
    CrossVersionObjectReference::KIND.name,
    CrossVersionObjectReference::NAME.name,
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
pub(super) fn metric_source(metric: &Value) -> &Value {
    type_of(MetricSpec::new(metric)).map_or(&Value::Null, |(_, field, _)| &metric[field])
}

/// Returns the entry of a metric in [`METRICS`].
fn type_of(metric: MetricSpec<'_>) -> Option<(&'static str, &'static str, &'static [&'static str])> {
    METRICS.into_iter().find(|(kind, ..)| metric.type_() == *kind)
}

/// Returns the target of a source of any type.
pub(super) fn target_of(source: &Value) -> MetricTarget<'_> {
    ObjectMetricSource::new(source).target()
}

/// Returns the rules of both directions, each with the name of its field.
fn directions(behavior: HorizontalPodAutoscalerBehavior<'_>) -> [(&'static str, HPAScalingRules<'_>); 2] {
    [
        (HorizontalPodAutoscalerBehavior::SCALE_UP.name, behavior.scale_up()),
        (HorizontalPodAutoscalerBehavior::SCALE_DOWN.name, behavior.scale_down()),
    ]
}

/// Returns true if a reference names an object of a custom kind.
pub fn is_custom(reference: &Value) -> bool {
    let reference = CrossVersionObjectReference::new(reference);
    definition::is_custom_kind(reference.api_version(), reference.kind())
}

/// Returns true if a reference names a pod, or a built-in object that selects pods.
pub fn has_pods(reference: &Value) -> bool {
    let kind = CrossVersionObjectReference::new(reference).kind();
    !is_custom(reference) && (matches!(kind, "Pod" | "Service") || SCALABLE.contains(&kind))
}

pub fn validate(object: &Document, causes: &mut Causes) {
    if sample_seconds(&object.metadata).is_none() {
        let message = format!("{SAMPLE_SECONDS} must be a whole number from 1 to {MAX_SAMPLE_SECONDS}");
        causes.add("metadata.annotations", message);
    }

    let spec = object.get(HorizontalPodAutoscaler::SPEC);
    scaled_object(spec, causes);
    replicas(spec, causes);

    if spec.metrics().len() > MAX_METRICS {
        causes.add("spec.metrics", format!("has more than {MAX_METRICS} metrics"));
    }
    for (at, one) in spec.metrics().iter().enumerate().take(MAX_METRICS) {
        metric(&format!("spec.metrics[{at}]"), one, causes);
    }

    for (direction, given) in directions(spec.behavior()) {
        rules(&format!("spec.behavior.{direction}"), given, causes);
    }
}

fn scaled_object(spec: HorizontalPodAutoscalerSpec<'_>, causes: &mut Causes) {
    let scaled = spec.scale_target_ref();
    causes.required("spec.scaleTargetRef", scaled.json(), KIND_AND_NAME);

    if is_custom(scaled.json()) {
        let message =
            "0 is not supported for a custom kind, whose Services are unknown while it has no pods: set 1 or more";
        return causes.add_if(spec.min_replicas() == 0, "spec.minReplicas", message);
    }

    let given_kind = &scaled.json()[CrossVersionObjectReference::KIND];
    causes.one_of("spec.scaleTargetRef.kind", given_kind, &SCALABLE);
    if SCALABLE.contains(&scaled.kind())
        && !scaled.api_version().is_empty()
        && let Err(error) = kinds::of_manifest(scaled.api_version(), scaled.kind())
    {
        causes.add("spec.scaleTargetRef.apiVersion", error.message);
    }
}

fn replicas(spec: HorizontalPodAutoscalerSpec<'_>, causes: &mut Causes) {
    let min = spec.min_replicas();
    let max = spec.max_replicas();
    if !spec.has(HorizontalPodAutoscalerSpec::MAX_REPLICAS) {
        causes.add("spec.maxReplicas", "required");
    } else if max < min {
        let message = format!("{max} is less than minReplicas, which is {min}");
        causes.add("spec.maxReplicas", message);
    }
}

fn metric(path: &str, metric: MetricSpec<'_>, causes: &mut Causes) {
    let given_type = &metric.json()[MetricSpec::TYPE];
    causes.required(path, metric.json(), &[MetricSpec::TYPE.name]);
    causes.one_of(format_args!("{path}.type"), given_type, &METRICS.map(|known| known.0));
    causes.at_most_one(path, metric.json(), &METRICS.map(|known| known.1));

    let Some((kind, field, targets)) = type_of(metric) else {
        return;
    };
    let path = format!("{path}.{field}");
    let source = &metric.json()[field];
    if source.is_null() {
        return causes.add(path, format!("required for type {kind}"));
    }

    target(&format!("{path}.target"), target_of(source), targets, causes);
    measured(&path, kind, source, causes);
}

/// Checks the fields that say what a source of this type measures.
fn measured(path: &str, kind: &str, source: &Value, causes: &mut Causes) {
    if matches!(kind, "Resource" | "ContainerResource") {
        causes.required(path, source, &[ContainerResourceMetricSource::NAME.name]);
    } else {
        let metric = ObjectMetricSource::new(source).metric();
        causes.required(
            format_args!("{path}.metric"),
            metric.json(),
            &[MetricIdentifier::NAME.name],
        );
        causes.selector(format_args!("{path}.metric.selector"), metric.selector().json());
    }

    match kind {
        "ContainerResource" => causes.required(path, source, &[ContainerResourceMetricSource::CONTAINER.name]),
        "Object" => {
            let described = ObjectMetricSource::new(source).described_object();
            causes.required(format_args!("{path}.describedObject"), described.json(), KIND_AND_NAME);
        }
        _ => {}
    }
}

fn target(path: &str, target: MetricTarget<'_>, known: &[&str], causes: &mut Causes) {
    let given = target.json();
    let meant = meant_type(target, known);
    let fitting = if meant.is_some() {
        &TARGETS.map(|(kind, _)| kind)[..]
    } else {
        known
    };
    causes.required(path, given, &[MetricTarget::TYPE.name]);
    causes.one_of(format_args!("{path}.type"), &given[MetricTarget::TYPE], fitting);

    let used = TARGETS.into_iter().filter(|(kind, _)| known.contains(kind));
    causes.at_most_one(path, given, &Vec::from_iter(used.map(|(_, field)| field)));

    let meant = meant.unwrap_or(target.type_());
    let Some((_, field)) = TARGETS.into_iter().find(|(kind, _)| *kind == meant) else {
        return;
    };
    causes.required(path, given, &[field]);

    for (_, field) in TARGETS {
        if thousandths(path, given, field, causes).is_some_and(|amount| amount <= 0) {
            causes.add(format!("{path}.{field}"), "must be more than 0");
        }
    }
}

fn rules(path: &str, rules: HPAScalingRules<'_>, causes: &mut Causes) {
    if thousandths(path, rules.json(), HPAScalingRules::TOLERANCE.name, causes).is_some_and(|amount| amount < 0) {
        causes.add(format!("{path}.tolerance"), "is negative: expected 0 or more");
    }

    let required = [
        HPAScalingPolicy::TYPE.name,
        HPAScalingPolicy::VALUE.name,
        HPAScalingPolicy::PERIOD_SECONDS.name,
    ];
    for (at, policy) in rules.policies().iter().enumerate() {
        causes.required(format_args!("{path}.policies[{at}]"), policy.json(), &required);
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

/// Returns the type among `known` whose amount a target has, if it names another. Kubernetes goes by the amount.
fn meant_type(target: MetricTarget<'_>, known: &[&str]) -> Option<&'static str> {
    let is_given = |(kind, field): &(&str, &str)| known.contains(kind) && !target.json()[field].is_null();
    let (kind, _) = TARGETS.into_iter().find(is_given)?;
    let names_another = |(other, _): &(&str, &str)| *other != kind && target.type_() == *other;
    TARGETS.iter().any(names_another).then_some(kind)
}

/// Returns the number and field of each metric whose target has the amount of another type, and that type.
fn mixed_targets(spec: HorizontalPodAutoscalerSpec<'_>) -> impl Iterator<Item = (usize, &'static str, &'static str)> {
    spec.metrics().iter().enumerate().filter_map(|(at, metric)| {
        let (_, field, known) = type_of(metric)?;
        Some((at, field, meant_type(target_of(&metric.json()[field]), known)?))
    })
}

pub fn warn(object: &Document, warnings: &mut Vec<String>) {
    let spec = object.get(HorizontalPodAutoscaler::SPEC);
    warnings.extend(mixed_targets(spec).map(|(at, field, kind)| {
        format!("spec.metrics[{at}].{field}.target.type: becomes {kind}, which is the type of its amount")
    }));

    for (at, metric) in spec.metrics().iter().enumerate() {
        for (kind, source, known) in METRICS {
            let target = target_of(&metric.json()[source]);
            let unused = TARGETS.into_iter().filter(|(kind, _)| !known.contains(kind));
            for (_, field) in unused.filter(|(_, field)| !target.json()[field].is_null()) {
                let place = format!("spec.metrics[{at}].{source}.target.{field}");
                warnings.push(format!("{place}: has no effect in a metric of the type {kind}"));
            }
        }
    }
}

pub fn normalize(object: &mut Document) {
    object.update(HorizontalPodAutoscaler::SPEC.name, |spec| {
        let mixed = Vec::from_iter(mixed_targets(HorizontalPodAutoscalerSpec::new(spec)));
        for (at, field, kind) in &mixed {
            let source = &mut spec[HorizontalPodAutoscalerSpec::METRICS][at][field];
            source[ObjectMetricSource::TARGET][MetricTarget::TYPE] = (*kind).into();
        }
        !mixed.is_empty()
    });
}

pub fn validate_client(_: Option<&Document>, object: &Document, causes: &mut Causes) {
    let spec = object.get(HorizontalPodAutoscaler::SPEC);
    let scaled = spec.scale_target_ref();
    if !scaled.api_version().contains('/') && scaled.kind() != "ReplicationController" {
        let message = "required, with its group, as in apps/v1";
        causes.add("spec.scaleTargetRef.apiVersion", message);
    }

    for (direction, rules) in directions(spec.behavior()) {
        if rules.policies().json().as_array().is_some_and(Vec::is_empty) {
            let field = format_args!("spec.behavior.{direction}.policies");
            causes.add(field, "is empty: leave it out");
        }
    }
}
