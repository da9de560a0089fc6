//! Reads and sets the conditions of a status.
//!
//! ```
//! use pod_model::conditions;
//! use serde_json::json;
//!
//! let status = json!({"conditions": [{"type": "Ready", "status": "True"}]});
//! assert!(conditions::is_true(&status, "Ready"));
//! assert_eq!(conditions::find(&status, "PodScheduled"), None);
//! ```
use object_views::{Condition, PodStatus};
use serde_json::Value;

/// The condition of a deleted pod that is still there after its grace period, and no longer counts towards quotas.
pub const OVERDUE: &str = "TerminationOverdue";

pub fn all(status: &Value) -> &[Value] {
    // The statuses of all kinds have their conditions in the same field.
    PodStatus::new(status).conditions().as_slice()
}

/// Returns the first condition of a type.
pub fn find<'a>(status: &'a Value, kind: &str) -> Option<&'a Value> {
    all(status).iter().find(|condition| condition[Condition::TYPE] == kind)
}

/// Returns whether any condition of a type is `True`.
pub fn is_true(status: &Value, kind: &str) -> bool {
    let mut conditions = all(status).iter();
    conditions.any(|condition| condition[Condition::TYPE] == kind && condition[Condition::STATUS] == "True")
}

/// Returns the conditions of other types, followed by `condition`.
///
/// ```
/// use serde_json::json;
///
/// let status = json!({"conditions": [{"type": "PodScheduled", "status": "False"}, {"type": "Ready"}]});
/// let scheduled = json!({"type": "PodScheduled", "status": "True"});
/// let all = pod_model::conditions::with_last(&status, scheduled.clone());
/// assert_eq!(all, [json!({"type": "Ready"}), scheduled]);
/// ```
pub fn with_last(status: &Value, condition: Value) -> Vec<Value> {
    let others = all(status)
        .iter()
        .filter(|other| other[Condition::TYPE] != condition[Condition::TYPE]);
    let mut conditions: Vec<Value> = others.cloned().collect();
    conditions.push(condition);
    conditions
}

/// Replaces the condition of the same type in its place, or appends one, and returns whether the list has changed. A
/// condition keeps its `lastTransitionTime` while it keeps its `status`.
///
/// ```
/// use pod_model::conditions::set;
/// use serde_json::json;
///
/// let ready = |status, time| json!({"type": "Ready", "status": status, "lastTransitionTime": time});
/// let mut all = vec![ready("True", "2026-03-01T12:00:00Z")];
/// assert!(!set(&mut all, ready("True", "2026-03-01T13:00:00Z")));
/// assert!(set(&mut all, ready("False", "2026-03-01T14:00:00Z")));
/// assert_eq!(all, [ready("False", "2026-03-01T14:00:00Z")]);
/// ```
pub fn set(conditions: &mut Vec<Value>, mut condition: Value) -> bool {
    let Some(known) = conditions
        .iter_mut()
        .find(|known| known[Condition::TYPE] == condition[Condition::TYPE])
    else {
        conditions.push(condition);
        return true;
    };

    let since = Condition::new(known).last_transition_time();
    if known[Condition::STATUS] == condition[Condition::STATUS]
        && let Some(since) = since
    {
        condition[Condition::LAST_TRANSITION_TIME] = since.into();
    }

    let has_changed = *known != condition;
    *known = condition;
    has_changed
}

/// What stands before the digest of the scheduler's plugin in the message of a bound pod's `PodScheduled`.
pub const SCHEDULED_BY: &str = "scheduled by ";

/// Returns the digest of the scheduler's plugin that a pod's status names.
pub fn scheduled_by(status: &Value) -> Option<&str> {
    let scheduled = Condition::new(find(status, "PodScheduled")?);
    scheduled.message().strip_prefix(SCHEDULED_BY)
}
