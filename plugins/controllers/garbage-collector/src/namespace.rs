//! Empties a namespace that is being deleted, and reports what is left in Kubernetes' conditions.
use super::{NAMESPACE_FINALIZER, contents, delete_all};
use sampan_sdk::{
    Value,
    controller::{Object, Plan, Snapshot},
    pod_model::conditions,
    serde_json::json,
    time,
    views::{NamespaceCondition, NamespaceConditionBuilder, NamespaceSpec, NamespaceStatus},
};
use std::collections::BTreeMap;

/// Performs the next step before a namespace may be removed.
pub fn reconcile(namespace: &Object, snapshot: &dyn Snapshot, now_ms: u64) -> Plan {
    let mut left = contents(&namespace.key, snapshot);
    let status = NamespaceStatus::builder()
        .phase("Terminating")
        .conditions(conditions(namespace, &left, now_ms));
    // Pods go first, so that none runs without its NetworkPolicies.
    let is_pod = |object: &Object| object.key.resource == "pods";
    if left.iter().any(is_pod) {
        left.retain(is_pod);
    }
    let mut plan = delete_all(&namespace.key, &left, snapshot);

    let finalizers = NamespaceSpec::new(namespace.spec()).finalizers().as_slice().iter();
    let others: Vec<&Value> = finalizers.filter(|name| **name != NAMESPACE_FINALIZER).collect();
    if left.is_empty() && others.is_empty() {
        let mut kept = namespace.finalizers();
        kept.retain(|name| *name != NAMESPACE_FINALIZER);
        let patch = json!({"metadata": {"finalizers": kept}, "spec": {"finalizers": null}});
        plan.patch(namespace, patch);
        if kept.is_empty() {
            return plan;
        }
    } else if left.is_empty() {
        plan.patch(namespace, json!({"spec": {"finalizers": others}}));
    }

    plan.patch_status(namespace, status.build());
    plan
}

/// Returns the namespace's conditions, with those of its deletion renewed.
fn conditions(namespace: &Object, left: &[Object], now_ms: u64) -> Vec<NamespaceConditionBuilder> {
    let resources = counted(left.iter().map(|object| &*object.key.resource), "has");
    let finalizers = counted(left.iter().flat_map(Object::finalizers), "in");
    let content = match resources {
        Some(list) => (
            "True",
            "SomeResourcesRemain",
            format!("Some resources are remaining: {list}"),
        ),
        None => ("False", "ContentRemoved", "The namespace is empty".to_owned()),
    };
    let waiting = match finalizers {
        Some(list) => (
            "True",
            "SomeFinalizersRemain",
            format!("Some finalizers are remaining: {list}"),
        ),
        None => (
            "False",
            "ContentHasNoFinalizers",
            "No object waits for a finalizer".to_owned(),
        ),
    };

    let passed = |reason: &'static str| ("False", reason, "No step of the deletion has failed".to_owned());
    let own = [
        ("NamespaceDeletionDiscoveryFailure", passed("ResourcesDiscovered")),
        (
            "NamespaceDeletionGroupVersionParsingFailure",
            passed("ParsedGroupVersions"),
        ),
        ("NamespaceDeletionContentFailure", passed("ContentDeleted")),
        ("NamespaceContentRemaining", content),
        ("NamespaceFinalizersRemaining", waiting),
    ];

    let mut all = conditions::all(namespace.status()).to_vec();
    let now = time::format(now_ms);
    for (kind, (status, reason, message)) in own {
        let condition = NamespaceCondition::builder()
            .type_(kind)
            .status(status)
            .reason(reason)
            .message(message)
            .last_transition_time(&now);
        conditions::set(&mut all, condition.build());
    }
    Vec::from_iter(all.iter().map(|one| NamespaceCondition::new(one).to_builder()))
}

/// The most names in the message of a condition.
const MAX_NAMES: usize = 50;

/// Lists names with the number of times that each occurs; `None` if there are none.
fn counted<'a>(names: impl Iterator<Item = &'a str>, word: &str) -> Option<String> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    names.for_each(|name| *counts.entry(name).or_default() += 1);
    let text = |(name, count): (&str, usize)| format!("{name} {word} {count} resource instances");
    let texts: Vec<String> = counts.into_iter().take(MAX_NAMES).map(text).collect();
    (!texts.is_empty()).then(|| texts.join(", "))
}
