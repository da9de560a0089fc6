//! The rules by which a PodDisruptionBudget permits an eviction, for the Eviction API and for controllers that evict.
//!
//! ```
//! use pod_model::eviction::Budget;
//! use serde_json::json;
//!
//! let (spec, status) = (json!({}), json!({"observedGeneration": 1, "disruptionsAllowed": 1}));
//! let budget = Budget::new(1, &spec, &status);
//! assert!(budget.allows(1) && !budget.allows(2));
//! assert_eq!(budget.charged(), json!({"disruptionsAllowed": 0}));
//! assert!(!Budget::new(2, &spec, &status).allows(1));
//! ```
use crate::{conditions, is_finished};
use object_views::{PodCondition, PodDisruptionBudgetSpec, PodDisruptionBudgetStatus};
use serde_json::{Value, json};

/// The resource of PodDisruptionBudgets.
pub const BUDGETS: &str = "poddisruptionbudgets.policy";

/// Returns whether budgets protect a pod in this phase: it has started, and has not ended.
pub fn is_protected(phase: &str) -> bool {
    phase != "Pending" && !is_finished(phase)
}

/// Returns the patch of a pod's status that announces its eviction. It replaces the whole list of conditions.
pub fn disrupted(pod_status: &Value, message: &str, now: &str) -> Value {
    let target = PodCondition::builder()
        .type_("DisruptionTarget")
        .status("True")
        .reason("EvictionByEvictionAPI")
        .message(message)
        .last_transition_time(now);
    json!({"conditions": conditions::with_last(pod_status, target.build())})
}

/// A PodDisruptionBudget.
#[derive(Clone, Copy)]
pub struct Budget<'a> {
    generation: i64,
    spec: PodDisruptionBudgetSpec<'a>,
    pub status: PodDisruptionBudgetStatus<'a>,
}

impl<'a> Budget<'a> {
    pub fn new(generation: i64, spec: &'a Value, status: &'a Value) -> Self {
        Budget {
            generation,
            spec: PodDisruptionBudgetSpec::new(spec),
            status: PodDisruptionBudgetStatus::new(status),
        }
    }

    /// Returns whether a pod that is not ready may go without using the budget up.
    pub fn exempts_unready(self) -> bool {
        let desired = self.status.desired_healthy();
        let has_enough = desired > 0 && self.status.current_healthy() >= desired;
        let always = PodDisruptionBudgetSpec::UNHEALTHY_POD_EVICTION_POLICY_ALWAYS_ALLOW;
        has_enough || self.spec.unhealthy_pod_eviction_policy() == Some(always)
    }

    /// Returns whether the status is that of the present spec.
    pub fn is_current(self) -> bool {
        self.status.observed_generation() >= self.generation
    }

    /// Returns whether this many pods may be disrupted now.
    pub fn allows(self, pods: usize) -> bool {
        self.is_current() && usize::try_from(self.status.disruptions_allowed()).is_ok_and(|allowed| allowed >= pods)
    }

    /// Returns the patch of the status that uses up one disruption. It holds only for the revision that was read.
    pub fn charged(self) -> Value {
        let less = self.status.disruptions_allowed() - 1;
        PodDisruptionBudgetStatus::builder().disruptions_allowed(less).build()
    }
}
