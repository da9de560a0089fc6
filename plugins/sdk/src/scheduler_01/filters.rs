//! Kubernetes' required rules, as single filters and all together.
//!
//! ```
//! use sampan_sdk::scheduler_01::{Effect, Reason, filters, testing};
//!
//! let mut node = testing::node(1, 1000, 1 << 30);
//! assert_eq!(filters::default(&testing::pod(2000, 0), &node), Err(Reason::Cpu));
//! node.taints.push(testing::taint(7, Effect::NoSchedule));
//! assert_eq!(filters::default(&testing::pod(100, 0), &node), Err(Reason::Tainted));
//! ```
use crate::scheduler::scores::share;

pub use crate::scheduler::scores::WHOLE;

use super::{Effect, Label, Node, Pod, Reason, Taint, Toleration};

/// Checks all rules in Kubernetes' order: cordon, readiness, taints, node selector, resources.
///
/// # Errors
/// Returns the first reason that excludes the node.
pub fn default(pod: &Pod, node: &Node) -> Result<(), Reason> {
    if node.unschedulable {
        return Err(Reason::Cordoned);
    }
    if !node.ready {
        return Err(Reason::NotReady);
    }
    if !tolerates_all(&pod.tolerations, &node.taints) {
        return Err(Reason::Tainted);
    }
    if !has_labels(node, &pod.node_selector) {
        return Err(Reason::Selector);
    }
    resources(pod, node)
}

/// Checks that the requested resources are free. A resource that the pod does not request is never short.
///
/// # Errors
/// Returns the first resource that is short.
pub fn resources(pod: &Pod, node: &Node) -> Result<(), Reason> {
    let (asked, used, all) = (&pod.requests, &node.requested, &node.allocatable);
    let short = |asked: u64, used: u64, all: u64| asked > 0 && asked > all.saturating_sub(used);
    if short(asked.milli_cpu, used.milli_cpu, all.milli_cpu) {
        Err(Reason::Cpu)
    } else if short(asked.memory, used.memory, all.memory) {
        Err(Reason::Memory)
    } else if short(asked.ephemeral_storage, used.ephemeral_storage, all.ephemeral_storage) {
        Err(Reason::EphemeralStorage)
    } else if short(asked.pods.into(), used.pods.into(), all.pods.into()) {
        Err(Reason::Pods)
    } else {
        Ok(())
    }
}

/// Returns whether a node has all these labels.
pub fn has_labels(node: &Node, wanted: &[Label]) -> bool {
    wanted.iter().all(|wanted| node.labels.contains(wanted))
}

/// Returns whether all `NoSchedule` and `NoExecute` taints are tolerated.
pub fn tolerates_all(tolerations: &[Toleration], taints: &[Taint]) -> bool {
    let forbidding = taints.iter().filter(|taint| taint.effect != Effect::PreferNoSchedule);
    forbidding
        .into_iter()
        .all(|taint| tolerations.iter().any(|toleration| tolerates(toleration, taint)))
}

/// Returns whether a toleration matches a taint.
pub fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let Toleration { key, value, effect } = *toleration;
    pod_model::tolerations::Toleration { key, value, effect }.tolerates(taint.key, taint.value, taint.effect)
}

/// Returns the number of `PreferNoSchedule` taints that the pod does not tolerate.
pub fn untolerated_preferences(pod: &Pod, node: &Node) -> i64 {
    let preferences = node
        .taints
        .iter()
        .filter(|taint| taint.effect == Effect::PreferNoSchedule);
    let untolerated = preferences
        .filter(|taint| !pod.tolerations.iter().any(|t| tolerates(t, taint)))
        .count();
    i64::try_from(untolerated).unwrap_or(i64::MAX)
}

/// Returns the mean share of CPU and memory that is in use with the pod on the node, in parts of [`WHOLE`].
pub fn used_share(pod: &Pod, node: &Node) -> i64 {
    let (asked, used, all) = (&pod.requests, &node.requested, &node.allocatable);
    let cpu = share(asked.milli_cpu, used.milli_cpu, all.milli_cpu);
    // In KiB, so that the sums do not saturate.
    let kib = |bytes: u64| bytes >> 10;
    let memory = share(kib(asked.memory), kib(used.memory), kib(all.memory));
    i64::try_from(cpu.midpoint(memory)).unwrap_or(WHOLE)
}
