//! Finds the pods of a PodDisruptionBudget.
use sampan_sdk::{
    controller::Object,
    views::{LabelSelector, PodDisruptionBudgetSpec},
};

fn selector(budget: &Object) -> LabelSelector<'_> {
    PodDisruptionBudgetSpec::new(budget.spec()).selector()
}

fn has_invalid_selector(budget: &Object) -> bool {
    let selector = selector(budget);
    selector.is_set() && LabelSelector::checked(selector.json()).is_err()
}

/// Returns whether a budget counts a pod of its namespace. Without a selector it selects none, with an empty one all.
pub fn selects(budget: &Object, pod: &Object) -> bool {
    let selector = selector(budget);
    let is_empty = selector.match_labels().is_empty() && selector.match_expressions().is_empty();
    let selects_all = is_empty && selector.is_set() && !has_invalid_selector(budget);
    selects_all || pod.matches(selector.json())
}

/// Returns whether a budget decides on a pod's eviction. An invalid selector lifts no restriction, so it protects all pods.
pub fn protects(budget: &Object, pod: &Object) -> bool {
    budget.key.namespace == pod.key.namespace && (selects(budget, pod) || has_invalid_selector(budget))
}
