//! The columns of HorizontalPodAutoscalers.
use super::validation::{metric_source, target_of};
use sampan_api::views::{
    ContainerResourceMetricSource, CrossVersionObjectReference, HorizontalPodAutoscaler, HorizontalPodAutoscalerSpec,
    MetricTarget, ObjectMetricSource, ResourceMetricSource, ResourceMetricStatus,
};
use sampan_printers::{
    columns::{AGE, Column, NAME, or_none, standard},
    json::plain,
};
use serde_json::Value;

/// Number of metrics in a row.
const MAX_SHOWN: usize = 2;

/// The fields of a source of any type that say what it measures.
const MEASURED: [&str; 3] = [
    ContainerResourceMetricSource::NAME.name,
    ContainerResourceMetricSource::CONTAINER.name,
    ObjectMetricSource::METRIC.name,
];

pub(crate) const COLUMNS: &[Column] = &[
    NAME,
    standard("REFERENCE", |o, _| reference(spec(o).scale_target_ref().json())),
    standard("TARGETS", |o, _| targets(o)),
    standard("MINPODS", |o, _| spec(o).min_replicas().to_string()),
    standard("MAXPODS", |o, _| spec(o).max_replicas().to_string()),
    standard("REPLICAS", |o, _| {
        HorizontalPodAutoscaler::new(o).status().current_replicas().to_string()
    }),
    AGE,
];

fn spec(autoscaler: &Value) -> HorizontalPodAutoscalerSpec<'_> {
    HorizontalPodAutoscaler::new(autoscaler).spec()
}

/// A metric of an autoscaler with its latest value.
pub struct Metric<'a> {
    pub kind: &'a str,
    pub source: &'a Value,
    pub current: &'a Value,
}

impl Metric<'_> {
    /// Formats the current value and the target.
    pub fn amounts(&self) -> [String; 2] {
        let target = target_of(self.source);
        let (field, unit) = match target.type_() {
            "Utilization" => (MetricTarget::AVERAGE_UTILIZATION.name, "%"),
            "Value" => (MetricTarget::VALUE.name, ""),
            _ => (MetricTarget::AVERAGE_VALUE.name, ""),
        };

        [self.current, target.json()].map(|of| match &of[field] {
            Value::Null => "<unknown>".to_owned(),
            amount => plain(amount) + unit,
        })
    }
}

pub fn metrics(autoscaler: &Value) -> impl Iterator<Item = Metric<'_>> {
    let sampled = HorizontalPodAutoscaler::new(autoscaler).status().current_metrics();
    spec(autoscaler)
        .metrics()
        .iter()
        .enumerate()
        .map(move |(index, metric)| {
            let source = metric_source(metric.json());
            let status = metric_source(&sampled.json()[index]);

            // After a change of the spec, the status has the former metrics until the next sample.
            let is_same = MEASURED.iter().all(|field| source[field] == status[field]);
            let current = ResourceMetricStatus::new(status).current().json();
            Metric {
                kind: metric.type_(),
                source,
                current: if is_same { current } else { &Value::Null },
            }
        })
}

/// `Deployment/web`
pub fn reference(reference: &Value) -> String {
    let reference = CrossVersionObjectReference::new(reference);
    format!("{}/{}", reference.kind(), reference.name())
}

fn targets(autoscaler: &Value) -> String {
    let cell = |metric: Metric<'_>| {
        let amounts = metric.amounts().join("/");
        match (metric.kind, target_of(metric.source).type_()) {
            ("Resource" | "ContainerResource", _) => {
                format!("{}: {amounts}", ResourceMetricSource::new(metric.source).name())
            }
            ("Object" | "External", "AverageValue") => format!("{amounts} (avg)"),
            _ => amounts,
        }
    };

    let shown = metrics(autoscaler)
        .take(MAX_SHOWN)
        .map(cell)
        .collect::<Vec<_>>()
        .join(", ");
    match metrics(autoscaler).skip(MAX_SHOWN).count() {
        0 => or_none(&shown),
        more => format!("{shown} + {more} more..."),
    }
}
