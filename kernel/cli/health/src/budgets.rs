//! Finds PodDisruptionBudgets that select the same pods, which no eviction then gets past.
use super::{
    Problem,
    facts::{Detail, Facts},
    index::Index,
    inventory::Inventory,
};
use sampan_api::LabelSelector;

pub const BUDGETS: &str = "poddisruptionbudgets.policy";

/// Returns the overlap of a budget with one whose name comes first, so that a pair is one problem.
///
/// - Problem of workloads: Two PodDisruptionBudgets select the pods of one workload, or have the same selector, so that no drain can
///   evict those pods (`OverlappingBudgets`).
pub fn overlap(budget: &Facts, selector: &LabelSelector, inventory: &Inventory, index: &Index<'_>) -> Option<Problem> {
    let namespace = &budget.object.namespace;
    let workloads = index.candidates(namespace, selector.required_labels()).iter();
    let selected = Vec::from_iter(workloads.filter(|workload| selects(selector, workload)));

    let earlier = inventory.lists.get(BUDGETS)?.within(namespace);
    let mut earlier = earlier.filter(|other| other.object.name < budget.object.name);
    earlier.find_map(|other| {
        let Detail::Budget(theirs) = &other.detail else {
            return None;
        };
        let pods = match selected.iter().find(|workload| selects(theirs, workload)) {
            Some(workload) => format!("the pods of the {} {}", workload.object.kind, workload.object.name),
            None if theirs == selector => "the same pods".to_owned(),
            None => return None,
        };
        let message = format!(
            "it and the budget {} both select {pods}, so no drain can evict them: delete one budget, or narrow its selector",
            other.object.name
        );
        Some(Problem::wrong("OverlappingBudgets", &message))
    })
}

fn selects(selector: &LabelSelector, workload: &Facts) -> bool {
    matches!(&workload.detail, Detail::Workload { labels, wants_pods: true } if selector.matches(labels))
}
