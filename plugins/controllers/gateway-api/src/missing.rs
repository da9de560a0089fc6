//! Warns of an object whose class or parent does not exist. It is no controller's, so none writes its status.
use crate::objects::Objects;
use gateway_model::{CLASSES, Cluster, GATEWAYS, LISTENER_SETS, parents, text};
use sampan_sdk::controller::{Key, Object, Plan};

/// The suffix of the resource in a key that warns.
pub const WARN: &str = "/warn";

/// Delay before a warning: objects are usually created together, in any order.
const DELAY_MS: u64 = 5000;

fn first_missing(object: &Object, objects: &Objects<'_>) -> Option<Key> {
    let named = match object.key.resource.as_str() {
        GATEWAYS => vec![Key::new(CLASSES, "", text(&object.spec()["gatewayClassName"]))],
        LISTENER_SETS => Vec::from_iter(parents::gateway_of(object)),
        _ => parents::of_route(object).collect(),
    };
    named.into_iter().find(|key| objects.get(key).is_none())
}

pub fn warn_later(plan: &mut Plan, object: &Object, objects: &Objects<'_>) {
    if first_missing(object, objects).is_some() {
        let Key {
            resource,
            namespace,
            name,
        } = &object.key;
        plan.requeue_after(&Key::new(&format!("{resource}{WARN}"), namespace, name), DELAY_MS);
    }
}

pub fn warn(plan: &mut Plan, key: &Key, objects: &Objects<'_>) {
    if let Some(object) = objects.get(key)
        && let Some(Key {
            resource,
            namespace,
            name,
        }) = first_missing(&object, objects)
    {
        let (reason, message) = match resource.as_str() {
            CLASSES => (
                "ClassMissing",
                format!("GatewayClass \"{name}\" not found: Sampan's is \"sampan\""),
            ),
            _ => (
                "ParentMissing",
                format!("{resource} \"{name}\" not found in the namespace {namespace}"),
            ),
        };
        plan.warning(&object, reason, message);
    }
}
