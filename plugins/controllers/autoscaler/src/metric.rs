//! The number of replicas that one metric proposes: the pods, times the ratio of the metric to its target.
use crate::{
    formats::{Measured, Sample, millis},
    pods, quantity,
    target::Target,
};
use sampan_sdk::{
    Value,
    controller::Object,
    serde_json::json,
    views::{
        ContainerResourceMetricSource, MetricSpec, MetricStatus, MetricTarget, MetricValueStatus,
        MetricValueStatusBuilder, ObjectMetricSource, ResourceMetricSource, ResourceMetricStatus,
    },
};
use std::{fmt, ops::RangeInclusive};

/// The share of its target by which a metric must move for the status to show it at once.
const NOTABLE_CHANGE: f64 = 0.1;

/// An entry of `spec.metrics` with its values.
pub struct Metric<'a> {
    /// `ContainerResource`
    kind: &'a str,
    /// `containerResource`
    field: &'static str,
    /// The value of that field. The types of sources have different fields, and one that a type lacks reads as absent.
    source: &'a Value,
    target: MetricTarget<'a>,
    measured: Measured<'a>,
    /// The start of the time that the values cover.
    since_ms: u64,
    /// The ratios to the target that change nothing.
    tolerance: RangeInclusive<f64>,
}

pub struct Proposal {
    pub replicas: i64,
    /// The metric's value, as the status shows it.
    pub current: MetricValueStatusBuilder,
}

/// Sums over some pods, in thousandths.
#[derive(Clone, Copy, Default)]
struct Load {
    pods: f64,
    used: f64,
    requested: f64,
}

impl Load {
    fn add(&mut self, other: Load) {
        self.pods += other.pods;
        self.used += other.used;
        self.requested += other.requested;
    }
}

impl<'a> Metric<'a> {
    /// `at` is the position of `spec` in `spec.metrics`.
    pub fn new(spec: MetricSpec<'a>, sample: Sample<'a>, at: usize, tolerance: RangeInclusive<f64>) -> Self {
        let kind = spec.type_();
        let (field, target) = match kind {
            "Resource" => (MetricSpec::RESOURCE.name, spec.resource().target()),
            "ContainerResource" => (MetricSpec::CONTAINER_RESOURCE.name, spec.container_resource().target()),
            "Pods" => (MetricSpec::PODS.name, spec.pods().target()),
            "Object" => (MetricSpec::OBJECT.name, spec.object().target()),
            _ => (MetricSpec::EXTERNAL.name, spec.external().target()),
        };
        Metric {
            kind,
            field,
            source: &spec.json()[field],
            target,
            measured: sample.metrics().get(at).unwrap_or(Measured::new(&Value::Null)),
            since_ms: millis(sample.since_ms()),
            tolerance,
        }
    }

    /// Returns the proposal for a target with these pods, or why the metric is unknown.
    pub fn propose(&self, target: &Target<'_>, pods: &[Object]) -> Result<Proposal, String> {
        let has_source = !self.measured.pods().is_empty() || self.problem().is_some();
        match self.kind {
            "Object" | "External" if has_source || target.replicas > 0 => self.propose_by_sum(target, pods),
            // The target is scaled to zero, so no pod can report the metric.
            _ if target.replicas == 0 => Ok(self.propose_none()),
            _ => self.propose_by_average(target.replicas, pods),
        }
    }

    fn propose_none(&self) -> Proposal {
        let current = MetricValueStatus::builder();
        let current = match self.target.type_() {
            "Utilization" => current.average_value("0").average_utilization(0),
            "Value" => current.value("0"),
            _ => current.average_value("0"),
        };
        Proposal { replicas: 0, current }
    }

    fn propose_by_average(&self, replicas: i64, pods: &[Object]) -> Result<Proposal, String> {
        let [ready, starting, missing] = self.group(pods)?;
        if ready.pods == 0.0 {
            return Err(self
                .problem()
                .unwrap_or("no ready pod has been measured yet")
                .to_owned());
        }

        let format = if self.resource() == "memory" {
            quantity::format_bytes
        } else {
            quantity::format
        };
        let mut current = MetricValueStatus::builder().average_value(format(ready.used / ready.pods));
        if self.is_utilization() {
            if ready.requested == 0.0 {
                return Err("the pods request 0: set a request, or use a target of type AverageValue".to_owned());
            }
            current = current.average_utilization(self.level(ready) as i32);
        }

        // Pods without a value count with the value that dampens the change.
        let goal = self.goal();
        let mut all = ready;
        let is_above = self.level(ready) > goal;
        if is_above {
            all.add(starting);
            all.add(missing);
        } else {
            let used = if self.is_utilization() {
                missing.requested * goal.max(100.0) / 100.0
            } else {
                missing.pods * goal
            };
            all.add(Load { used, ..missing });
        }

        let level = self.level(all);
        let needed = (level * all.pods / goal).ceil() as i64;
        let replicas = if self.tolerance.contains(&(level / goal)) || (level > goal) != is_above {
            replicas
        } else if is_above {
            needed.max(replicas)
        } else {
            // During a rollout there are more pods than replicas.
            needed.min(replicas)
        };
        Ok(Proposal { replicas, current })
    }

    /// Returns the load of the pods that count, of those that are starting, and of those without a value.
    fn group(&self, pods: &[Object]) -> Result<[Load; 3], String> {
        let container = self.source[ContainerResourceMetricSource::CONTAINER].as_str();
        let [mut ready, mut starting, mut missing] = [Load::default(); 3];
        for pod in pods {
            let mut load = Load {
                pods: 1.0,
                ..Load::default()
            };
            if self.is_utilization() {
                load.requested = pods::request(pod, self.resource(), container)?;
            }
            match self.measured.pods().get(pod.uid()).and_then(Value::as_f64) {
                _ if pod.phase() == "Pending" => starting.add(load),
                None => missing.add(load),
                Some(_) if self.resource() == "cpu" && pods::is_starting(pod, self.since_ms) => starting.add(load),
                Some(used) => ready.add(Load { used, ..load }),
            }
        }
        Ok([ready, starting, missing])
    }

    fn propose_by_sum(&self, target: &Target<'_>, pods: &[Object]) -> Result<Proposal, String> {
        let values = self.measured.pods();
        if values.is_empty() {
            return Err(self.problem().unwrap_or("no pod reports it").to_owned());
        }
        let sum: f64 = values.values().filter_map(Value::as_f64).sum();
        let goal = self.goal();

        let current = MetricValueStatus::builder();
        let (current, level, needed) = if self.target.type_() == "Value" {
            let ready = pods.iter().filter(|pod| pod.has_condition("Ready", "True"));
            let ready = ready.count().max((target.replicas <= 1).into());
            (current.value(quantity::format(sum)), sum, sum * ready as f64 / goal)
        } else {
            let average = (sum / target.replicas.max(1) as f64).ceil();
            (current.average_value(quantity::format(average)), average, sum / goal)
        };
        let replicas = match needed.ceil() as i64 {
            needed if target.replicas == 0 => needed,
            _ if self.tolerance.contains(&(level / goal)) => target.replicas,
            needed if level > goal => needed.max(target.replicas),
            needed => needed.min(target.replicas),
        };

        match self.problem() {
            // The sum lacks a pod and is too low, so it cannot justify scaling down.
            Some(problem) if replicas < target.replicas => Err(problem.to_owned()),
            _ => Ok(Proposal { replicas, current }),
        }
    }

    /// Returns the entry of `status.currentMetrics`.
    pub fn status(&self, current: Value) -> Value {
        let mut source = self.source.as_object().cloned().unwrap_or_default();
        source.remove(ResourceMetricSource::TARGET.name);
        source.insert(ResourceMetricStatus::CURRENT.into(), current);
        json!({"type": self.kind, self.field: source})
    }

    /// Returns whether a value differs notably from an entry of `status.currentMetrics`.
    pub fn has_moved(&self, shown: MetricStatus<'_>, current: MetricValueStatus<'_>) -> bool {
        let shown = ResourceMetricStatus::new(&shown.json()[self.field]).current();
        let both = self.amount(shown).zip(self.amount(current));
        both.is_none_or(|(shown, current)| (shown - current).abs() >= NOTABLE_CHANGE * self.goal())
    }

    pub fn failure_reason(&self) -> String {
        format!("FailedGet{}Metric", self.kind)
    }

    /// Returns a load in the unit of the target, rounded down as in Kubernetes.
    fn level(&self, load: Load) -> f64 {
        let level = if self.is_utilization() {
            load.used * 100.0 / load.requested
        } else {
            load.used / load.pods
        };
        level.floor()
    }

    /// Reads the field that the target's type names, from a target or a current value.
    fn amount(&self, of: MetricValueStatus<'_>) -> Option<f64> {
        match self.target.type_() {
            "Utilization" => of.average_utilization().map(|percent| percent as f64),
            "Value" => quantity::parse(of.value()),
            _ => quantity::parse(of.average_value()),
        }
    }

    /// Returns the target's amount. The servers have checked that there is a positive one.
    fn goal(&self) -> f64 {
        self.amount(MetricValueStatus::new(self.target.json())).unwrap_or(1.0)
    }

    fn is_utilization(&self) -> bool {
        self.target.type_() == "Utilization"
    }

    /// Returns `cpu` or `memory`; an empty text for metrics that pods report.
    fn resource(&self) -> &str {
        ResourceMetricSource::new(self.source).name()
    }

    fn problem(&self) -> Option<&str> {
        self.measured.problem()
    }
}

/// The name in events and conditions.
impl fmt::Display for Metric<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let resource = self.resource();
        let source = ObjectMetricSource::new(self.source);
        let name = source.metric().name();
        let unit = if self.is_utilization() {
            " utilization (percentage of request)"
        } else {
            ""
        };

        match self.kind {
            "Resource" => write!(f, "{resource} resource{unit}"),
            "ContainerResource" => write!(f, "{resource} container resource{unit}"),
            "Object" => write!(f, "{} metric {name}", source.described_object().kind()),
            _ => write!(f, "{} metric {name}", self.field),
        }
    }
}
