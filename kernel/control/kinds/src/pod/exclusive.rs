//! Rules of the resources that containers do not share: huge pages, and extended resources such as devices.
use crate::{Causes, Document, FieldValue};
use sampan_api::{ApiError, quantity};
use serde_json::Value;
use std::fmt::Arguments;

pub(super) fn amount(value: &Value) -> Option<i64> {
    value.as_i64().or_else(|| quantity::units(value.as_str()?).ok())
}

fn page_size(text: &str) -> Option<i64> {
    quantity::units(text).ok().filter(|size| *size > 0)
}

/// Checks the huge pages in the `resources` of the pod or container at `at`.
pub(super) fn huge_pages(at: Arguments<'_>, resources: &Value, causes: &mut Causes) {
    let (mut has_pages, mut has_others) = (false, false);
    for list in ["requests", "limits"] {
        for (name, value) in resources[list].entries() {
            has_others |= name == "cpu" || name == "memory";
            let Some(size) = name.strip_prefix("hugepages-") else {
                continue;
            };
            has_pages |= amount(value) != Some(0);
            let field = format!("{at}.resources.{list}[{name}]");
            if page_size(size).is_none_or(|size| amount(value).unwrap_or(0) % size != 0) {
                causes.add(field, format!("{value} is not positive integer multiple of {name}"));
            } else if resources["limits"][name].is_null() {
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

fn differs_from_limit(resources: &Value, name: &str, request: &Value) -> Option<String> {
    let limit = resources["limits"].get(name)?;
    (amount(limit) != amount(request)).then(|| format!("must be equal to {name} limit of {limit}"))
}

/// Checks the medium of the volume at `at`.
pub(super) fn medium(at: &str, volume: &Value, causes: &mut Causes) {
    let medium = volume["emptyDir"]["medium"].text();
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
    if !pod.may_mention("spec", "limits") {
        return Ok(());
    }
    let mut causes = Causes::default();
    for list in ["initContainers", "containers"] {
        for (number, container) in pod["spec"][list].indexed() {
            let resources = &container["resources"];
            let requests = resources["requests"].entries();
            for (name, request) in requests.filter(|(name, _)| name.contains('/') && !name.contains("kubernetes.io/")) {
                let is_lower = amount(request) < amount(&resources["limits"][name]);
                if is_lower && let Some(message) = differs_from_limit(resources, name, request) {
                    causes.add(format!("spec.{list}[{number}].resources.requests[{name}]"), message);
                }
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
