//! Resource limits and requests of a container.
use super::ConfigError;
use crate::reconcile::qos_class;
use k8s_openapi::api::core::v1::{self as core, Pod};
use sampan_api::{pod_model::qos::QosClass, quantity};

/// Resources of a container. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// CPU limit in milli-CPUs.
    pub milli_cpu: Option<u64>,
    /// CPU request in milli-CPUs, which determines its weight under contention.
    pub requested_milli_cpu: u64,
    /// Memory limit in bytes.
    pub memory: Option<u64>,
    /// Order in which processes are killed when the node is out of memory: -1000 (last) to 1000 (first).
    pub oom_score_adj: i32,
}

/// Reads a container's resources.
///
/// # Errors
/// If a quantity is invalid.
pub fn limits(pod: &Pod, container: &core::Container, node_memory: u64) -> Result<Limits, ConfigError> {
    let resources = container.resources.clone().unwrap_or_default();
    let (limits, requests) = (
        resources.limits.unwrap_or_default(),
        resources.requests.unwrap_or_default(),
    );
    let read = |name: &str, own: &std::collections::BTreeMap<_, _>| -> Result<Option<u64>, ConfigError> {
        let Some(quantity) = own.get(name) else { return Ok(None) };
        let quantity: &k8s_openapi::apimachinery::pkg::api::resource::Quantity = quantity;
        let value = if name == "cpu" {
            quantity::millis(&quantity.0)
        } else {
            quantity::units(&quantity.0)
        };
        let value = value.map_err(|e| ConfigError::config(format!("container {}: {name}: {e}", container.name)))?;
        Ok(u64::try_from(value).ok().filter(|value| *value > 0))
    };
    let milli_cpu = read("cpu", &limits)?;
    let memory = read("memory", &limits)?;
    let requested_milli_cpu = read("cpu", &requests)?.or(milli_cpu).unwrap_or(0);
    let requested_memory = read("memory", &requests)?.or(memory).unwrap_or(0);
    let oom_score_adj = match qos_class(pod) {
        QosClass::Guaranteed => -997,
        QosClass::BestEffort => 1000,
        // Containers with larger requests are killed later.
        QosClass::Burstable => {
            let share = (1000 * u128::from(requested_memory) / u128::from(node_memory.max(1))).min(1000);
            (1000 - i32::try_from(share).unwrap_or(1000)).clamp(3, 999)
        }
    };
    Ok(Limits {
        milli_cpu,
        requested_milli_cpu,
        memory,
        oom_score_adj,
    })
}

/// Converts a CPU request to the weight of a cgroup, in which 1024 stands for one core.
pub fn cpu_shares(milli_cpu: u64) -> u64 {
    (milli_cpu.saturating_mul(1024) / 1000).clamp(2, 262_144)
}

/// Returns the weight of a pod among the others: that of the request by which it was scheduled.
pub fn pod_cpu_shares(pod: &Pod) -> u64 {
    let requests = pod.spec.as_ref().and_then(|spec| quantity::pod_requests(spec).ok());
    cpu_shares(requests.map_or(0, |requests| requests.milli_cpu))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn of(resources: serde_json::Value) -> Result<Limits, ConfigError> {
        let spec = json!({"containers": [{"name": "c", "resources": resources}]});
        let pod: Pod = serde_json::from_value(json!({"spec": spec})).unwrap();
        let container = pod.spec.as_ref().unwrap().containers[0].clone();
        limits(&pod, &container, 1 << 30)
    }

    #[test]
    fn limits_and_requests() {
        let limits = of(json!({"limits": {"cpu": "500m", "memory": "64Mi"}})).unwrap();
        let all = Limits {
            milli_cpu: Some(500),
            requested_milli_cpu: 500,
            memory: Some(64 << 20),
            oom_score_adj: -997,
        };
        assert_eq!(limits, all);
        let burstable = of(json!({"requests": {"memory": "512Mi", "cpu": "100m"}})).unwrap();
        assert_eq!(
            (burstable.memory, burstable.requested_milli_cpu, burstable.oom_score_adj),
            (None, 100, 500)
        );
        assert_eq!(
            of(json!({})).unwrap(),
            Limits {
                oom_score_adj: 1000,
                ..Limits::default()
            }
        );
        assert!(
            of(json!({"limits": {"memory": "lots"}}))
                .unwrap_err()
                .message
                .contains("\"lots\" is not a quantity")
        );
    }
}
