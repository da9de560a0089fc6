//! The quality-of-service class of a pod.
//!
//! Source: `ComputePodQOS` in <https://github.com/kubernetes/kubernetes/blob/master/pkg/apis/core/v1/helper/qos/qos.go>
use crate::{containers, pod_level, quantity};
use serde_json::Value;

/// The class of a pod, by its own CPU and memory, or else by those of all its containers. An amount of zero counts as none.
///
/// ```
/// use pod_model::qos::QosClass;
/// use serde_json::json;
///
/// let class = |resources| QosClass::of_json(&json!({"containers": [{"resources": resources}]}));
/// let limits = json!({"cpu": "1", "memory": "1Gi"});
/// assert_eq!(class(json!({"limits": limits})), QosClass::Guaranteed);
/// assert_eq!(class(json!({"limits": limits, "requests": {"cpu": "0"}})), QosClass::Burstable);
/// assert_eq!(class(json!({"limits": {"example.com/gpu": "1"}})).as_str(), "BestEffort");
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QosClass {
    /// No container has a request or a limit.
    BestEffort,
    Burstable,
    /// Each container has both limits, and requests as much.
    Guaranteed,
}

impl QosClass {
    /// Returns the class of a pod with these containers, init containers included. `amount` reads a resource of a container's
    /// `requests` or `limits`, as in `amount(container, "limits", "cpu")`. An absent request equals the limit.
    pub fn of<C: Copy>(
        containers: impl IntoIterator<Item = C>,
        amount: impl Fn(C, &str, &str) -> Option<i128>,
    ) -> Self {
        let mut has_any = false;
        let mut is_guaranteed = true;
        for container in containers {
            for name in ["cpu", "memory"] {
                let limit = amount(container, "limits", name).unwrap_or(0);
                let request = amount(container, "requests", name).unwrap_or(limit);
                has_any |= limit > 0 || request > 0;
                is_guaranteed &= limit > 0 && request == limit;
            }
        }

        match (has_any, is_guaranteed) {
            (false, _) => QosClass::BestEffort,
            (true, false) => QosClass::Burstable,
            (true, true) => QosClass::Guaranteed,
        }
    }

    /// Returns the class of a pod's spec. An invalid quantity counts as absent.
    pub fn of_json(spec: &Value) -> Self {
        let amount = |of: &Value, list: &str, name: &str| match &pod_level::amounts(of, list)[name] {
            Value::String(text) => quantity::wide_millis(text).ok(),
            Value::Number(number) => quantity::wide_millis(&number.to_string()).ok(),
            _ => None,
        };
        if pod_level::is_set(spec) {
            return QosClass::of([spec], amount);
        }
        QosClass::of(containers::of_json(spec).map(|(_, container)| container), amount)
    }

    /// Returns the value of `status.qosClass`.
    pub fn as_str(self) -> &'static str {
        match self {
            QosClass::BestEffort => "BestEffort",
            QosClass::Burstable => "Burstable",
            QosClass::Guaranteed => "Guaranteed",
        }
    }
}
