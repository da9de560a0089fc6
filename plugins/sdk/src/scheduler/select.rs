//! Evaluates selectors, node terms and taints by their symbols.
//!
//! ```
//! use sampan_sdk::scheduler::{names::Names, select, types::*};
//!
//! let (zone, a) = (1, 2);
//! let labels = [Label { key: zone, value: a }];
//! let in_a = Requirement { key: zone, operator: Operator::IsIn, values: vec![a] };
//! assert!(select::selects(&[in_a], &labels, &Names::default()));
//!
//! let any_zone = Toleration { key: Some(zone), value: None, effect: None };
//! assert!(select::tolerates(&any_zone, &Taint { key: zone, value: a, effect: Effect::NoSchedule }));
//! ```
use crate::scheduler::{
    matching::holds,
    mirror::Node,
    names::Names,
    types::{Effect, Label, NodeTerm, PreferredNode, Rule, Taint, Toleration},
};

pub use crate::scheduler::matching::{conflicts, selects, value};

/// Returns whether a node matches a term. A term without requirements matches no node.
pub fn term_holds(term: &NodeTerm, node: &Node, names: &Names) -> bool {
    let given = !term.expressions.is_empty() || !term.fields.is_empty();
    given
        && selects(&term.expressions, &node.labels, names)
        && term.fields.iter().all(|field| holds(field, Some(node.name), names))
}

/// Returns whether a node matches the node selector and the required node affinity.
pub fn node_affinity(selector: &[Label], required: Option<&[NodeTerm]>, node: &Node, names: &Names) -> bool {
    let has = |label: &Label| value(&node.labels, label.key) == Some(label.value);
    selector.iter().all(has) && required.is_none_or(|terms| terms.iter().any(|term| term_holds(term, node, names)))
}

/// Returns whether a toleration matches a taint.
pub fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let Toleration { key, value, effect } = *toleration;
    pod_model::tolerations::Toleration { key, value, effect }.tolerates(taint.key, taint.value, taint.effect)
}

fn tolerated(tolerations: &[Toleration], taint: &Taint) -> bool {
    tolerations.iter().any(|toleration| tolerates(toleration, taint))
}

/// Returns whether the node is not cordoned, or the pod tolerates that.
pub fn cordon_tolerated(tolerations: &[Toleration], node: &Node, names: &Names) -> bool {
    !node.unschedulable || tolerated(tolerations, &forbidding(names.unschedulable()))
}

/// Returns the first taint that excludes the pod.
pub fn untolerated(tolerations: &[Toleration], node: &Node, names: &Names) -> Option<Label> {
    let forbids = |taint: &&Taint| taint.effect != Effect::PreferNoSchedule && !tolerated(tolerations, taint);
    let of = |taint: &Taint| Label {
        key: taint.key,
        value: taint.value,
    };
    let own = node.taints.iter().find(forbids).map(of);
    own.or_else(|| {
        let taint = forbidding(names.not_ready());
        (!node.ready && !tolerated(tolerations, &taint)).then(|| of(&taint))
    })
}

/// Returns the first rule that excludes a node regardless of its pods: cordon, taints, node selector and affinity.
pub fn against(
    tolerations: &[Toleration],
    selector: &[Label],
    required: Option<&[NodeTerm]>,
    node: &Node,
    names: &Names,
) -> Option<Rule> {
    if !cordon_tolerated(tolerations, node, names) {
        return Some(Rule::Unschedulable);
    }
    if let Some(taint) = untolerated(tolerations, node, names) {
        return Some(Rule::Taint(taint));
    }
    let wanted = node_affinity(selector, required, node, names);
    (!wanted).then_some(Rule::NodeAffinity)
}

/// Returns the sum of the weights of the preferred terms that match a node.
pub fn preferred_weight(preferred: &[PreferredNode], node: &Node, names: &Names) -> i64 {
    let held = preferred
        .iter()
        .filter(|preferred| term_holds(&preferred.term, node, names));
    held.map(|preferred| i64::from(preferred.weight)).sum()
}

/// Returns the number of `PreferNoSchedule` taints that are not tolerated.
pub fn untolerated_preferences(tolerations: &[Toleration], node: &Node) -> i64 {
    let prefers = |taint: &&Taint| taint.effect == Effect::PreferNoSchedule && !tolerated(tolerations, taint);
    node.taints.iter().filter(prefers).count() as i64
}

fn forbidding(key: u32) -> Taint {
    Taint {
        key,
        value: 0,
        effect: Effect::NoSchedule,
    }
}
