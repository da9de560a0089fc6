//! Code that the controllers of workloads share: the states of pods, adoption, revisions of templates, and replica counts.
pub mod ownership;
pub mod pods;
pub mod replicas;
pub mod revisions;
pub mod template;

pub use sampan_sdk::items;
use sampan_sdk::{Value, controller::Object};

/// The maximum number of pods that are created or deleted per plan, and of those that are adopted or released.
pub const MAX_BATCH: usize = 500;

/// Returns whether a workload's controller acts on it: it is not being deleted, and not only for the members of a federation.
pub fn is_active(workload: &Object) -> bool {
    !workload.is_deleting() && !is_template(workload)
}

/// Returns whether only the members of a federation run a workload. The hub keeps its history, for `rollout undo`.
pub fn is_template(workload: &Object) -> bool {
    workload.labels().contains_key(federation_model::TEMPLATE)
}

/// Returns a count for the patch of a status, where 0 removes the field.
pub fn nonzero(count: usize) -> Value {
    if count == 0 { Value::Null } else { count.into() }
}

/// Reads a number of pods, or a percentage of `total` that is rounded up.
pub fn scaled(amount: &Value, total: usize) -> Option<usize> {
    let Some(text) = amount.as_str() else {
        return amount
            .as_u64()
            .map(|count| usize::try_from(count).unwrap_or(usize::MAX));
    };
    let percent: usize = text.strip_suffix('%')?.parse().ok()?;
    Some(total.saturating_mul(percent).div_ceil(100))
}
