//! Converts metrics between `autoscaling/v2` and the form that the annotations of `autoscaling/v1` have.
//!
//! Source: the types `MetricSpec` and `MetricStatus` of `k8s.io/api/autoscaling/v1`.
use super::put;
use serde_json::{Value, json};

/// The part that has a metric: the spec has targets, and the status current values.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Target,
    Current,
}

/// The fields of a metric, one for each of its types.
const SOURCES: [&str; 5] = ["containerResource", "external", "object", "pods", "resource"];

/// The types of a target. The first that has its field is the type of an older metric.
const TARGETS: [(&str, &str); 3] = [
    ("Utilization", "averageUtilization"),
    ("AverageValue", "averageValue"),
    ("Value", "value"),
];

impl Side {
    /// Returns the field with the values in version 2, which is also the prefix of their names in version 1.
    fn name(self) -> &'static str {
        match self {
            Side::Target => "target",
            Side::Current => "current",
        }
    }

    /// Returns the names of a source's fields in version 1, each with its path in version 2.
    fn fields(self, source: &str) -> [(String, Vec<&'static str>); 8] {
        let side = self.name();
        let selector = if source == "external" {
            "metricSelector"
        } else {
            "selector"
        };
        let average = match source {
            "object" => "averageValue".to_owned(),
            _ => format!("{side}AverageValue"),
        };
        [
            ("name".to_owned(), vec!["name"]),
            ("container".to_owned(), vec!["container"]),
            ("target".to_owned(), vec!["describedObject"]),
            ("metricName".to_owned(), vec!["metric", "name"]),
            (selector.to_owned(), vec!["metric", "selector"]),
            (format!("{side}AverageUtilization"), vec![side, "averageUtilization"]),
            (average, vec![side, "averageValue"]),
            (format!("{side}Value"), vec![side, "value"]),
        ]
    }

    /// Returns the percentage, if a metric of version 2 is the utilization of the processor.
    pub fn cpu_of(self, metric: &Value) -> Option<i64> {
        let source = &metric["resource"];
        source[self.name()]["averageUtilization"]
            .as_i64()
            .filter(|_| source["name"] == "cpu")
    }

    /// Returns the metric of version 2 for a utilization of the processor.
    pub fn cpu(self, percent: Value) -> Value {
        let mut older = json!({"type": "Resource", "resource": {"name": "cpu"}});
        older["resource"][format!("{}AverageUtilization", self.name())] = percent;
        self.newer(&older)
    }

    pub fn older(self, metric: &Value) -> Value {
        let mut older = json!({"type": metric["type"]});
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
        let mut newer = json!({"type": metric["type"]});
        for source in SOURCES.into_iter().filter(|source| metric[*source].is_object()) {
            let mut fields = json!({});
            for (name, path) in self.fields(source) {
                if let Some(value) = metric[source].get(&name).filter(|value| !value.is_null()) {
                    put(&mut fields, &path, value.clone());
                }
            }
            if let Some((kind, field)) = TARGETS.iter().find(|(_, field)| !fields["target"][*field].is_null()) {
                // Go's clients send a zero for the fields that they do not set, so only the target's own field is kept.
                let value = fields["target"][*field].take();
                fields["target"] = json!({"type": kind});
                fields["target"][*field] = value;
            }
            newer[source] = fields;
        }
        newer
    }
}
