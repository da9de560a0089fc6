//! Shortages of memory, disk and process ids: their thresholds, and the node's conditions that report them.
mod conditions;
mod thresholds;

pub use conditions::{Conditions, UnderPressure};
pub use thresholds::{PressureConfig, Shortage, Signal, Supply, ThresholdError, Thresholds};

use k8s_openapi::api::core::v1::Pod;

/// Priority of `system-cluster-critical`.
pub const CRITICAL_PRIORITY: i32 = 2_000_000_000;

pub fn priority(pod: &Pod) -> i32 {
    pod.spec.as_ref().and_then(|spec| spec.priority).unwrap_or(0)
}

/// Returns whether a pod is exempt from pressure.
pub fn is_critical(pod: &Pod) -> bool {
    priority(pod) >= CRITICAL_PRIORITY
}
