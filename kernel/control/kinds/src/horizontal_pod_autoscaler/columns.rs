//! The columns of HorizontalPodAutoscalers.
use super::validation::metric_source;
use crate::FieldValue;
use sampan_printers::{
    columns::{AGE, Column, NAME, or_none, standard},
    json::plain,
};
use serde_json::Value;

/// Number of metrics in a row.
const MAX_SHOWN: usize = 2;

pub(crate) const COLUMNS: &[Column] = &[
    NAME,
    standard("REFERENCE", |o, _| reference(&o["spec"]["scaleTargetRef"])),
    standard("TARGETS", |o, _| targets(o)),
    standard("MINPODS", |o, _| o["spec"]["minReplicas"].number().to_string()),
    standard("MAXPODS", |o, _| o["spec"]["maxReplicas"].number().to_string()),
    standard("REPLICAS", |o, _| o["status"]["currentReplicas"].number().to_string()),
    AGE,
];

/// A metric of an autoscaler with its latest value.
pub struct Metric<'a> {
    pub kind: &'a str,
    pub source: &'a Value,
    pub current: &'a Value,
}

impl Metric<'_> {
    /// Formats the current value and the target.
    pub fn amounts(&self) -> [String; 2] {
        let (field, unit) = match self.source["target"]["type"].text() {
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
    autoscaler["spec"]["metrics"].indexed().map(|(index, spec)| {
        let (source, status) = (
            metric_source(spec),
            metric_source(&autoscaler["status"]["currentMetrics"][index]),
        );
        // After a change of the spec, the status has the former metrics until the next sample.
        let is_same = ["name", "container", "metric"]
            .iter()
            .all(|field| source[field] == status[field]);
        Metric {
            kind: spec["type"].text(),
            source,
            current: if is_same { &status["current"] } else { &Value::Null },
        }
    })
}

/// `Deployment/web`
pub fn reference(reference: &Value) -> String {
    format!("{}/{}", reference["kind"].text(), reference["name"].text())
}

fn targets(autoscaler: &Value) -> String {
    let cell = |metric: Metric<'_>| {
        let amounts = metric.amounts().join("/");
        match (metric.kind, metric.source["target"]["type"].text()) {
            ("Resource" | "ContainerResource", _) => format!("{}: {amounts}", metric.source["name"].text()),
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
