//! Converts metrics between `autoscaling/v2` and the form that the annotations of `autoscaling/v1` have.
//!
//! Source: the types `MetricSpec` and `MetricStatus` of `k8s.io/api/autoscaling/v1`.
use super::put;
use crate::horizontal_pod_autoscaler::validation::TARGETS;
use sampan_api::views::{
    ContainerResourceMetricSource, MetricIdentifier, MetricSpec, MetricStatus, MetricTarget, ObjectMetricSource,
    ResourceMetricStatus,
};
use serde_json::{Value, json};

/// The part that has a metric: the spec has targets, and the status current values.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Target,
    Current,
}

/// The fields of a metric, one for each of its types.
const SOURCES: [&str; 5] = [
    MetricSpec::CONTAINER_RESOURCE.name,
    MetricSpec::EXTERNAL.name,
    MetricSpec::OBJECT.name,
    MetricSpec::PODS.name,
    MetricSpec::RESOURCE.name,
];

impl Side {
    /// Returns the field with the values in version 2, which is also the prefix of their names in version 1.
    fn name(self) -> &'static str {
        match self {
            Side::Target => ObjectMetricSource::TARGET.name,
            Side::Current => ResourceMetricStatus::CURRENT.name,
        }
    }

    /// Returns the names of a source's fields in version 1, each with its path in version 2.
    fn fields(self, source: &str) -> [(String, Vec<&'static str>); 8] {
        let side = self.name();
        let selector = if source == MetricSpec::EXTERNAL.name {
            "metricSelector"
        } else {
            "selector"
        };
        let average = if source == MetricSpec::OBJECT.name {
            "averageValue".to_owned()
        } else {
            format!("{side}AverageValue")
        };

        let metric = ObjectMetricSource::METRIC.name;
        [
            ("name".to_owned(), vec![ContainerResourceMetricSource::NAME.name]),
            (
                "container".to_owned(),
                vec![ContainerResourceMetricSource::CONTAINER.name],
            ),
            ("target".to_owned(), vec![ObjectMetricSource::DESCRIBED_OBJECT.name]),
            ("metricName".to_owned(), vec![metric, MetricIdentifier::NAME.name]),
            (selector.to_owned(), vec![metric, MetricIdentifier::SELECTOR.name]),
            (
                format!("{side}AverageUtilization"),
                vec![side, MetricTarget::AVERAGE_UTILIZATION.name],
            ),
            (average, vec![side, MetricTarget::AVERAGE_VALUE.name]),
            (format!("{side}Value"), vec![side, MetricTarget::VALUE.name]),
        ]
    }

    /// Returns the percentage, if a metric of version 2 is the utilization of the processor.
    pub fn cpu_of(self, metric: &Value) -> Option<i64> {
        let percent = match self {
            Side::Target => MetricSpec::new(metric).resource().target().average_utilization(),
            Side::Current => MetricStatus::new(metric).resource().current().average_utilization(),
        };
        percent.filter(|_| MetricSpec::new(metric).resource().name() == "cpu")
    }

    /// Returns the metric of version 2 for a utilization of the processor.
    pub fn cpu(self, percent: Value) -> Value {
        let mut older = json!({"type": "Resource", "resource": {"name": "cpu"}});
        older[MetricSpec::RESOURCE][format!("{}AverageUtilization", self.name())] = percent;
        self.newer(&older)
    }

    pub fn older(self, metric: &Value) -> Value {
        let mut older = json!({"type": metric[MetricSpec::TYPE]});
        for source in SOURCES {
            for (name, path) in self.fields(source) {
                let value = path.iter().fold(&metric[source], |value, name| &value[*name]);
                if !value.is_null() {
                    put(&mut older, &[source, &name], value.clone());
                }
            }
        }
        older
    }

    pub fn newer(self, metric: &Value) -> Value {
        let mut newer = json!({"type": metric[MetricSpec::TYPE]});
        for source in SOURCES.into_iter().filter(|source| metric[*source].is_object()) {
            let mut fields = json!({});
            for (name, path) in self.fields(source) {
                if let Some(value) = metric[source].get(&name).filter(|value| !value.is_null()) {
                    put(&mut fields, &path, value.clone());
                }
            }

            if let Some(target) = fields.get_mut(Side::Target.name()) {
                set_type(target);
            }
            newer[source] = fields;
        }
        newer
    }
}

/// Gives the target of an older metric the first type whose amount it has. Go's clients send a zero for the fields that they do
/// not set, so only that amount is kept.
fn set_type(target: &mut Value) {
    if let Some((kind, field)) = TARGETS.into_iter().find(|(_, field)| !target[field].is_null()) {
        let amount = target[field].take();
        *target = json!({"type": kind, field: amount});
    }
}
