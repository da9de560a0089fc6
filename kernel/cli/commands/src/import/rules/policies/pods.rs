//! Finds the workloads whose pods a policy selects.
use crate::import::plan::ImportPlan;
use label_selector::Selector;
use sampan_api::views::{LabelSelector, LabelSelectorRequirement};
use serde::Deserialize;
use serde_json::Value;
use std::collections::HashMap;

/// The labels that pods get from their controllers, and that templates lack.
const ADDED_LABELS: [&str; 10] = [
    "pod-template-hash",
    "pod-template-generation",
    "controller-revision-hash",
    "statefulset.kubernetes.io/pod-name",
    "apps.kubernetes.io/pod-index",
    "job-name",
    "controller-uid",
    "batch.kubernetes.io/job-name",
    "batch.kubernetes.io/controller-uid",
    "batch.kubernetes.io/job-completion-index",
];

/// The positions of the workloads by namespace and by `KEY=VALUE` of a label. The empty label has all of a namespace.
pub struct Pods(HashMap<(String, String), Vec<usize>>);

impl Pods {
    pub fn new(plan: &ImportPlan) -> Self {
        let mut index = HashMap::<_, Vec<_>>::new();
        for at in plan
            .workloads(|_| true)
            .into_iter()
            .filter(|at| plan.items[*at].is_workload())
        {
            let labels = plan.items[at].pod().metadata().labels().iter();
            let labels = labels.map(|(key, value)| format!("{key}={value}"));
            for label in labels.chain([String::new()]) {
                index
                    .entry((plan.items[at].namespace().to_owned(), label))
                    .or_default()
                    .push(at);
            }
        }
        Pods(index)
    }

    /// Returns the workloads that may have pods which a selector selects, with their controllers. A selector that cannot be
    /// read selects all.
    pub fn selected(&self, plan: &ImportPlan, namespace: &str, mut selector: Value) -> Vec<usize> {
        if let Some(Value::Object(labels)) = selector.get_mut(LabelSelector::MATCH_LABELS.name) {
            labels.retain(|key, _| !ADDED_LABELS.contains(&key.as_str()));
        }
        if let Some(Value::Array(expressions)) = selector.get_mut(LabelSelector::MATCH_EXPRESSIONS.name) {
            expressions.retain(|expression| !ADDED_LABELS.contains(&LabelSelectorRequirement::new(expression).key()));
        }
        let parsed = Selector::deserialize(&selector).ok();

        let labels = LabelSelector::new(&selector).match_labels().iter();
        let labels = labels
            .filter(|_| parsed.is_some())
            .map(|(key, value)| format!("{key}={value}"));
        let lists = labels.chain([String::new()]).map(|label| {
            self.0
                .get(&(namespace.to_owned(), label))
                .map_or(&[][..], Vec::as_slice)
        });
        let candidates = lists.min_by_key(|list| list.len()).unwrap_or_default();

        let matches = |at: &usize| {
            let labels = plan.items[*at].pod().metadata().labels().json();
            parsed
                .as_ref()
                .is_none_or(|selector| selector.matches(|key| labels[key].as_str()))
        };
        plan.with_controllers(candidates.iter().copied().filter(matches))
    }
}
