//! Writes the status of a route, and counts the routes of listeners.
use crate::{
    conditions::{Conditions, own_entries, replace_entries},
    objects::Objects,
    status::{ParentStatus, StatusEntry},
    triggers::{self, COUNT},
    warnings,
};
use gateway_model::{
    CONTROLLER, Cluster, GATEWAYS, LISTENER_SETS, TLS_POLICIES,
    parents::{self, Parent},
    routes,
};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Plan},
    pod_model::conditions,
    serde_json::json,
};

/// The API's limit of `status.parents`.
const MAX_PARENTS: usize = 32;

pub fn reconcile(plan: &mut Plan, key: &Key, objects: &Objects<'_>) {
    triggers::all(plan, TLS_POLICIES);
    let Some(route) = objects.get(key) else {
        triggers::all(plan, &format!("{GATEWAYS}{COUNT}"));
        return triggers::all(plan, &format!("{LISTENER_SETS}{COUNT}"));
    };
    warnings::warn_later(plan, &route, objects);

    let mut entries = Vec::new();
    for resolved in routes::resolve(&route, objects) {
        let before = own_entries(&route, "parents").find(|entry| entry.parent_ref() == resolved.reference);
        let mut conditions = Conditions::new(&route, before.map_or(&Value::Null, StatusEntry::json), objects);
        conditions.unless("Accepted", resolved.refusal.as_ref());
        conditions.unless("ResolvedRefs", resolved.unresolved.as_ref());
        conditions.only_with("PartiallyInvalid", resolved.partially_invalid.as_ref());
        entries
            .push(json!({"parentRef": resolved.reference, "controllerName": CONTROLLER, "conditions": conditions.all}));
    }

    // The new status triggers this again, for the new parents.
    for (parent, _) in accepting_parents(&route) {
        triggers::count(plan, &parent, objects);
    }
    replace_entries(plan, &route, "parents", entries, MAX_PARENTS);
}

/// Returns the parents that have accepted a route, each with its reference.
pub fn accepting_parents(route: &Object) -> impl Iterator<Item = (Key, &Value)> {
    let accepted = own_entries(route, "parents").filter(|entry| conditions::is_true(entry.json(), "Accepted"));
    accepted.filter_map(|entry| Some((parents::key(route, entry.parent_ref())?, entry.parent_ref())))
}

/// Writes `attachedRoutes` of the listeners of a Gateway or ListenerSet.
pub fn count(plan: &mut Plan, key: &Key, objects: &Objects<'_>) {
    let Some(parent) = Parent::get(key, objects) else {
        return;
    };

    let listeners = ParentStatus::new(parent.object.status()).listeners();
    let mut counts = vec![0; listeners.len()];
    let queries = triggers::by_parent(key).into_iter();
    for route in queries.flat_map(|query| {
        objects
            .snapshot
            .list(&query.only(&["kind", "spec.hostnames", "status"]))
    }) {
        let references = accepting_parents(&route).filter(|(parent, _)| parent == key);
        let attachments = references.flat_map(|(_, one)| parent.attach(&route, one, objects).unwrap_or_default());
        let names = Vec::from_iter(attachments.map(|one| one.listener));
        for (listener, count) in listeners.iter().zip(&mut counts) {
            *count += u32::from(names.contains(&listener.name().unwrap_or_default()));
        }
    }

    let mut listeners = listeners.as_slice().to_vec();
    for (listener, count) in listeners.iter_mut().zip(counts) {
        listener["attachedRoutes"] = count.into();
    }
    plan.patch_status(&parent.object, json!({"listeners": listeners}));
}
