//! Converts selectors and affinity terms to the types of the scheduler contract.
use super::{LimitExceeded, MAX_ITEMS, check};
use crate::symbols::Symbols;
use k8s_openapi::{
    api::core::v1::{NodeSelectorRequirement, NodeSelectorTerm, PodAffinityTerm},
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};
use sampan_sandbox::scheduler::{MAX_LABELS, MAX_TERMS, NodeTerm, Operator, PodTerm, Requirement};
use std::collections::{BTreeMap, HashSet};

pub type Selector = Vec<Requirement>;

const SPLIT_TERMS: &str = "terms of node affinity with 64 values each";

/// Converts a requirement into parts within the contract's limit of values. The parts of `In` are alternatives that exclude each
/// other; all those of `NotIn` must hold. One with an unknown operator becomes `In` without values, which matches nothing.
fn parts(key: &str, operator: &str, values: Option<&[String]>, symbols: &mut Symbols) -> Vec<Requirement> {
    let key = symbols.number(key);
    let (operator, values) = match operator {
        "In" => (Operator::IsIn, values),
        "NotIn" => (Operator::NotIn, values),
        "Exists" => (Operator::Exists, values),
        "DoesNotExist" => (Operator::DoesNotExist, values),
        "Gt" => (Operator::Greater, values),
        "Lt" => (Operator::Less, values),
        _ => (Operator::IsIn, None),
    };
    let mut values = Vec::from_iter(values.into_iter().flatten().map(|value| symbols.number(value)));
    if values.len() <= MAX_LABELS {
        return vec![Requirement { key, operator, values }];
    }
    let mut seen = HashSet::new();
    values.retain(|value| seen.insert(*value));
    let chunks = values.chunks(MAX_LABELS).map(<[u32]>::to_vec);
    chunks.map(|values| Requirement { key, operator, values }).collect()
}

/// Returns a selector that requires these labels.
pub fn labels(labels: &BTreeMap<String, String>, symbols: &mut Symbols) -> Selector {
    let equal = |(key, value): (&String, &String)| Requirement {
        key: symbols.number(key),
        operator: Operator::IsIn,
        values: vec![symbols.number(value)],
    };
    labels.iter().map(equal).collect()
}

pub fn selector(given: &LabelSelector, symbols: &mut Symbols) -> Result<Selector, LimitExceeded> {
    let mut all = labels(given.match_labels.as_ref().unwrap_or(&BTreeMap::new()), symbols);
    for expression in given.match_expressions.iter().flatten() {
        let values = expression.values.as_deref();
        let parts = parts(&expression.key, &expression.operator, values, symbols);
        // A selector has no alternatives.
        if expression.operator == "In" && parts.len() > 1 {
            check(
                "values of a label selector",
                values.unwrap_or_default().len(),
                MAX_LABELS,
            )?;
        }
        all.extend(parts);
    }
    check("requirements of a selector", all.len(), MAX_LABELS)?;
    Ok(all)
}

/// Returns terms of which a node matches exactly one if it matches this term, and else none.
pub fn node_terms(term: &NodeSelectorTerm, symbols: &mut Symbols) -> Result<Vec<NodeTerm>, LimitExceeded> {
    let expressions = alternatives(term.match_expressions.as_deref(), symbols)?;
    let fields = alternatives(term.match_fields.as_deref(), symbols)?;
    check(SPLIT_TERMS, expressions.len() * fields.len(), MAX_TERMS)?;
    let pairs = expressions
        .iter()
        .flat_map(|one| fields.iter().map(move |other| (one.clone(), other.clone())));
    Ok(pairs
        .map(|(expressions, fields)| NodeTerm { expressions, fields })
        .collect())
}

/// Returns a list of requirements for each choice among the parts of `In`.
fn alternatives(
    given: Option<&[NodeSelectorRequirement]>,
    symbols: &mut Symbols,
) -> Result<Vec<Selector>, LimitExceeded> {
    let mut all = vec![Selector::new()];
    for one in given.unwrap_or_default() {
        let parts = parts(&one.key, &one.operator, one.values.as_deref(), symbols);
        if one.operator == "In" && parts.len() > 1 {
            check(SPLIT_TERMS, all.len() * parts.len(), MAX_TERMS)?;
            let with = |part: &Requirement, before: &Selector| [&before[..], std::slice::from_ref(part)].concat();
            all = parts
                .iter()
                .flat_map(|part| all.iter().map(move |before| with(part, before)))
                .collect();
        } else {
            all.iter_mut().for_each(|before| before.extend_from_slice(&parts));
        }
        check("requirements of a node selector term", all[0].len(), MAX_LABELS)?;
    }
    Ok(all)
}

pub fn pod_term(term: &PodAffinityTerm, symbols: &mut Symbols) -> Result<PodTerm, LimitExceeded> {
    let mut read = |given: Option<&LabelSelector>| given.map(|given| selector(given, symbols)).transpose();
    let namespace_selector = read(term.namespace_selector.as_ref())?;
    let selector = read(term.label_selector.as_ref())?;
    let mut numbers = |texts: Option<&Vec<String>>| {
        let texts = texts.map(Vec::as_slice).unwrap_or_default();
        check("namespaces or label keys of a term", texts.len(), MAX_ITEMS)?;
        Ok(texts.iter().map(|text| symbols.number(text)).collect())
    };
    // The selector has the value from the pod's creation. With a later one besides, the term would match no pod.
    let mut keys = term.match_label_keys.clone().unwrap_or_default();
    let given = term.label_selector.iter().flat_map(|one| &one.match_expressions);
    for one in given.flatten().filter(|one| one.operator == "In") {
        keys.retain(|key| *key != one.key || !matches!(one.values.as_deref(), Some([_])));
    }
    Ok(PodTerm {
        namespaces: numbers(term.namespaces.as_ref())?,
        match_label_keys: numbers(Some(&keys))?,
        mismatch_label_keys: numbers(term.mismatch_label_keys.as_ref())?,
        topology_key: symbols.number(&term.topology_key),
        namespace_selector,
        selector,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_operator_matches_nothing() {
        let (web, mut symbols) = ("web".to_owned(), Symbols::default());
        let mut read = |operator: &str| {
            let read = parts("app", operator, Some(std::slice::from_ref(&web)), &mut symbols).remove(0);
            (read.operator, read.values.len())
        };
        assert_eq!(read("In"), (Operator::IsIn, 1));
        assert_eq!(read("in"), (Operator::IsIn, 0));
    }
}
