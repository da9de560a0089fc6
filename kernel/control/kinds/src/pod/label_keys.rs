//! Merges `matchLabelKeys` and `mismatchLabelKeys` into the selectors of a new pod, where other schedulers expect them. The pods
//! of earlier versions stay as they are: the scheduler applies their keys itself.
use super::service_account::push;
use crate::{Document, FieldValue};
use serde_json::{Value, json};

const OPERATORS: [(&str, &str); 2] = [("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")];

/// Limit of the merged keys of a term, since each is compared with all expressions.
const MAX_KEYS: usize = 64;

/// Returns the pointers, within the spec, of the constraints and terms that have a selector and keys.
fn places(pod: &Document) -> Vec<String> {
    if !pod.may_mention("spec", "matchLabelKeys") {
        return Vec::new();
    }
    let (spec, mut places) = (&pod["spec"], Vec::new());
    let mut add = |term: &Value, place: std::fmt::Arguments<'_>| {
        if term["labelSelector"].is_object() && keys(term).next().is_some() {
            places.push(place.to_string());
        }
    };
    for (at, constraint) in spec["topologySpreadConstraints"].indexed() {
        add(constraint, format_args!("/topologySpreadConstraints/{at}"));
    }
    for kind in ["podAffinity", "podAntiAffinity"] {
        for (list, terms) in spec["affinity"][kind].entries() {
            for (at, term) in terms.indexed() {
                add(term, format_args!("/affinity/{kind}/{list}/{at}"));
                add(
                    &term["podAffinityTerm"],
                    format_args!("/affinity/{kind}/{list}/{at}/podAffinityTerm"),
                );
            }
        }
    }
    places
}

/// Returns each key with its operator.
fn keys(term: &Value) -> impl Iterator<Item = (&str, &'static str)> {
    OPERATORS
        .into_iter()
        .flat_map(move |(field, operator)| term[field].items().iter().map(move |key| (key.text(), operator)))
}

fn expressions(term: &Value) -> &[Value] {
    term["labelSelector"]["matchExpressions"].items()
}

fn is_merged(expression: &Value, (key, operator): (&str, &str)) -> bool {
    expression["key"] == key && expression["operator"] == operator && expression["values"].items().len() == 1
}

fn set_term(pod: &mut Document, place: &str, term: Value) {
    pod.update("spec", |spec| spec.pointer_mut(place).map(|old| *old = term).is_some());
}

/// Adds an expression for each key that the pod has a label for. It runs again after a mutation, and for the copy of a pod.
pub fn merge(pod: &mut Document) {
    for place in places(pod) {
        let Some(given) = pod["spec"].pointer(&place) else {
            continue;
        };
        let mut term = given.clone();
        for (key, operator) in keys(given).take(MAX_KEYS) {
            let Some(value) = pod.metadata.labels.get(key) else {
                continue;
            };
            let wanted = json!({"key": key, "operator": operator, "values": [value]});
            let is_earlier = |one: &Value| *one == wanted || (operator == "In" && is_merged(one, (key, operator)));
            match expressions(&term).iter().position(is_earlier) {
                Some(at) => term["labelSelector"]["matchExpressions"][at] = wanted,
                None => push(&mut term["labelSelector"], "matchExpressions", wanted),
            }
        }
        set_term(pod, &place, term);
    }
}

/// Keeps the merged expressions through an update from a manifest that has only its own.
pub fn keep(stored: &Document, next: &mut Document) {
    for place in places(stored) {
        let Some((before, after)) = stored["spec"].pointer(&place).zip(next["spec"].pointer(&place)) else {
            continue;
        };
        let omitted = expressions(before).strip_prefix(expressions(after)).unwrap_or_default();
        let are_merged = omitted
            .iter()
            .all(|one| keys(after).take(MAX_KEYS).any(|key| is_merged(one, key)));
        if !omitted.is_empty() && are_merged && after["labelSelector"].is_object() {
            let mut term = after.clone();
            term["labelSelector"]["matchExpressions"] = expressions(before).into();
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
            .map(|place| expressions(stored["spec"].pointer(&place).unwrap()));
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
