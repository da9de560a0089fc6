//! Code that the controllers of workloads share: the states of pods, adoption, revisions of templates, replica counts, and budgets.
pub mod budgets;
pub mod ownership;
pub mod pods;
pub mod replicas;
pub mod revisions;
pub mod template;

use sampan_sdk::{
    Value,
    controller::Object,
    views::{Field, ReplicaSetSpec, View},
};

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
pub fn nonzero(count: usize) -> Option<usize> {
    (count != 0).then_some(count)
}

/// Returns the spec of any workload, for the fields that all have: `selector`, `template` and `minReadySeconds`.
fn spec(workload: &Object) -> ReplicaSetSpec<'_> {
    ReplicaSetSpec::new(workload.spec())
}

/// Checks a field of a workload's spec that decides what is deleted. A value of the wrong type would read as the default.
///
/// # Errors
/// Returns a message that names the value.
pub fn check_type<'a, Spec, T: View<'a>>(workload: &Object, field: Field<Spec, T>) -> Result<(), String> {
    let checked = T::SHAPE.check(&workload.spec()[field.name]);
    checked.map_err(|wrong| wrong.within(field).within("spec").to_string())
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

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::{controller::FakeSnapshot, serde_json::json, testing::object};

    #[test]
    fn replicas_of_the_wrong_type_are_reported_and_change_no_pod() {
        let set = object("replicasets.apps", "web", json!({"replicas": "3"}));
        let plan = replicas::reconcile(&set, &FakeSnapshot::default(), 0);
        assert_eq!(plan.writes, []);
        assert_eq!(plan.events[0].message, "spec.replicas: expected an integer");
    }
}
