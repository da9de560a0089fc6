//! Warns of mistakes that no status shows: a class or parent that does not exist, a backend without consent, annotations without
//! effect, and wide source ranges.
use crate::objects::Objects;
use gateway_model::{
    CLASSES, Cluster, GATEWAYS, GRANTS, GROUP, LISTENER_SETS, ObjectRef, annotations, backends,
    parents::{self, Parent},
    views::{GatewaySpec, ListenerSetSpec, RouteSpec},
};
use network_annotations::{backends::refusal_of_name, service};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Plan},
};

/// The suffix of the resource in a key that warns.
pub const WARN: &str = "/warn";

/// Delay before a warning: objects are usually created together, in any order.
const DELAY_MS: u64 = 5000;

/// The reason and the message of an event.
type Warning = (&'static str, String);

fn missing_class(gateway: &Object, objects: &Objects<'_>) -> Option<Warning> {
    let name = GatewaySpec::new(gateway.spec()).gateway_class_name();
    let message = format!("GatewayClass \"{name}\" not found: Sampan's is \"sampan\"");
    objects
        .get(&Key::new(CLASSES, "", name))
        .is_none()
        .then_some(("ClassMissing", message))
}

fn missing_parent(object: &Object, reference: &Value, objects: &Objects<'_>) -> Option<Warning> {
    let (group, kind) = match ObjectRef::read(reference) {
        Ok(one) => (one.group.unwrap_or(GROUP), one.kind.unwrap_or("Gateway")),
        Err(problem) => return Some(("ParentMissing", problem.message)),
    };
    // Meshes have parents of other kinds.
    let is_misspelt =
        (group == GROUP && kind != "Service") || ["gateway", "listenerset"].contains(&&*kind.to_ascii_lowercase());
    let message = match parents::key(object, reference) {
        Some(key) if objects.get(&key).is_none() => {
            format!(
                "{} \"{}\" not found in the namespace {}",
                key.resource, key.name, key.namespace
            )
        }
        None if is_misspelt => format!(
            "a parent has the kind \"{kind}\" and the group \"{group}\": expected Gateway (for a route also ListenerSet) \
             and {GROUP}"
        ),
        _ => return None,
    };
    Some(("ParentMissing", message))
}

/// Finds a backend whose `externalName` leads to a Service that has not consented.
fn forbidden_backend(route: &Object, objects: &Objects<'_>) -> Option<Warning> {
    let service = |namespace: &str, name: &str| Some(objects.get(&Key::new("services", namespace, name))?.json.clone());
    let grants = |namespace: &str| Vec::from_iter(objects.list(GRANTS, namespace).iter().map(|one| one.spec().clone()));
    let message = backends::services(route).find_map(|Key { namespace, name, .. }| {
        let cause = refusal_of_name(&namespace, &format!("{name}.{namespace}.svc"), &service, &grants)?;
        Some(format!(
            "requests for Service \"{name}\" get status 503, because {cause}"
        ))
    })?;

    let is_served = parents::of_route(route).any(|key| Parent::get(&key, objects).is_some());
    is_served.then_some(("BackendForbidden", message))
}

fn ignored_annotation(object: &Object, objects: &Objects<'_>) -> Option<Warning> {
    let is_misplaced =
        |(key, value): &(&str, &str)| service::is_honoured(key) && annotations::for_service(object)[*key] != *value;
    let (key, _) = network_annotations::of(&object.json).find(is_misplaced)?;
    let message = format!(
        "{key} has no effect in metadata.annotations: {}",
        annotations::MOVE_TO_INFRASTRUCTURE
    );
    let mut candidates = parents::of_route(object).chain([object.key.clone()]);
    let is_served = candidates.any(|key| Parent::get(&key, objects).is_some());
    is_served.then_some(("AnnotationIgnored", message))
}

/// Finds source ranges that admit more clients than they seem to.
fn wide_ranges(gateway: &Object, objects: &Objects<'_>) -> Option<Warning> {
    let ranges = annotations::for_service(gateway)[service::SOURCE_RANGES].as_str()?;
    Parent::get(&gateway.key, objects)?;
    let problem = if network_annotations::list(ranges).next().is_none() {
        "is empty, and keeps no client out: give it a value, or remove it".to_owned()
    } else {
        let range = network_annotations::list(ranges).find(|range| network_annotations::has_host_bits(range))?;
        format!("has {range:.64}, which admits its whole network: write the network's address, or a longer prefix")
    };
    Some(("SourceRangesWide", format!("{} {problem}", service::SOURCE_RANGES)))
}

fn find(object: &Object, objects: &Objects<'_>) -> impl Iterator<Item = Warning> {
    let of_parent = |reference| missing_parent(object, reference, objects);
    let missing = match object.key.resource.as_str() {
        GATEWAYS if Parent::get(&object.key, objects).is_some() => None,
        GATEWAYS => missing_class(object, objects),
        LISTENER_SETS => of_parent(ListenerSetSpec::new(object.spec()).parent_ref()),
        _ => RouteSpec::new(object.spec()).parent_refs().iter().find_map(of_parent),
    };
    missing
        .into_iter()
        .chain(forbidden_backend(object, objects))
        .chain(ignored_annotation(object, objects))
        .chain(wide_ranges(object, objects))
}

pub fn warn_later(plan: &mut Plan, object: &Object, objects: &Objects<'_>) {
    if find(object, objects).next().is_some() {
        let Key {
            resource,
            namespace,
            name,
        } = &object.key;
        plan.requeue_after(&Key::new(&format!("{resource}{WARN}"), namespace, name), DELAY_MS);
    }
}

pub fn warn(plan: &mut Plan, key: &Key, objects: &Objects<'_>) {
    if let Some(object) = objects.get(key) {
        for (reason, message) in find(&object, objects) {
            plan.warning(&object, reason, message);
        }
    }
}
