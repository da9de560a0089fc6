//! Finds the objects whose status a change affects, through the snapshot's indexes of fields.
//!
//! A deleted object no longer says what it referred to. A key without a name then stands for all objects of its resource.
use crate::objects::{Objects, PLUGINS};
use gateway_model::{
    Cluster, GATEWAYS, GRANTS, GRPC_ROUTES, HTTP_ROUTES, LISTENER_SETS, ROUTES, TLS_POLICIES, parents,
};
use sampan_sdk::{
    controller::{Key, Plan, Query},
    views::PluginSpec,
};

/// The suffix of the resource in a key that counts the routes of a Gateway or ListenerSet.
pub const COUNT: &str = "/count";

/// The delay within which changes are handled together.
const DELAY_MS: u64 = 100;

/// The routes that have filters.
const FILTERED: [&str; 2] = [HTTP_ROUTES, GRPC_ROUTES];

pub fn all(plan: &mut Plan, resource: &str) {
    plan.requeue_after(&Key::new(resource, "", ""), DELAY_MS);
}

/// Requeues the objects of a key without a name.
pub fn expand(plan: &mut Plan, key: &Key, objects: &Objects<'_>) {
    let counted = key.resource.strip_suffix(COUNT);
    for found in objects.keys(Query::all(counted.unwrap_or(&key.resource))) {
        match counted {
            Some(_) => count(plan, &found, objects),
            None => plan.requeue_after(&found, 0),
        }
    }
}

fn by_field(resources: &[&str], path: &str, value: &str) -> Vec<Query> {
    resources
        .iter()
        .map(|resource| Query::all(resource).with_field(path, value))
        .collect()
}

/// Returns the queries for the routes with a parent of this name, in any namespace.
pub fn by_parent(parent: &Key) -> Vec<Query> {
    by_field(&ROUTES, "spec.parentRefs.name", &parent.name)
}

/// Returns the queries for the routes with this value in a field of a reference to a backend.
pub fn by_backend(field: &str, value: &str) -> Vec<Query> {
    let mut queries = by_field(&ROUTES, &format!("spec.rules.backendRefs.{field}"), value);
    queries.extend(by_field(
        &FILTERED,
        &format!("spec.rules.filters.requestMirror.backendRef.{field}"),
        value,
    ));
    queries
}

/// Requeues the count of a parent's routes. It reads them all, so it waits a millisecond for each.
pub fn count(plan: &mut Plan, parent: &Key, objects: &Objects<'_>) {
    let routes: usize = by_parent(parent)
        .iter()
        .map(|query| objects.snapshot.count(query))
        .sum();
    let key = Key::new(&format!("{}{COUNT}", parent.resource), &parent.namespace, &parent.name);
    plan.requeue_after(&key, DELAY_MS + routes as u64);
}

fn requeue(plan: &mut Plan, queries: Vec<Query>, objects: &Objects<'_>) {
    for key in queries.into_iter().flat_map(|query| objects.keys(query)) {
        plan.requeue_after(&key, 0);
    }
}

/// Requeues the routes of a Gateway or ListenerSet.
pub fn routes(plan: &mut Plan, parent: &Key, objects: &Objects<'_>) {
    requeue(plan, by_parent(parent), objects);
}

/// Requeues the objects that may refer to one without a status of this controller.
pub fn referrers(plan: &mut Plan, key: &Key, objects: &Objects<'_>) {
    let named = |resource, path| Query::all(resource).with_field(path, &key.name);
    let queries = match key.resource.as_str() {
        "services" => {
            let gateways = objects.keys(Query::in_namespace(GATEWAYS, &key.namespace));
            if let Some(gateway) = gateways.iter().find(|gateway| parents::service_of(gateway) == *key) {
                plan.requeue_after(gateway, 0);
            }
            by_backend("name", &key.name)
        }
        "secrets" => vec![
            named(GATEWAYS, "spec.tls.backend.clientCertificateRef.name"),
            named(GATEWAYS, "spec.listeners.tls.certificateRefs.name"),
            named(LISTENER_SETS, "spec.listeners.tls.certificateRefs.name"),
        ],
        "configmaps" => vec![
            named(GATEWAYS, "spec.tls.frontend.default.validation.caCertificateRefs.name"),
            named(
                GATEWAYS,
                "spec.tls.frontend.perPort.tls.validation.caCertificateRefs.name",
            ),
            named(TLS_POLICIES, "spec.validation.caCertificateRefs.name"),
        ],
        "namespaces" => {
            let selected = ROUTES.iter().chain(&[LISTENER_SETS]);
            selected
                .map(|resource| Query::in_namespace(resource, &key.name))
                .collect()
        }
        GRANTS => {
            all(plan, GATEWAYS);
            by_backend("namespace", &key.namespace)
        }
        PLUGINS
            if objects
                .get(key)
                .is_none_or(|plugin| PluginSpec::new(plugin.spec()).world() == "filter") =>
        {
            by_field(&FILTERED, "spec.rules.filters.type", "ExtensionRef")
        }
        _ => Vec::new(),
    };

    requeue(plan, queries, objects);
}
