//! The rules between the fields of one selector, affinity term or spread constraint. Each names fields from its type on.
use crate::{Causes, FieldValue, formats};
use sampan_api::views::{
    NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PodAffinityTerm, TopologySpreadConstraint,
};
use serde_json::Value;
use std::collections::HashSet;

pub fn min_domains(constraint: &Value, causes: &mut Causes) {
    let constraint = TopologySpreadConstraint::new(constraint);
    let is_strict = constraint.when_unsatisfiable() == TopologySpreadConstraint::WHEN_UNSATISFIABLE_DO_NOT_SCHEDULE;
    if constraint.has(TopologySpreadConstraint::MIN_DOMAINS) && !is_strict {
        causes.add("minDomains", "needs whenUnsatisfiable: DoNotSchedule");
    }
}

/// Checks an affinity term or a spread constraint, which have the same selector and keys.
pub fn label_keys(term: &Value, causes: &mut Causes) {
    let term = PodAffinityTerm::new(term);
    let matched = term.match_label_keys();
    let mismatched = term.mismatch_label_keys();

    if !term.label_selector().is_set() {
        causes.add_if(!matched.is_empty(), "matchLabelKeys", "needs a labelSelector");
        causes.add_if(!mismatched.is_empty(), "mismatchLabelKeys", "needs a labelSelector");
    }

    let matched: HashSet<&str> = matched.json().strings().collect();
    let is_in_both = mismatched.json().strings().any(|key| matched.contains(key));
    causes.add_if(is_in_both, "mismatchLabelKeys", "has a key of matchLabelKeys");
}

/// Checks a requirement of a node selector or a label selector, which have the same fields.
pub fn values_of_operator(requirement: &Value, causes: &mut Causes) {
    let requirement = NodeSelectorRequirement::new(requirement);
    let operator = requirement.operator();
    let expected = match (operator, requirement.values().len()) {
        ("In" | "NotIn", 0) => "values",
        ("Exists" | "DoesNotExist", 1..) => "no values",
        ("Gt" | "Lt", 0 | 2..) => "one value",
        _ => return,
    };
    causes.add("values", format_args!("{operator} needs {expected}"));
}

pub fn node_fields(term: &Value, causes: &mut Causes) {
    for (at, requirement) in NodeSelectorTerm::new(term).match_fields().iter().enumerate() {
        let at = format_args!("matchFields[{at}]");

        let key = &requirement.json()[NodeSelectorRequirement::KEY];
        causes.required_one_of(format_args!("{at}.key"), key, &["metadata.name"]);

        let operator = &requirement.json()[NodeSelectorRequirement::OPERATOR];
        causes.required_one_of(format_args!("{at}.operator"), operator, &["In", "NotIn"]);

        match requirement.values().as_slice() {
            [name] => causes.name(format_args!("{at}.values[0]"), name.text()),
            _ => causes.add(format_args!("{at}.values"), "required: the name of one node"),
        }
    }
}

/// Kubernetes accepts any values in a preferred term.
pub fn node_label_values(selector: &Value, causes: &mut Causes) {
    for (at, term) in NodeSelector::new(selector).node_selector_terms().iter().enumerate() {
        for (number, requirement) in term.match_expressions().iter().enumerate() {
            let field = format_args!("nodeSelectorTerms[{at}].matchExpressions[{number}].values");
            causes.formats(field, &formats::LABEL_VALUE, requirement.values().json().strings());
        }
    }
}
