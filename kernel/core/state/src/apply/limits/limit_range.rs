//! Applies LimitRanges: the defaults of new pods, and the bounds of containers, pods and claims.
use super::{
    LimitViolation,
    amounts::{amount, claim_amount, containers, has_own_amounts, millis, pod_amount, text},
};
use crate::merge::merge_patch;
use sampan_api::{
    Object,
    pod_model::pod_level,
    views::{Container, LimitRangeItem, LimitRangeSpec, PersistentVolumeClaimSpec, PodSpec, ResourceRequirements},
};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Number of broken bounds that a refusal names.
const MAX_NAMED: usize = 32;

const REQUESTS: &str = ResourceRequirements::REQUESTS.name;
const LIMITS: &str = ResourceRequirements::LIMITS.name;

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

    let mut spec = object.field_value("spec");
    if before.is_some_and(|before| resources(&before.field_value("spec")).eq(resources(&spec))) {
        return Ok(());
    }

    let ranges = Vec::from_iter(
        ranges
            .iter()
            .map(|range| (&range.metadata.name, range.field_value("spec"))),
    );
    let limits = || {
        ranges
            .iter()
            .flat_map(|(name, range)| LimitRangeSpec::new(range).limits().iter().map(move |item| (name, item)))
    };

    let is_pod = object.kind == "Pod";
    if is_pod && before.is_none() {
        for (name, item) in limits() {
            add_defaults(&mut spec, item).map_err(|why| LimitViolation(format!("{why} (LimitRange {name})")))?;
        }
        if has_own_amounts(PodSpec::new(&spec), level)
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
        let found = broken_bounds(item, &spec, is_pod, level);
        broken.extend(found.into_iter().map(|why| format!("{why} (LimitRange {name})")));
    }

    match Vec::from_iter(broken.into_iter().take(MAX_NAMED)).as_slice() {
        [] => Ok(()),
        [one] => Err(LimitViolation(one.clone())),
        several => Err(LimitViolation(format!("[{}]", several.join(", ")))),
    }
}

fn resources(spec: &Value) -> impl Iterator<Item = ResourceRequirements<'_>> {
    let spec = PodSpec::new(spec);
    containers(spec).map(Container::resources).chain([spec.resources()])
}

fn add_defaults(pod: &mut Value, item: LimitRangeItem<'_>) -> Result<(), LimitViolation> {
    for field in [PodSpec::CONTAINERS, PodSpec::INIT_CONTAINERS] {
        for container in pod
            .get_mut(field.name)
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten()
        {
            add_container_defaults(container, item)?;
        }
    }
    Ok(())
}

fn add_container_defaults(container: &mut Value, item: LimitRangeItem<'_>) -> Result<(), LimitViolation> {
    for (list, defaults) in [(REQUESTS, item.default_request()), (LIMITS, item.default())] {
        for (name, default) in defaults.iter() {
            let resources = Container::new(container).resources();
            if amount(resources, list, name).is_some() {
                continue;
            }

            if amount(resources, REQUESTS, name) > millis(default) {
                let container = &container[Container::NAME];
                return Err(LimitViolation(format!(
                    "container {container} requests more {name} than the default limit {default}: set a limit"
                )));
            }

            merge_patch(container, &json!({"resources": {list: {name: default}}}));
        }
    }
    Ok(())
}

/// Returns the bounds of an item that the spec of a pod or claim breaks.
fn broken_bounds(item: LimitRangeItem<'_>, spec: &Value, is_pod: bool, level: u64) -> Vec<String> {
    let pod = PodSpec::new(spec);
    match item.type_() {
        LimitRangeItem::TYPE_CONTAINER => containers(pod)
            .flat_map(|one| check(item, |list, name| amount(one.resources(), list, name)))
            .take(MAX_NAMED)
            .collect(),
        LimitRangeItem::TYPE_POD if is_pod => check(item, |list, name| {
            Some(pod_amount(pod, list, name, level)).filter(|sum| *sum > 0)
        }),
        LimitRangeItem::TYPE_PERSISTENT_VOLUME_CLAIM if !is_pod => {
            let claim = PersistentVolumeClaimSpec::new(spec);
            check(item, |list, name| claim_amount(claim, list, name))
        }
        _ => Vec::new(),
    }
}

/// Returns the bounds of an item that are broken, each once. `amount` returns an entry of the `requests` or `limits`.
fn check(item: LimitRangeItem<'_>, amount: impl Fn(&str, &str) -> Option<i64>) -> Vec<String> {
    let of = item.type_();
    let upper = if of == LimitRangeItem::TYPE_PERSISTENT_VOLUME_CLAIM {
        "request"
    } else {
        "limit"
    };

    let mut broken = Vec::new();
    for (bounds, word, required) in [(item.min(), "minimum", "request"), (item.max(), "maximum", upper)] {
        for (name, quantity) in bounds.iter() {
            let bound = millis(quantity).unwrap_or(0);
            let allowed = if word == "minimum" { bound..=i64::MAX } else { 0..=bound };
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

    for (name, quantity) in item.max_limit_request_ratio().iter() {
        let [request, limit] = [REQUESTS, LIMITS].map(|list| amount(list, name).unwrap_or(0));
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
