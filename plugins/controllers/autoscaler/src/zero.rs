//! The status of targets that may have no replicas.
use crate::{
    status::{ACTIVE, Status},
    target::Target,
};
use sampan_sdk::{
    controller::Object,
    time,
    views::{HorizontalPodAutoscalerCondition, HorizontalPodAutoscalerSpec, HorizontalPodAutoscalerStatus, MetricSpec},
};

const SCALED_TO_ZERO: &str = "ScaledToZero";

/// Time after a change of the replicas in which the last one stays although it is not ready.
const WAKING_MS: u64 = 60_000;

pub fn allows_zero(autoscaler: &Object) -> bool {
    HorizontalPodAutoscalerSpec::new(autoscaler.spec()).min_replicas() == 0
}

pub fn is_scaled_to_zero(autoscaler: &Object) -> bool {
    autoscaler.has_condition(SCALED_TO_ZERO, "True")
}

/// Returns whether no sample can change anything: the status shows a sample without replicas, and all metrics are those
/// of the target's own pods.
pub fn is_idle(autoscaler: &Object, target: &Target<'_>) -> bool {
    let metrics = HorizontalPodAutoscalerSpec::new(autoscaler.spec()).metrics();
    let is_of_other_pods = |metric: MetricSpec<'_>| matches!(metric.type_(), "Object" | "External");
    let active = autoscaler.condition(ACTIVE).map(HorizontalPodAutoscalerCondition::new);
    // An absent count is that of no sample.
    let status = autoscaler.status();

    target.replicas == 0
        && is_scaled_to_zero(autoscaler)
        && status[HorizontalPodAutoscalerStatus::CURRENT_REPLICAS] == 0
        && status[HorizontalPodAutoscalerStatus::DESIRED_REPLICAS] == 0
        && active.is_some_and(|active| {
            active.status() == "True" && active.observed_generation() == Some(autoscaler.generation())
        })
        && !metrics.iter().any(is_of_other_pods)
}

/// Returns whether a connection may still wait for the target's first pod.
pub fn is_waking(autoscaler: &Object, target: &Target<'_>, at_ms: u64) -> bool {
    let scaled = HorizontalPodAutoscalerStatus::new(autoscaler.status()).last_scale_time();
    let scaled_ms = scaled.and_then(time::parse);
    allows_zero(autoscaler)
        && target.replicas > 0
        && scaled_ms.is_some_and(|scaled_ms| at_ms.abs_diff(scaled_ms) < WAKING_MS)
        && !target.pods().iter().any(|pod| pod.has_condition("Ready", "True"))
}

/// Records whether the target is scaled to zero.
pub fn record(autoscaler: &Object, replicas: i64, status: &mut Status<'_>) {
    if !allows_zero(autoscaler) {
        status.remove(SCALED_TO_ZERO);
    } else if replicas == 0 {
        let message = "a connection to a Service of the pods starts the first one";
        status.set(SCALED_TO_ZERO, true, "ScaledToZero", message);
        // This keeps the first replica after a scale-up from zero for a whole stabilization window.
        status.history.forget_recommendation();
    } else {
        status.set(SCALED_TO_ZERO, false, "NotScaledToZero", "the target has replicas");
    }
}
