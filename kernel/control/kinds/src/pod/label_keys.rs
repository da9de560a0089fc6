//! Merges `matchLabelKeys` and `mismatchLabelKeys` into the selectors of a new pod, where other schedulers expect them. The pods
//! of earlier versions stay as they are: the scheduler applies their keys itself.
use super::lists::push;
use crate::{Document, FieldValue};
use sampan_api::views::{
    Affinity, LabelSelector, LabelSelectorRequirement, Pod, PodAffinityTerm, PodSpec, WeightedPodAffinityTerm,
};
use serde_json::{Value, json};
use std::fmt::Arguments;

/// A term of an affinity. A spread constraint has the same selector and keys.
type Term<'a> = PodAffinityTerm<'a>;

/// Limit of the merged keys of a term, since each is compared with all expressions.
const MAX_KEYS: usize = 64;

/// Returns the pointers, within the spec, of the constraints and terms that have a selector and keys.
fn places(pod: &Document) -> Vec<String> {
    if !pod.may_mention(Pod::SPEC.name, Term::MATCH_LABEL_KEYS.name) {
        return Vec::new();
    }

    let spec = pod.get(Pod::SPEC);
    let mut places = Vec::new();
    let mut add = |term: Term<'_>, place: Arguments<'_>| {
        if term.label_selector().json().is_object() && keys(term).next().is_some() {
            places.push(place.to_string());
        }
    };

    for (at, constraint) in spec.topology_spread_constraints().iter().enumerate() {
        let place = format_args!("/{}/{at}", PodSpec::TOPOLOGY_SPREAD_CONSTRAINTS);
        add(Term::new(constraint.json()), place);
    }

    for kind in [Affinity::POD_AFFINITY.name, Affinity::POD_ANTI_AFFINITY.name] {
        for (list, terms) in spec.affinity().json()[kind].entries() {
            for (at, term) in terms.indexed() {
                let place = format_args!("/{}/{kind}/{list}/{at}", PodSpec::AFFINITY);
                add(Term::new(term), place);

                let preferred = WeightedPodAffinityTerm::new(term).pod_affinity_term();
                add(
                    preferred,
                    format_args!("{place}/{}", WeightedPodAffinityTerm::POD_AFFINITY_TERM),
                );
            }
        }
    }
    places
}

/// Returns each key with its operator.
fn keys(term: Term<'_>) -> impl Iterator<Item = (&str, &'static str)> {
    let matched = term.match_label_keys().iter().map(|key| (key, "In"));
    let mismatched = term.mismatch_label_keys().iter().map(|key| (key, "NotIn"));
    matched.chain(mismatched)
}

fn expressions(term: Term<'_>) -> &[Value] {
    term.label_selector().match_expressions().as_slice()
}

fn is_merged(expression: &Value, (key, operator): (&str, &str)) -> bool {
    let expression = LabelSelectorRequirement::new(expression);
    let has_key = expression.has(LabelSelectorRequirement::KEY) && expression.key() == key;
    has_key && expression.operator() == operator && expression.values().len() == 1
}

fn term_at<'a>(pod: &'a Document, place: &str) -> Option<Term<'a>> {
    pod.get(Pod::SPEC).json().pointer(place).map(Term::new)
}

fn set_term(pod: &mut Document, place: &str, term: Value) {
    pod.update(Pod::SPEC.name, |spec| {
        spec.pointer_mut(place).map(|old| *old = term).is_some()
    });
}

/// Adds an expression for each key that the pod has a label for. It runs again after a mutation, and for the copy of a pod.
pub fn merge(pod: &mut Document) {
    for place in places(pod) {
        let Some(given) = term_at(pod, &place) else {
            continue;
        };

        let mut term = given.json().clone();
        for (key, operator) in keys(given).take(MAX_KEYS) {
            if let Some(value) = pod.metadata.labels.get(key) {
                set_expression(&mut term, key, operator, value);
            }
        }
        set_term(pod, &place, term);
    }
}

/// Adds an expression to the selector of a term, or replaces the one of an earlier merge.
fn set_expression(term: &mut Value, key: &str, operator: &str, value: &str) {
    let wanted = json!({"key": key, "operator": operator, "values": [value]});
    let is_earlier = |one: &Value| *one == wanted || (operator == "In" && is_merged(one, (key, operator)));
    let earlier = expressions(Term::new(term)).iter().position(is_earlier);

    let selector = &mut term[Term::LABEL_SELECTOR];
    match earlier {
        Some(at) => selector[LabelSelector::MATCH_EXPRESSIONS][at] = wanted,
        None => push(selector, LabelSelector::MATCH_EXPRESSIONS, wanted),
    }
}

/// Keeps the merged expressions through an update from a manifest that has only its own.
pub fn keep(stored: &Document, next: &mut Document) {
    for place in places(stored) {
        let Some((before, after)) = term_at(stored, &place).zip(term_at(next, &place)) else {
            continue;
        };

        let omitted = expressions(before).strip_prefix(expressions(after)).unwrap_or_default();
        let are_merged = omitted
            .iter()
            .all(|one| keys(after).take(MAX_KEYS).any(|key| is_merged(one, key)));
        if !omitted.is_empty() && are_merged && after.label_selector().json().is_object() {
            let mut term = after.json().clone();
            term[Term::LABEL_SELECTOR][LabelSelector::MATCH_EXPRESSIONS] = expressions(before).into();
            set_term(next, &place, term);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(version: &str) -> Document {
        let spread = json!({"labelSelector": {}, "matchLabelKeys": ["version", "absent"]});
        let term = json!({"podAffinityTerm": {"labelSelector": {}, "mismatchLabelKeys": ["team"]}});
        let spec = json!({"topologySpreadConstraints": [spread, {"matchLabelKeys": ["version"]}],
            "affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [term]}}});
        let metadata = json!({"name": "p", "labels": {"version": version, "team": "a"}});
        Document::from_value(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})).unwrap()
    }

    #[test]
    fn the_values_at_the_creation_are_merged_once_and_stay() {
        let mut stored = pod("0");
        merge(&mut stored);
        stored.metadata = pod("1").metadata;
        merge(&mut stored);
        let merged = places(&stored)
            .into_iter()
            .map(|place| expressions(term_at(&stored, &place).unwrap()));
        let expected = json!([[{"key": "version", "operator": "In", "values": ["1"]}],
            [{"key": "team", "operator": "NotIn", "values": ["a"]}]]);
        assert_eq!(Value::from_iter(merged), expected);
        // The second is a pod of an earlier version.
        for stored in [stored, pod("1")] {
            let mut next = pod("2");
            keep(&stored, &mut next);
            assert_eq!(next["spec"], stored["spec"]);
        }
    }
}
