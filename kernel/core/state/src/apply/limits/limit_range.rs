//! Applies LimitRanges: the defaults of new pods, and the bounds of containers, pods and claims.
use super::{
    LimitViolation,
    amounts::{amount, containers, entries, has_own_amounts, items, millis, pod_amount, text},
};
use crate::merge::merge_patch;
use sampan_api::{Object, pod_model::pod_level};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Number of broken bounds that a refusal names.
const MAX_NAMED: usize = 32;

/// Completes and checks a pod or claim. An existing one is checked only if its resources change.
///
/// # Errors
/// The bounds that it breaks.
pub fn enforce(
    ranges: &[&Object],
    before: Option<&Object>,
    object: &mut Object,
    level: u64,
) -> Result<(), LimitViolation> {
    if ranges.is_empty() {
        return Ok(());
    }
    let (mut spec, is_pod) = (object.field_value("spec"), object.kind == "Pod");
    if before.is_some_and(|before| resources(&before.field_value("spec")).eq(resources(&spec))) {
        return Ok(());
    }
    let ranges: Vec<_> = ranges
        .iter()
        .map(|range| (&range.metadata.name, range.field_value("spec")))
        .collect();
    let limits = || {
        ranges
            .iter()
            .flat_map(|(name, range)| items(&range["limits"]).map(move |item| (name, item)))
    };
    if is_pod && before.is_none() {
        for (name, item) in limits() {
            add_defaults(&mut spec, item).map_err(|why| LimitViolation(format!("{why} (LimitRange {name})")))?;
        }
        if has_own_amounts(&spec, level)
            && let Some((field, why)) = pod_level::conflicts(&spec).first()
        {
            return Err(LimitViolation(format!(
                "with the defaults of LimitRanges, spec.{field} {why}"
            )));
        }
        object.set_field("spec", &spec);
    }
    let mut broken = BTreeSet::new();
    for (name, item) in limits() {
        let found: Vec<String> = match item["type"].as_str() {
            Some("Container") => containers(&spec)
                .flat_map(|one| check(item, |list, name| amount(one, list, name)))
                .take(MAX_NAMED)
                .collect(),
            Some("Pod") if is_pod => check(item, |list, name| {
                Some(pod_amount(&spec, list, name, level)).filter(|sum| *sum > 0)
            }),
            Some("PersistentVolumeClaim") if !is_pod => check(item, |list, name| amount(&spec, list, name)),
            _ => Vec::new(),
        };
        broken.extend(found.into_iter().map(|why| format!("{why} (LimitRange {name})")));
    }
    match Vec::from_iter(broken.into_iter().take(MAX_NAMED)).as_slice() {
        [] => Ok(()),
        [one] => Err(LimitViolation(one.clone())),
        several => Err(LimitViolation(format!("[{}]", several.join(", ")))),
    }
}

fn resources(spec: &Value) -> impl Iterator<Item = &Value> {
    containers(spec).chain([spec]).map(|part| &part["resources"])
}

fn add_defaults(pod: &mut Value, item: &Value) -> Result<(), LimitViolation> {
    for field in ["containers", "initContainers"] {
        for container in pod.get_mut(field).and_then(Value::as_array_mut).into_iter().flatten() {
            for (list, defaults) in [("requests", "defaultRequest"), ("limits", "default")] {
                for (name, default) in entries(&item[defaults]) {
                    if amount(container, list, name).is_some() {
                        continue;
                    }
                    if amount(container, "requests", name) > millis(default) {
                        let container = &container["name"];
                        return Err(LimitViolation(format!(
                            "container {container} requests more {name} than the default limit {default}: set a limit"
                        )));
                    }
                    merge_patch(container, &json!({"resources": {list: {name: default}}}));
                }
            }
        }
    }
    Ok(())
}

/// Returns the bounds of an item that are broken, each once. `amount` returns an entry of the `requests` or `limits`.
fn check(item: &Value, amount: impl Fn(&str, &str) -> Option<i64>) -> Vec<String> {
    let of = item["type"].as_str().unwrap_or_default();
    let upper = if of == "PersistentVolumeClaim" {
        "request"
    } else {
        "limit"
    };
    let mut broken = Vec::new();
    for (field, word, required) in [("min", "minimum", "request"), ("max", "maximum", upper)] {
        for (name, quantity) in entries(&item[field]) {
            let bound = millis(quantity).unwrap_or(0);
            let allowed = if field == "min" { bound..=i64::MAX } else { 0..=bound };
            broken.extend([required, "request"].into_iter().find_map(|side| {
                let found = match amount(&format!("{side}s"), name) {
                    Some(found) if !allowed.contains(&found) => text(found, quantity),
                    None if side == required => "not specified".to_owned(),
                    _ => return None,
                };
                let bound = text(bound, quantity);
                Some(format!(
                    "{word} {name} usage per {of} is {bound}, but {side} is {found}"
                ))
            }));
        }
    }
    for (name, quantity) in entries(&item["maxLimitRequestRatio"]) {
        let [request, limit] = ["requests", "limits"].map(|list| amount(list, name).unwrap_or(0));
        let ratio = millis(quantity).unwrap_or(0);
        if limit == 0 || i128::from(limit) * 1000 > i128::from(request) * i128::from(ratio) {
            let [ratio, limit, request] = [ratio, limit, request].map(|millis| text(millis, quantity));
            broken.push(format!(
                "{name} max limit to request ratio per {of} is {ratio}, but limit is {limit} and request is {request}"
            ));
        }
    }
    broken
}
