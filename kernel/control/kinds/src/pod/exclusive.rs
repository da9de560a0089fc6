//! Rules of the resources that containers do not share: huge pages, and extended resources such as devices.
use super::lists::{containers_in, requests_and_limits};
use crate::{Causes, Document};
use sampan_api::{
    ApiError, quantity,
    views::{Pod, PodSpec, ResourceRequirements, Volume},
};
use serde_json::Value;
use std::fmt::Arguments;

pub(super) fn amount(value: &Value) -> Option<i64> {
    value.as_i64().or_else(|| quantity::units(value.as_str()?).ok())
}

/// Returns true for the name of an extended resource.
pub(super) fn is_device(name: &str) -> bool {
    name.contains('/') && !name.contains("kubernetes.io/")
}

fn page_size(text: &str) -> Option<i64> {
    quantity::units(text).ok().filter(|size| *size > 0)
}

/// Checks the huge pages in the `resources` of the pod or container at `at`.
pub(super) fn huge_pages(at: Arguments<'_>, resources: ResourceRequirements<'_>, causes: &mut Causes) {
    let mut has_pages = false;
    let mut has_others = false;
    for (list, amounts) in requests_and_limits(resources) {
        for (name, value) in amounts.iter() {
            has_others |= name == "cpu" || name == "memory";
            let Some(size) = name.strip_prefix("hugepages-") else {
                continue;
            };
            has_pages |= amount(value) != Some(0);

            let field = format!("{at}.resources.{list}[{name}]");
            if page_size(size).is_none_or(|size| amount(value).unwrap_or(0) % size != 0) {
                causes.add(field, format!("{value} is not positive integer multiple of {name}"));
            } else if resources.limits().get(name).is_none_or(Value::is_null) {
                causes.add(field, "Limit must be set for non overcommitable resources");
            } else if let Some(message) = differs_from_limit(resources, name, value) {
                causes.add(field, message);
            }
        }
    }

    if has_pages && !has_others {
        causes.add(format!("{at}.resources"), "HugePages require cpu or memory");
    }
}

fn differs_from_limit(resources: ResourceRequirements<'_>, name: &str, request: &Value) -> Option<String> {
    let limit = resources.limits().get(name)?;
    (amount(limit) != amount(request)).then(|| format!("must be equal to {name} limit of {limit}"))
}

/// Checks the medium of the volume at `at`.
pub(super) fn medium(at: &str, volume: Volume<'_>, causes: &mut Causes) {
    let medium = volume.empty_dir().medium();
    let has_size = medium.strip_prefix("HugePages-").and_then(page_size).is_some();
    if !has_size && !matches!(medium, "" | "Memory" | "HugePages") {
        let message = format!("unknown medium \"{medium}\": expected Memory, HugePages, HugePages-SIZE or none");
        causes.add(format!("{at}.emptyDir.medium"), message);
    }
}

/// Checks that a new pod requests the devices in its limits: nodes assign by limits, while the scheduler and quotas count
/// requests. Stored pods may break this rule.
///
/// # Errors
/// With each request that is lower.
pub(super) fn admit(pod: &Document) -> Result<(), ApiError> {
    if !pod.may_mention(Pod::SPEC.name, ResourceRequirements::LIMITS.name) {
        return Ok(());
    }

    let spec = pod.get(Pod::SPEC);
    let containers = containers_in(spec, PodSpec::INIT_CONTAINERS).chain(containers_in(spec, PodSpec::CONTAINERS));
    let mut causes = Causes::default();
    for (place, container) in containers {
        let resources = container.resources();
        for (name, request) in resources.requests().iter().filter(|(name, _)| is_device(name)) {
            let is_lower = amount(request) < resources.limits().get(name).and_then(amount);
            if is_lower && let Some(message) = differs_from_limit(resources, name, request) {
                causes.add(format!("spec.{place}.resources.requests[{name}]"), message);
            }
        }
    }
    causes.conclude(pod)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::validate::manifest;
    use serde_json::json;

    #[test]
    fn huge_pages_and_devices_are_not_overcommitted() {
        let (pages, gpu) = ("hugepages-2Mi", "example.com/gpu");
        for (limits, requests, medium, expected) in [
            (
                json!({pages: "4Mi", gpu: "1"}),
                json!({"cpu": "1", gpu: "1"}),
                "HugePages-2Mi",
                "accepted",
            ),
            (json!({pages: "3Mi"}), json!({"cpu": "1"}), "", "multiple of"),
            (json!({pages: "4Mi"}), json!({}), "", "require cpu or memory"),
            (json!({"cpu": "1"}), json!({pages: "4Mi"}), "", "Limit must be set"),
            (json!({pages: "4Mi"}), json!({"cpu": "1", pages: "2Mi"}), "", "equal"),
            (json!({gpu: "1"}), json!({gpu: "0"}), "", "equal"),
            (json!({}), json!({}), "HugePages-", "unknown medium"),
        ] {
            let container = json!({"name": "c", "image": "i", "resources": {"limits": limits, "requests": requests}});
            let spec = json!({"containers": [container], "volumes": [{"name": "v", "emptyDir": {"medium": medium}}]});
            let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": spec});
            let checked = manifest(pod.to_string().as_bytes()).and_then(|(pod, _)| admit(&pod));
            let found = checked.map_or_else(|error| format!("{error:?}"), |()| "accepted".to_owned());
            assert!(found.contains(expected), "{pod}: {found}");
        }
    }
}
