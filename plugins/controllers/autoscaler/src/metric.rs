//! The number of replicas that one metric proposes: the pods, times the ratio of the metric to its target.
use crate::{millis, pods, quantity, target::Target, text};
use sampan_sdk::{Value, controller::Object, serde_json::json};
use std::{fmt, ops::RangeInclusive};

/// The share of its target by which a metric must move for the status to show it at once.
const NOTABLE_CHANGE: f64 = 0.1;

/// An entry of `spec.metrics` with its values.
pub struct Metric<'a> {
    /// `ContainerResource`
    kind: &'a str,
    /// `containerResource`
    field: &'static str,
    /// The value of that field.
    source: &'a Value,
    measured: &'a Value,
    /// The start of the time that the values cover.
    since_ms: u64,
    /// The ratios to the target that change nothing.
    tolerance: RangeInclusive<f64>,
}

pub struct Proposal {
    pub replicas: i64,
    /// The metric's value, as the status shows it.
    pub current: Value,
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
    pub fn new(spec: &'a Value, sample: &'a Value, at: usize, tolerance: RangeInclusive<f64>) -> Self {
        let kind = text(&spec["type"]);
        let field = match kind {
            "Resource" => "resource",
            "ContainerResource" => "containerResource",
            "Pods" => "pods",
            "Object" => "object",
            _ => "external",
        };
        Metric {
            kind,
            field,
            source: &spec[field],
            measured: &sample["metrics"][at],
            since_ms: millis(&sample["sinceMs"]),
            tolerance,
        }
    }

    /// Returns the proposal for a target with these pods, or why the metric is unknown.
    pub fn propose(&self, target: &Target<'_>, pods: &[Object]) -> Result<Proposal, String> {
        let has_source = self.measured["pods"]
            .as_object()
            .is_some_and(|values| !values.is_empty())
            || self.problem().is_some();
        match self.kind {
            "Object" | "External" if has_source || target.replicas > 0 => self.propose_by_sum(target, pods),
            // The target is scaled to zero, so no pod can report the metric.
            _ if target.replicas == 0 => Ok(self.propose_none()),
            _ => self.propose_by_average(target.replicas, pods),
        }
    }

    fn propose_none(&self) -> Proposal {
        let current = match text(&self.source["target"]["type"]) {
            "Utilization" => json!({"averageValue": "0", "averageUtilization": 0}),
            "Value" => json!({"value": "0"}),
            _ => json!({"averageValue": "0"}),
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
        let mut current = json!({"averageValue": format(ready.used / ready.pods)});
        if self.is_utilization() {
            if ready.requested == 0.0 {
                return Err("the pods request 0: set a request, or use a target of type AverageValue".to_owned());
            }
            current["averageUtilization"] = json!(self.level(ready) as i32);
        }
        // Pods without a value count with the value that dampens the change.
        let (goal, mut all) = (self.goal(), ready);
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
        let [mut ready, mut starting, mut missing] = [Load::default(); 3];
        for pod in pods {
            let mut load = Load {
                pods: 1.0,
                ..Load::default()
            };
            if self.is_utilization() {
                load.requested = pods::request(pod, self.resource(), self.source["container"].as_str())?;
            }
            match self.measured["pods"][pod.uid()].as_f64() {
                _ if pod.phase() == "Pending" => starting.add(load),
                None => missing.add(load),
                Some(_) if self.resource() == "cpu" && pods::is_starting(pod, self.since_ms) => starting.add(load),
                Some(used) => ready.add(Load { used, ..load }),
            }
        }
        Ok([ready, starting, missing])
    }

    fn propose_by_sum(&self, target: &Target<'_>, pods: &[Object]) -> Result<Proposal, String> {
        let Some(values) = self.measured["pods"].as_object().filter(|values| !values.is_empty()) else {
            return Err(self.problem().unwrap_or("no pod reports it").to_owned());
        };
        let (sum, goal) = (values.values().filter_map(Value::as_f64).sum::<f64>(), self.goal());
        let (field, level, needed) = if self.source["target"]["type"] == "Value" {
            let ready = pods.iter().filter(|pod| pod.has_condition("Ready", "True"));
            (
                "value",
                sum,
                sum * ready.count().max((target.replicas <= 1).into()) as f64 / goal,
            )
        } else {
            ("averageValue", (sum / target.replicas.max(1) as f64).ceil(), sum / goal)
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
            _ => Ok(Proposal {
                replicas,
                current: json!({field: quantity::format(level)}),
            }),
        }
    }

    /// Returns the entry of `status.currentMetrics`.
    pub fn status(&self, current: Value) -> Value {
        let mut source = self.source.as_object().cloned().unwrap_or_default();
        source.remove("target");
        source.insert("current".to_owned(), current);
        json!({"type": self.kind, self.field: source})
    }

    /// Returns whether a value differs notably from an entry of `status.currentMetrics`.
    pub fn has_moved(&self, shown: &Value, current: &Value) -> bool {
        let both = self.amount(&shown[self.field]["current"]).zip(self.amount(current));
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
    fn amount(&self, of: &Value) -> Option<f64> {
        match text(&self.source["target"]["type"]) {
            "Utilization" => of["averageUtilization"].as_f64(),
            "Value" => quantity::parse(&of["value"]),
            _ => quantity::parse(&of["averageValue"]),
        }
    }

    /// Returns the target's amount. The servers have checked that there is a positive one.
    fn goal(&self) -> f64 {
        self.amount(&self.source["target"]).unwrap_or(1.0)
    }

    fn is_utilization(&self) -> bool {
        self.source["target"]["type"] == "Utilization"
    }

    /// Returns `cpu` or `memory`; an empty text for metrics that pods report.
    fn resource(&self) -> &str {
        text(&self.source["name"])
    }

    fn problem(&self) -> Option<&str> {
        self.measured["problem"].as_str()
    }
}

/// The name in events and conditions.
impl fmt::Display for Metric<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (resource, name) = (self.resource(), text(&self.source["metric"]["name"]));
        let unit = if self.is_utilization() {
            " utilization (percentage of request)"
        } else {
            ""
        };
        match self.kind {
            "Resource" => write!(f, "{resource} resource{unit}"),
            "ContainerResource" => write!(f, "{resource} container resource{unit}"),
            "Object" => write!(f, "{} metric {name}", text(&self.source["describedObject"]["kind"])),
            _ => write!(f, "{} metric {name}", self.field),
        }
    }
}
