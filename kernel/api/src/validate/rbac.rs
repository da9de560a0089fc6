//! Rules of roles and bindings.
use super::{add, list, names::bad_name, network, one_of};
use crate::{Cause, rbac::GROUP};
use serde_json::Value;

/// Limit of the name of a role or a binding in bytes.
const MAX_NAME_BYTES: usize = 512;

/// Returns why a text cannot be the name of a role or a binding. Any segment of a URL's path can, such as `system:node`.
pub(super) fn wrong_name(name: &str) -> Option<String> {
    let is_wrong = matches!(name, "" | "." | "..")
        || name.len() > MAX_NAME_BYTES
        || name.contains(|letter: char| matches!(letter, '/' | '%') || letter.is_control());
    is_wrong.then(|| {
        format!(
            "{name:?} is not a valid name: 1 to {MAX_NAME_BYTES} bytes without '/' and '%', and not \".\" or \"..\""
        )
    })
}

/// Checks a Role, or a ClusterRole.
pub(super) fn role(role: &Value, namespaced: bool, causes: &mut Vec<Cause>) {
    for (number, rule) in list(&role["rules"]) {
        let has = |field: &str| list(&rule[field]).next().is_some();
        let mut wrong = |field: &str, message: &str| add(format!("rules[{number}].{field}"), message, causes);
        if !has("verbs") {
            wrong("verbs", "required: at least one verb");
        }
        if !has("nonResourceURLs") {
            if !has("apiGroups") {
                wrong("apiGroups", "required: at least one API group; \"\" is the core group");
            }
            if !has("resources") {
                wrong("resources", "required: at least one resource");
            }
        } else if namespaced {
            wrong(
                "nonResourceURLs",
                "namespaced rules cannot apply to non-resource URLs: use a ClusterRole",
            );
        } else if has("apiGroups") || has("resources") || has("resourceNames") {
            wrong(
                "nonResourceURLs",
                "rules cannot apply to both regular resources and non-resource URLs: split the rule",
            );
        }
    }
    let (aggregation, field) = (&role["aggregationRule"], "aggregationRule.clusterRoleSelectors");
    if namespaced || aggregation.is_null() {
        return;
    }
    if list(&aggregation["clusterRoleSelectors"]).next().is_none() {
        add(field.to_owned(), "required: at least one selector", causes);
    }
    for (number, selector) in list(&aggregation["clusterRoleSelectors"]) {
        network::selector(format!("{field}[{number}]"), selector, causes);
    }
}

/// Checks a RoleBinding, or a ClusterRoleBinding.
pub(super) fn binding(binding: &Value, namespaced: bool, causes: &mut Vec<Cause>) {
    let role = &binding["roleRef"];
    let kinds: &[&str] = if namespaced {
        &["Role", "ClusterRole"]
    } else {
        &["ClusterRole"]
    };
    kind_and_group("roleRef", role, kinds, GROUP, causes);
    if let Some(message) = wrong_name(role["name"].as_str().unwrap_or_default()) {
        add("roleRef.name".to_owned(), message, causes);
    }
    for (number, subject) in list(&binding["subjects"]) {
        let at = format!("subjects[{number}]");
        let text = |field: &str| subject[field].as_str().unwrap_or_default();
        let is_account = text("kind") == "ServiceAccount";
        let group = if is_account { "" } else { GROUP };
        kind_and_group(&at, subject, &["ServiceAccount", "User", "Group"], group, causes);
        if text("name").is_empty() {
            add(format!("{at}.name"), "required", causes);
        } else if is_account && !super::is_name(text("name")) {
            add(format!("{at}.name"), bad_name(text("name")), causes);
        }
        if is_account && !namespaced && text("namespace").is_empty() {
            add(format!("{at}.namespace"), "required for a ServiceAccount", causes);
        }
    }
}

/// Checks the kind of a reference, and its API group, which may be left to the default.
fn kind_and_group(at: &str, reference: &Value, kinds: &[&str], group: &str, causes: &mut Vec<Cause>) {
    super::required_one_of(format!("{at}.kind"), &reference["kind"], kinds, causes);
    if reference["apiGroup"] != "" {
        one_of(&format!("{at}.apiGroup"), &reference["apiGroup"], &[group], causes);
    }
}
