//! The subresource `resize` of pods: changes the CPU and memory of containers, by Kubernetes' rules.
//!
//! The state checks the new amounts against the node, the quotas and the LimitRanges when it applies the write.
use crate::features::{self, Feature};
use sampan_api::{ApiError, Cause, Object, json::items, quantity, schema, validate};
use sampan_state::Snapshot;
use serde_json::Value;

const LISTS: [&str; 2] = ["containers", "initContainers"];
const FIELDS: [&str; 2] = ["resources", "resizePolicy"];
const RESOURCES: [&str; 2] = ["cpu", "memory"];

/// Returns a copy of `pod` in which each container has the `resources` and `resizePolicy` of the container with the same name
/// in `of`.
fn with_sizes(pod: &Object, of: &Object) -> Object {
    let (mut spec, given) = (pod.field_value("spec"), of.field_value("spec"));
    for list in LISTS {
        for container in spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            let given = items(&given[list])
                .iter()
                .find(|given| given["name"] == container["name"]);
            let (Some(given), Some(container)) = (given, container.as_object_mut()) else {
                continue;
            };
            for field in FIELDS {
                match given.get(field) {
                    Some(value) => container.insert(field.to_owned(), value.clone()),
                    None => container.remove(field),
                };
            }
        }
    }
    if spec == pod.field_value("spec") {
        return pod.clone();
    }
    pod.clone().with_field("spec", &spec)
}

/// Returns `stored` with the container resources and resize policies of `given`. Ignores all other fields of `given`.
///
/// # Errors
/// `Invalid` if the two have different containers.
pub fn update(stored: &Object, given: &Object) -> Result<Object, ApiError> {
    let [before, after] = [stored, given].map(|pod| pod.field_value("spec"));
    let names = |list: &Value| Vec::from_iter(items(list).iter().map(|container| container["name"].clone()));
    if let Some(list) = LISTS
        .into_iter()
        .find(|list| names(&before[list]) != names(&after[list]))
    {
        let message = "containers may not be added, removed, renamed or reordered on resize";
        return Err(validate::invalid(stored, vec![cause(format!("spec.{list}"), message)]));
    }
    Ok(with_sizes(stored, given))
}

/// Validates a resize. Returns `stored` with the resize applied: the other update rules compare `next` with that pod, so they
/// see no change of resources.
///
/// # Errors
/// `Invalid`, with each field that a resize may not change in this way; as [`features::require`].
pub fn check(stored: &Object, next: &mut Object, state: &Snapshot) -> Result<Object, ApiError> {
    features::require(state, Feature::Resize)?;
    super::admission::validate_update(stored, &next.to_json())?;
    schema::complete(next);
    let mut completed = stored.clone();
    schema::complete(&mut completed);
    let (before, after, mut causes) = (completed.field_value("spec"), next.field_value("spec"), Vec::new());
    for list in LISTS {
        for (at, (old, new)) in items(&before[list]).iter().zip(items(&after[list])).enumerate() {
            let field = format!("spec.{list}[{at}].resources");
            if list == "initContainers" && old["restartPolicy"] != "Always" && old["resources"] != new["resources"] {
                causes.push(cause(field, "resources for non-sidecar init containers are immutable"));
            } else {
                check_resources(&field, &old["resources"], &new["resources"], &mut causes);
            }
        }
    }
    let (was, would_be) = (qos_class(&before), qos_class(&after));
    if was != would_be {
        let message =
            format!("Pod QOS Class may not change as a result of resizing: it is {was}, and would be {would_be}");
        causes.push(cause("spec".to_owned(), &message));
    }
    if causes.is_empty() {
        return Ok(with_sizes(stored, next));
    }
    Err(validate::invalid(next, causes))
}

fn check_resources(field: &str, old: &Value, new: &Value, causes: &mut Vec<Cause>) {
    for list in ["requests", "limits"] {
        let field = format!("{field}.{list}");
        let mut names = [old, new]
            .into_iter()
            .filter_map(|one| one[list].as_object())
            .flat_map(|list| list.keys());
        if names.any(|name| !RESOURCES.contains(&name.as_str()) && old[list][name] != new[list][name]) {
            causes.push(cause(field, "only cpu and memory resources are mutable"));
        } else if RESOURCES
            .iter()
            .any(|name| is_set(&old[list][name]) && !is_set(&new[list][name]))
        {
            causes.push(cause(field, &format!("resource {list} cannot be removed")));
        }
    }
}

/// Returns the QoS class of a pod spec. The spec must have its defaults, and its quantities must be in canonical form.
pub fn qos_class(spec: &Value) -> &'static str {
    let (mut has_any, mut is_guaranteed) = (false, true);
    for container in LISTS.iter().flat_map(|list| items(&spec[list])) {
        for name in RESOURCES {
            let [request, limit] = ["requests", "limits"].map(|list| amount(&container["resources"][list][name]));
            has_any |= request.is_some() || limit.is_some();
            is_guaranteed &= limit.is_some() && request == limit;
        }
    }
    match (has_any, is_guaranteed) {
        (false, _) => "BestEffort",
        (true, true) => "Guaranteed",
        (true, false) => "Burstable",
    }
}

/// Returns a quantity in thousandths; `None` if it is absent or zero, since zero counts as unset.
fn amount(value: &Value) -> Option<i64> {
    Some(quantity::millis(value.as_str()?).unwrap_or(i64::MAX)).filter(|amount| *amount != 0)
}

fn is_set(value: &Value) -> bool {
    amount(value).is_some()
}

fn cause(field: String, message: &str) -> Cause {
    let message = message.to_owned();
    Cause { field, message }
}
