//! Rules that only ephemeral containers have.
use super::{add, containers, list};
use crate::Cause;
use serde_json::Value;
use std::collections::HashSet;

/// Checks the ephemeral containers of a pod's spec; `path` is its position in the object.
pub(super) fn containers(path: &str, spec: &Value, is_template: bool, causes: &mut Vec<Cause>) {
    let others = list(&spec["containers"]).chain(list(&spec["initContainers"]));
    let others: HashSet<&str> = others.filter_map(|(_, other)| other["name"].as_str()).collect();
    for (number, container) in list(&spec["ephemeralContainers"]) {
        let at = format!("{path}.ephemeralContainers[{number}]");
        if is_template {
            return add(
                at,
                "is not allowed in a pod template: add it to a pod with `sampan debug`",
                causes,
            );
        }
        containers::variables(&at, container, causes);
        let target = container["targetContainerName"].as_str().unwrap_or_default();
        if !target.is_empty() && !others.contains(target) {
            let message = format!("\"{target}\" is not a container or init container of the pod");
            add(format!("{at}.targetContainerName"), message, causes);
        }
        for (number, mount) in list(&container["volumeMounts"]) {
            for field in ["subPath", "subPathExpr"] {
                if mount[field].as_str().is_some_and(|path| !path.is_empty()) {
                    let message = "cannot be set for an ephemeral container: mount the whole volume";
                    add(format!("{at}.volumeMounts[{number}].{field}"), message, causes);
                }
            }
        }
    }
}
