//! Converts selectors and affinity terms to the types of the scheduler contract.
use super::{LimitExceeded, check};
use crate::symbols::Symbols;
use k8s_openapi::{
    api::core::v1::{NodeSelectorRequirement, NodeSelectorTerm, PodAffinityTerm},
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};
use sampan_sandbox::scheduler::{MAX_LABELS, NodeTerm, Operator, PodTerm, Requirement};
use std::collections::BTreeMap;

pub type Selector = Vec<Requirement>;

/// Converts a requirement. One with an unknown operator becomes `In` without values, which matches nothing.
fn requirement<'a>(
    key: &str,
    operator: &str,
    values: impl ExactSizeIterator<Item = &'a String>,
    symbols: &mut Symbols,
) -> Result<Requirement, LimitExceeded> {
    check("values of a requirement", values.len(), MAX_LABELS)?;
    let key = symbols.number(key);
    let operator = match operator {
        "In" => Operator::IsIn,
        "NotIn" => Operator::NotIn,
        "Exists" => Operator::Exists,
        "DoesNotExist" => Operator::DoesNotExist,
        "Gt" => Operator::Greater,
        "Lt" => Operator::Less,
        _ => {
            return Ok(Requirement {
                key,
                operator: Operator::IsIn,
                values: Vec::new(),
            });
        }
    };
    Ok(Requirement {
        key,
        operator,
        values: values.map(|value| symbols.number(value)).collect(),
    })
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
        let values = expression.values.as_deref().unwrap_or_default().iter();
        all.push(requirement(&expression.key, &expression.operator, values, symbols)?);
    }
    check("requirements of a selector", all.len(), MAX_LABELS)?;
    Ok(all)
}

pub fn node_term(term: &NodeSelectorTerm, symbols: &mut Symbols) -> Result<NodeTerm, LimitExceeded> {
    let mut read = |all: Option<&Vec<NodeSelectorRequirement>>| {
        let all = all.map(Vec::as_slice).unwrap_or_default();
        check("requirements of a node selector term", all.len(), MAX_LABELS)?;
        let one = |one: &NodeSelectorRequirement| {
            let values = one.values.as_deref().unwrap_or_default().iter();
            requirement(&one.key, &one.operator, values, symbols)
        };
        all.iter().map(one).collect::<Result<Vec<_>, _>>()
    };
    Ok(NodeTerm {
        expressions: read(term.match_expressions.as_ref())?,
        fields: read(term.match_fields.as_ref())?,
    })
}

pub fn pod_term(term: &PodAffinityTerm, symbols: &mut Symbols) -> Result<PodTerm, LimitExceeded> {
    let namespaces = term.namespaces.as_deref().unwrap_or_default();
    check("namespaces of a term", namespaces.len(), MAX_LABELS)?;
    let mut read = |given: Option<&LabelSelector>| given.map(|given| selector(given, symbols)).transpose();
    let (namespace_selector, selector) = (
        read(term.namespace_selector.as_ref())?,
        read(term.label_selector.as_ref())?,
    );
    let mut numbers = |texts: Option<&Vec<String>>| {
        let texts = texts.map(Vec::as_slice).unwrap_or_default();
        check("label keys of a term", texts.len(), MAX_LABELS)?;
        Ok(texts.iter().map(|text| symbols.number(text)).collect())
    };
    Ok(PodTerm {
        namespaces: numbers(term.namespaces.as_ref())?,
        match_label_keys: numbers(term.match_label_keys.as_ref())?,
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
            let read = requirement("app", operator, [&web].into_iter(), &mut symbols).unwrap();
            (read.operator, read.values.len())
        };
        assert_eq!(read("In"), (Operator::IsIn, 1));
        assert_eq!(read("in"), (Operator::IsIn, 0));
    }
}
