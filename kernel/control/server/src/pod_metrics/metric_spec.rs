//! Reads an entry of an autoscaler's `spec.metrics`, whose type says which of its fields counts.
use sampan_api::{
    ApiError, LabelSelector,
    views::{MetricIdentifier, MetricSpec},
};
use serde_json::Value;

/// Returns the name and the selector of a metric that pods or an adapter report. Those of a resource are not set.
pub fn identifier(metric: MetricSpec<'_>) -> MetricIdentifier<'_> {
    match metric.type_() {
        "Pods" => metric.pods().metric(),
        "Object" => metric.object().metric(),
        "External" => metric.external().metric(),
        _ => MetricIdentifier::new(&Value::Null),
    }
}

/// Returns the selector of a metric's series.
pub fn series_selector(metric: MetricSpec<'_>) -> Result<LabelSelector, ApiError> {
    let selector = identifier(metric).selector().json();
    LabelSelector::from_json(&serde_json::from_value(selector.clone()).unwrap_or_default())
}

/// Returns the resource that a metric measures, and the container if it is only one.
pub fn resource(metric: MetricSpec<'_>) -> Option<(&str, Option<&str>)> {
    let of_container = metric.container_resource();
    match metric.type_() {
        "Resource" => Some((metric.resource().name(), None)),
        "ContainerResource" => Some((of_container.name(), Some(of_container.container()))),
        _ => None,
    }
}
