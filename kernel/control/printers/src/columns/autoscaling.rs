//! Columns of HorizontalPodAutoscalers, and of the metrics of pods and nodes.
use super::{AGE, Column, NAME, or_none, standard};
use crate::json::{at, list, number, plain, text};
use sampan_api::{quantity, validate::autoscaling::metric_source};
use serde_json::Value;

/// Number of metrics in a row.
const MAX_SHOWN: usize = 2;

pub static AUTOSCALERS: &[Column] = &[
    NAME,
    standard("REFERENCE", |o, _| reference(at(o, "/spec/scaleTargetRef"))),
    standard("TARGETS", |o, _| targets(o)),
    standard("MINPODS", |o, _| number(o, "/spec/minReplicas").to_string()),
    standard("MAXPODS", |o, _| number(o, "/spec/maxReplicas").to_string()),
    standard("REPLICAS", |o, _| number(o, "/status/currentReplicas").to_string()),
    AGE,
];

pub static METRICS: &[Column] = &[
    NAME,
    standard("CPU", |o, _| format!("{}m", usage(o, "/usage/cpu"))),
    standard("MEMORY", |o, _| {
        format!("{}Mi", (usage(o, "/usage/memory") / 1000) >> 20)
    }),
    standard("WINDOW", |o, _| text(o, "/window").to_owned()),
];

/// Returns the amount of a node, or the sum over a pod's containers, in thousandths.
fn usage(metrics: &Value, pointer: &str) -> i64 {
    let parts = list(metrics, "/containers").iter().chain([metrics]);
    let amounts = parts.filter_map(|part| quantity::millis(text(part, pointer)).ok());
    amounts.fold(0, i64::saturating_add)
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
        let (field, unit) = match text(self.source, "/target/type") {
            "Utilization" => ("averageUtilization", "%"),
            "Value" => ("value", ""),
            _ => ("averageValue", ""),
        };
        [self.current, &self.source["target"]].map(|of| match &of[field] {
            Value::Null => "<unknown>".to_owned(),
            amount => plain(amount) + unit,
        })
    }
}

pub fn metrics(autoscaler: &Value) -> impl Iterator<Item = Metric<'_>> {
    list(autoscaler, "/spec/metrics")
        .iter()
        .enumerate()
        .map(|(index, spec)| {
            let (source, status) = (
                metric_source(spec),
                metric_source(&autoscaler["status"]["currentMetrics"][index]),
            );
            // After a change of the spec, the status has the former metrics until the next sample.
            let is_same = ["name", "container", "metric"]
                .iter()
                .all(|field| source[field] == status[field]);
            Metric {
                kind: text(spec, "/type"),
                source,
                current: if is_same { &status["current"] } else { &Value::Null },
            }
        })
}

/// `Deployment/web`
pub fn reference(reference: &Value) -> String {
    format!("{}/{}", text(reference, "/kind"), text(reference, "/name"))
}

fn targets(autoscaler: &Value) -> String {
    let cell = |metric: Metric<'_>| {
        let amounts = metric.amounts().join("/");
        match (metric.kind, text(metric.source, "/target/type")) {
            ("Resource" | "ContainerResource", _) => format!("{}: {amounts}", text(metric.source, "/name")),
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
