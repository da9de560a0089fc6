//! Finds PodDisruptionBudgets that select the same pods, which no eviction then gets past.
use super::{
    Problem,
    facts::{Detail, Facts},
    index::Index,
    inventory::Inventory,
};
use sampan_api::{LabelSelector, pod_model::eviction::BUDGETS};
use std::collections::HashMap;

/// Returns by its UID each budget's overlap with one whose name comes first, so that a pair is one problem.
///
/// - Problem of workloads: Two PodDisruptionBudgets select the pods of one workload, or have the same selector, so that no drain can
///   evict those pods (`OverlappingBudgets`).
pub fn overlaps<'a>(inventory: &'a Inventory, index: &Index<'_>) -> HashMap<&'a str, Problem> {
    let mut budgets = Vec::from_iter(inventory.all(BUDGETS));
    budgets.sort_by(|one, other| one.object.name.cmp(&other.object.name));

    // The name of the first budget with a workload, and with a selector in a namespace.
    let mut by_workload = HashMap::new();
    let mut by_selector = HashMap::new();
    let mut found = HashMap::new();
    for budget in budgets {
        let Detail::Budget(selector) = &budget.detail else {
            continue;
        };
        let name = budget.object.name.as_str();
        let namespace = budget.object.namespace.as_str();

        let mut shared = None;
        let candidates = index.candidates(namespace, selector.required_labels()).iter();
        for workload in candidates.filter(|workload| selects(selector, workload)) {
            let first = *by_workload.entry(workload.uid.as_str()).or_insert(name);
            if first != name && shared.is_none() {
                let pods = format!("the pods of the {} {}", workload.object.kind, workload.object.name);
                shared = Some(problem(first, &pods));
            }
        }

        let text = selector.to_json().to_string();
        let first = *by_selector.entry((namespace, text)).or_insert(name);
        let overlap = shared.or_else(|| (first != name).then(|| problem(first, "the same pods")));
        found.extend(overlap.map(|overlap| (budget.uid.as_str(), overlap)));
    }
    found
}

fn problem(other: &str, pods: &str) -> Problem {
    let message = format!(
        "it and the budget {other} both select {pods}, so no drain can evict them: delete one budget, or narrow its selector"
    );
    Problem::wrong("OverlappingBudgets", &message)
}

fn selects(selector: &LabelSelector, workload: &Facts) -> bool {
    matches!(&workload.detail, Detail::Workload { labels, wants_pods: true } if selector.matches(labels))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_manifests::doc::Doc;
    use serde_json::{Value, json};

    #[test]
    fn the_later_of_two_budgets_with_the_same_pods_has_the_problem() {
        let mut inventory = Inventory::default();
        let mut add = |list, mut object: Value, namespace: &str, name: &str| {
            object["metadata"] = json!({"namespace": namespace, "name": name, "uid": name});
            let facts = Facts::of(&Doc::new(object).unwrap());
            inventory.lists.entry(list).or_default().insert(facts);
        };
        let template = json!({"metadata": {"labels": {"app": "web", "tier": "front"}}});
        let web = json!({"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"replicas": 1, "template": template}});
        add("deployments.apps", web, "shop", "web");
        for (namespace, name, labels) in [
            ("shop", "a", json!({"app": "web"})),
            ("shop", "b", json!({"app": "db"})),
            ("shop", "c", json!({"tier": "front"})),
            ("shop", "d", json!({"app": "db"})),
            ("blog", "e", json!({"app": "web"})),
        ] {
            let spec = json!({"selector": {"matchLabels": labels}});
            let budget = json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "spec": spec});
            add(BUDGETS, budget, namespace, name);
        }

        let found = overlaps(&inventory, &Index::new(&inventory));
        assert_eq!(found.len(), 2);
        assert!(
            found["c"]
                .message
                .contains("a both select the pods of the Deployment web")
        );
        assert!(found["d"].message.contains("b both select the same pods"));
    }
}
