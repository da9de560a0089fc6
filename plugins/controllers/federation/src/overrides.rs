//! Applies the `overrideRules` of a policy to the manifest for one member.
use crate::{
    members,
    policy::{OverrideRule, Policy},
    problem::Problem,
    templates,
};
use federation_model::views::ResourceSelector;
use sampan_sdk::{controller::Object, views::kind_of};
use serde_json::Value;

/// The fields that say which object a manifest is, and those that the controller and the worker write into.
const FIXED: [&str; 7] = [
    "/apiVersion",
    "/kind",
    "/metadata",
    "/metadata/name",
    "/metadata/namespace",
    "/metadata/labels",
    "/spec",
];

/// Applies the rules that match a template and a member, in their order.
pub fn apply(policy: &Policy, template: &Object, cluster: &Object, manifest: &mut Value) -> Result<(), Problem> {
    let applies = |rule: &&OverrideRule| {
        let mut selectors = rule.resource_selectors.iter().map(ResourceSelector::new);
        members::matches(&rule.target_cluster, cluster) && selectors.any(|one| templates::selects(one, template))
    };
    let rules = policy.spec.override_rules.iter().filter(applies);
    for overrider in rules.flat_map(|rule| &rule.overriders.plaintext) {
        let operator = overrider.operator.as_str();
        let path = overrider.path.as_str();
        if FIXED.contains(&path) || patch(manifest, operator, path, overrider.value.clone()).is_none() {
            let kind = kind_of(&template.json);
            let name = template.name();
            let message = format!("{}: cannot {operator} {path} in {kind} {name}", cluster.name());
            return Err(Problem::new("OverrideFailed", &message));
        }
    }
    Ok(())
}

/// Carries out `add`, `replace` or `remove` of a JSON patch (RFC 6902); `None` if the path does not exist.
fn patch(manifest: &mut Value, operator: &str, path: &str, value: Value) -> Option<()> {
    let (parent, last) = path.rsplit_once('/')?;
    let name = last.replace("~1", "/").replace("~0", "~");
    match (operator, manifest.pointer_mut(parent)?) {
        ("replace", parent) => *parent.pointer_mut(&format!("/{last}"))? = value,
        ("add", Value::Object(fields)) => drop(fields.insert(name, value)),
        ("add", Value::Array(list)) if name == "-" => list.push(value),
        ("add", Value::Array(list)) => list.insert(name.parse().ok().filter(|at| *at <= list.len())?, value),
        ("remove", Value::Object(fields)) => drop(fields.remove(&name)?),
        ("remove", Value::Array(list)) => drop(list.remove(name.parse().ok().filter(|at| *at < list.len())?)),
        _ => return None,
    }
    Some(())
}
