//! The states of pods: live, ready, available and ended.
use sampan_sdk::{
    controller::{Object, Plan},
    time,
    views::PodCondition,
};

/// The fields that the states are read from.
pub const POD: &[&str] = &["metadata", "spec.nodeName", "status.phase", "status.conditions"];

/// The minimum age at which an ended pod is replaced. A node that rejects a pod would otherwise get new ones without a pause.
const MIN_AGE_MS: u64 = 10_000;

/// Returns whether a pod has neither ended nor is being deleted.
pub fn is_live(pod: &Object) -> bool {
    !pod.is_deleting() && !pod.is_finished()
}

/// Returns since when a pod has been ready, in milliseconds of Unix time; `None` if it is not ready.
pub fn ready_since(pod: &Object) -> Option<u64> {
    let ready = pod.condition("Ready").map(PodCondition::new);
    time::parse(ready.filter(|ready| ready.status() == "True")?.last_transition_time()?)
}

pub fn is_ready(pod: &Object) -> bool {
    is_live(pod) && pod.has_condition("Ready", "True")
}

/// Returns whether an ended pod is due to be replaced. If it will be later, its owner is requeued for then.
pub fn is_due_for_replacement(pod: &Object, owner: &Object, now_ms: u64, plan: &mut Plan) -> bool {
    if pod.is_deleting() || !pod.is_finished() {
        return false;
    }
    let wait_ms = (pod.created_ms() + MIN_AGE_MS).saturating_sub(now_ms);
    // A pod from the future was created under a clock that was ahead.
    let waits = (1..=2 * MIN_AGE_MS).contains(&wait_ms);
    if waits {
        plan.requeue_after(&owner.key, wait_ms);
    }
    !waits
}

/// Decides which pods have been ready for the `minReadySeconds` of their owner.
#[derive(Clone, Copy)]
pub struct Availability<'a> {
    pub owner: &'a Object,
    pub now_ms: u64,
}

impl Availability<'_> {
    /// Returns the time until a pod is available; `None` if it is not ready.
    fn wait_ms(self, pod: &Object) -> Option<u64> {
        is_ready(pod).then(
            || match u64::try_from(crate::spec(self.owner).min_ready_seconds()).ok() {
                None | Some(0) => 0,
                Some(seconds) => (ready_since(pod).unwrap_or(0) + seconds * 1000).saturating_sub(self.now_ms),
            },
        )
    }

    pub fn is_available(self, pod: &Object) -> bool {
        self.wait_ms(pod) == Some(0)
    }

    /// Requeues the owner for the time at which the next of its pods becomes available.
    pub fn requeue<'a>(self, pods: impl IntoIterator<Item = &'a Object>, plan: &mut Plan) {
        let waits = pods.into_iter().filter_map(|pod| self.wait_ms(pod));
        if let Some(wait_ms) = waits.filter(|wait_ms| *wait_ms > 0).min() {
            plan.requeue_after(&self.owner.key, wait_ms);
        }
    }
}
