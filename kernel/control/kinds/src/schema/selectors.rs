//! Finds what Kubernetes refuses in selectors, and decides whether it does harm.
//!
//! A defect makes a selector match fewer or more objects than its author meant. The [`Purpose`] of the selector says which of the
//! two lifts a restriction. Such a defect is refused with its harm, and is a problem of a stored object. The others get a warning
//! here, and the [rules for clients](crate::client_rules) refuse those that Kubernetes refuses.
#[cfg(test)]
mod tests;

use super::Path;
use crate::{
    FieldValue,
    causes::is_empty_selector,
    names::{bad_label_key, bad_label_value, is_label_key, is_label_text, is_qualified_name},
};
use sampan_api::views::{
    JobSpec, LabelSelector, LabelSelectorRequirement, NetworkPolicySpec, ParamRef, PodAffinity, PodAffinityTerm,
    PodSpec, ServiceSpec, TopologySpreadConstraint,
};
use serde_json::Value;

const REQUIRED: &str = PodAffinity::REQUIRED_DURING_SCHEDULING_IGNORED_DURING_EXECUTION.name;

/// What the selectors in a field, and in all fields below it, are for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// No restriction depends on them.
    Other,
    /// They select series, whose labels may have any text.
    Metrics,
    /// They select the pods of a workload that tells its pods by other means, too.
    Owns,
    /// They select the objects to which a restriction applies.
    Restricts,
    /// They select the pods from which the scheduler must keep a pod away.
    Separates,
    /// They select the only objects that are allowed.
    Allows,
    /// They select the pods that a NetworkPolicy isolates, and that its rules open.
    RestrictsAndAllows,
}

impl Purpose {
    /// Returns the purpose within a field of `parent`, which has the type `of`.
    pub fn within(self, of: &str, field: &str, parent: &Value) -> Self {
        let has_rules = |policy: NetworkPolicySpec<'_>| !policy.ingress().is_empty() || !policy.egress().is_empty();
        match (of, field) {
            ("NetworkPolicySpec", "podSelector") if has_rules(NetworkPolicySpec::new(parent)) => {
                Purpose::RestrictsAndAllows
            }
            ("NetworkPolicySpec", "podSelector")
            | ("PodDisruptionBudgetSpec" | "MatchResources" | "ValidatingWebhook" | "MutatingWebhook", _) => {
                Purpose::Restricts
            }
            ("ParamRef", _) if ParamRef::new(parent).parameter_not_found_action() != Some("Deny") => Purpose::Restricts,
            ("PodAntiAffinity", REQUIRED) => Purpose::Separates,
            ("TopologySpreadConstraint", _)
                if TopologySpreadConstraint::new(parent).when_unsatisfiable() != "ScheduleAnyway" =>
            {
                Purpose::Separates
            }
            ("NetworkPolicyPeer" | "AggregationRule", _) | ("NodeAffinity" | "PodAffinity", REQUIRED) => {
                Purpose::Allows
            }
            ("DeploymentSpec", "selector") => Purpose::Owns,
            ("JobSpec", "selector") if JobSpec::new(parent).manual_selector() == Some(true) => Purpose::Owns,
            ("MetricIdentifier", _) => Purpose::Metrics,
            _ => self,
        }
    }

    /// Returns the harm that a defect does, as the end of a sentence.
    fn harm(self, matches: Matches) -> Option<&'static str> {
        match (self, matches) {
            (Purpose::Restricts | Purpose::Separates | Purpose::RestrictsAndAllows, Matches::Fewer) => {
                Some("so the restriction misses objects that it is meant for")
            }
            (Purpose::Allows | Purpose::RestrictsAndAllows, Matches::More) => {
                Some("so the rule allows what it is meant to exclude")
            }
            _ => None,
        }
    }
}

/// The objects that a selector matches because of a defect.
#[derive(Clone, Copy)]
enum Matches {
    Fewer,
    More,
    AsWritten,
}

/// Checks the selectors of one purpose.
pub struct Check<'a> {
    pub purpose: Purpose,
    /// Gets the path and the message of each defect, and its harm if it does any.
    pub found: &'a mut dyn FnMut(Path<'_>, &str, Option<&str>),
}

impl Check<'_> {
    /// Checks the own fields of a value of the type `of`.
    pub fn value(&mut self, of: &str, path: Path<'_>, value: &Value) {
        match of {
            _ if self.purpose == Purpose::Metrics => {}
            "LabelSelector" if self.purpose == Purpose::Owns && is_empty_selector(value) => {
                self.add(
                    path,
                    "is empty, so tools take all pods of the namespace for this workload's",
                    Matches::AsWritten,
                );
            }
            "LabelSelector" | "NodeSelectorTerm" => {
                self.labels(path, value, LabelSelector::MATCH_LABELS.name);
                for expression in LabelSelector::new(value).match_expressions() {
                    self.expression(path.field("matchExpressions"), expression, of == "NodeSelectorTerm");
                }
            }
            "ServiceSpec" => self.labels(path, value, ServiceSpec::SELECTOR.name),
            "PodSpec" => self.labels(path, value, PodSpec::NODE_SELECTOR.name),
            "PodAffinityTerm" | "TopologySpreadConstraint" => {
                self.key(
                    path.field("topologyKey"),
                    PodAffinityTerm::new(value).topology_key(),
                    Matches::Fewer,
                );
            }
            _ => {}
        }
    }

    fn add(&mut self, path: Path<'_>, message: &str, matches: Matches) {
        (self.found)(path, message, self.purpose.harm(matches));
    }

    fn labels(&mut self, path: Path<'_>, parent: &Value, field: &str) {
        for (key, value) in parent[field].entries() {
            self.key(path.field(field), key, Matches::Fewer);
            self.label_value(path.field(field), key, value.text(), Matches::Fewer);
        }
    }

    fn expression(&mut self, path: Path<'_>, expression: LabelSelectorRequirement<'_>, is_of_nodes: bool) {
        let key = expression.key();
        let operator = expression.operator();
        let has_values = !expression.values().is_empty();
        let if_absent = match operator {
            "NotIn" | "DoesNotExist" => Matches::More,
            _ => Matches::Fewer,
        };
        self.key(path, key, if_absent);

        let unknown = "is not an operator of a selector: expected In, NotIn, Exists or DoesNotExist";
        let (defect, matches) = match operator {
            "In" | "NotIn" if has_values => {
                let values = expression.values().json().strings();
                return values.for_each(|value| self.label_value(path, key, value, if_absent));
            }
            "In" | "NotIn" => ("needs values", Matches::AsWritten),
            "Exists" | "DoesNotExist" if has_values => ("ignores its values", Matches::AsWritten),
            "Exists" | "DoesNotExist" => return,
            "Gt" | "Lt" if is_of_nodes => return,
            // The scheduler compares numbers in the labels of pods, too.
            "Gt" | "Lt" => (unknown, Matches::AsWritten),
            _ if self.purpose == Purpose::Separates => (unknown, Matches::Fewer),
            // The kinds of all other restrictions refuse an unknown operator themselves.
            _ => (unknown, Matches::AsWritten),
        };
        self.add(path, &format!("\"{operator:.128}\" (of {key:.128}) {defect}"), matches);
    }

    /// `if_absent` is the effect of a label that no object has.
    fn key(&mut self, path: Path<'_>, key: &str, if_absent: Matches) {
        if is_qualified_name(key) {
            return;
        }
        let (effect, matches) = if !is_label_key(key) {
            ("no object has such a label", if_absent)
        } else if is_reserved(key) {
            ("the cluster sets no such label", if_absent)
        } else {
            // Objects may have a label with an invalid prefix, and then the selector works.
            ("kubectl cannot read such a selector", Matches::AsWritten)
        };
        self.add(path, &format!("{}; {effect}", bad_label_key(key)), matches);
    }

    fn label_value(&mut self, path: Path<'_>, key: &str, value: &str, if_absent: Matches) {
        if !is_label_text(value) {
            let message = format!("{}; no object has such a label", bad_label_value(key, value));
            self.add(path, &message, if_absent);
        }
    }
}

/// Returns whether a key is in a domain of the labels that the cluster sets, where an invalid key is a misspelt one.
fn is_reserved(key: &str) -> bool {
    let domain = format!(".{}", key.split('/').next().unwrap_or_default().to_ascii_lowercase());
    let mut reserved = [".kubernetes.io", ".k8s.io", ".sampan.dev"].into_iter();
    // Users set the labels of applications and the roles of nodes.
    reserved.any(|end| domain.ends_with(end)) && !matches!(&*domain, ".app.kubernetes.io" | ".node-role.kubernetes.io")
}
