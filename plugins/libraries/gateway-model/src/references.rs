//! Follows references to Services, Secrets and ConfigMaps, into other namespaces only with a ReferenceGrant.
use crate::{Cluster, GRANTS, GROUP, Problem, items, kind, text};
use sampan_sdk::{
    Value,
    controller::{Key, Object},
};

/// Returns the key that a reference names, permitted or not.
pub fn key(resource: &str, from: &Object, reference: &Value) -> Key {
    let namespace = reference["namespace"].as_str().unwrap_or(&from.key.namespace);
    Key::new(resource, namespace, text(&reference["name"]))
}

/// Returns the key of an object of the kind `wanted`. A reference to another kind is refused with the reason `wrong_kind`.
pub fn follow(
    from: &Object,
    reference: &Value,
    wanted: &str,
    wrong_kind: &'static str,
    cluster: &dyn Cluster,
) -> Result<Key, Problem> {
    let target = key(&format!("{}s", wanted.to_ascii_lowercase()), from, reference);
    let Key { namespace, name, .. } = &target;
    let (group, named) = (text(&reference["group"]), reference["kind"].as_str().unwrap_or(wanted));
    if !group.is_empty() || named != wanted {
        let message = format!("{name} is a {named} of the group \"{group}\", but must be a {wanted} of the group \"\"");
        return Err(Problem::new(wrong_kind, &message));
    }
    let (own_kind, own_namespace) = (kind(from), &from.key.namespace);
    let is_source =
        |one: &Value| one["group"] == GROUP && one["kind"] == own_kind && one["namespace"] == *own_namespace;
    let is_target = |one: &Value| {
        text(&one["group"]).is_empty() && one["kind"] == wanted && (one["name"].is_null() || one["name"] == *name)
    };
    let permits = |spec: &Value| items(&spec["from"]).iter().any(is_source) && items(&spec["to"]).iter().any(is_target);
    if namespace == own_namespace
        || cluster
            .list(GRANTS, namespace)
            .iter()
            .any(|grant| permits(grant.spec()))
    {
        return Ok(target);
    }
    let message = format!("{wanted} {name} needs a ReferenceGrant in {namespace}, from {own_kind}s of {own_namespace}");
    Err(Problem::new("RefNotPermitted", &message))
}
