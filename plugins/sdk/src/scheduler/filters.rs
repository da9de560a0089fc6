//! Kubernetes' rules between a pod and a node, as single filters and all together.
//!
//! There is no filter for pinned pods: pinning is a property of the pod, not of its class, so the engine checks it
//! first.
//!
//! ```
//! use sampan_sdk::{scheduler::*, testing::{self, node, pod}};
//! # #[derive(Default)]
//! # struct Mine;
//! # impl Scheduler for Mine {
//! #     fn describe() -> Description { description("mine", "1.0.0", "") }
//! #     fn score(&self, _: &Pod<'_>, _: &Node<'_>) -> i64 { 0 }
//!
//! fn filter(&self, pod: &Pod<'_>, node: &Node<'_>) -> Result<(), Rule> {
//!     filters::kubernetes(pod, node)?;
//!     filters::no_pod_matches(node, Rule::AntiAffinity, |other| pod.shares_owner_with(other))
//! }
//! # }
//!
//! let mut cluster = testing::cluster::<Mine>([node("a"), node("b").cordoned()]);
//! assert_eq!(cluster.place(&pod().owner("web")).unwrap(), "a");
//! let refusal = cluster.place(&pod().owner("web")).unwrap_err();
//! assert!(refusal.contains("1 cordoned") && refusal.contains("1 anti-affinity"), "{refusal}");
//! ```
use super::{Node, Pod, Rule, select};

/// Checks all rules in Kubernetes' order: cordon, readiness, taints, node selector and affinity, host ports, resources.
///
/// # Errors
/// Returns the first rule that excludes the node.
pub fn kubernetes(pod: &Pod<'_>, node: &Node<'_>) -> Result<(), Rule> {
    except_resources(pod, node)?;
    resources(pod, node)
}

/// Checks the rules that do not depend on the pods of the node: cordon, readiness, taints, node selector and affinity.
///
/// # Errors
/// Returns the first rule that excludes the node.
pub fn except_resources(pod: &Pod<'_>, node: &Node<'_>) -> Result<(), Rule> {
    let said = pod.class();
    let required = said.required_nodes.as_deref();
    let tolerations = &said.tolerations;
    let selector = &said.node_selector;
    or(select::against(tolerations, selector, required, node.node, pod.names))
}

/// Checks that the node is not cordoned, or that the pod tolerates it.
///
/// # Errors
/// Returns `Unschedulable`.
pub fn cordon(pod: &Pod<'_>, node: &Node<'_>) -> Result<(), Rule> {
    let tolerated = select::cordon_tolerated(&pod.class().tolerations, node.node, pod.names);
    or((!tolerated).then_some(Rule::Unschedulable))
}

/// Checks that the pod tolerates the node's taints, including the one of a node that is not ready. `PreferNoSchedule`
/// is ignored.
///
/// # Errors
/// Returns the first taint that is not tolerated.
pub fn taints(pod: &Pod<'_>, node: &Node<'_>) -> Result<(), Rule> {
    let taint = select::untolerated(&pod.class().tolerations, node.node, pod.names);
    or(taint.map(Rule::Taint))
}

/// Checks the node selector and the required node affinity.
///
/// # Errors
/// Returns `NodeAffinity`.
pub fn node_affinity(pod: &Pod<'_>, node: &Node<'_>) -> Result<(), Rule> {
    let said = pod.class();
    let required = said.required_nodes.as_deref();
    let wanted = select::node_affinity(&said.node_selector, required, node.node, pod.names);
    or((!wanted).then_some(Rule::NodeAffinity))
}

/// Checks that the pod's host ports and resources are free. A resource that the pod does not request is never short.
///
/// # Errors
/// Returns `Ports`, or the first resource that is short. The engine then counts the node for all resources that are.
pub fn resources(pod: &Pod<'_>, node: &Node<'_>) -> Result<(), Rule> {
    if node.room.fits(&pod.class.demand) {
        Ok(())
    } else {
        or(node.room.against(&pod.class.demand).into_iter().next())
    }
}

/// Checks that the pod's host ports are free.
///
/// # Errors
/// Returns `Ports`.
pub fn ports(pod: &Pod<'_>, node: &Node<'_>) -> Result<(), Rule> {
    or((!node.room.ports_free(&pod.class.demand)).then_some(Rule::Ports))
}

/// Checks that `matches` is false for all pods on the node.
///
/// # Errors
/// Returns `rule` if it is true for one.
pub fn no_pod_matches(node: &Node<'_>, rule: Rule, matches: impl Fn(&Pod<'_>) -> bool) -> Result<(), Rule> {
    or(node.pods().any(|pod| matches(&pod)).then_some(rule))
}

fn or(against: Option<Rule>) -> Result<(), Rule> {
    against.map_or(Ok(()), Err)
}
