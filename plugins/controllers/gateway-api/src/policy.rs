//! Writes the status of a BackendTLSPolicy, for each Gateway with a route to one of its Services.
use crate::{
    conditions::{Conditions, own_entries, replace_entries},
    objects::Objects,
    route,
    status::StatusEntry,
    triggers,
};
use gateway_model::{
    CONTROLLER, Cluster, GROUP, GRPC_ROUTES, HTTP_ROUTES, Problem, TCP_ROUTES, TLS_POLICIES, UDP_ROUTES, backends,
    parents::Parent, tls,
};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Plan},
    serde_json::json,
    views::ServiceSpec,
};
use std::collections::BTreeSet;

/// The API's limit of `status.ancestors`.
const MAX_ANCESTORS: usize = 16;

pub fn reconcile(plan: &mut Plan, key: &Key, objects: &Objects<'_>) {
    let policy = objects.get(key);
    if let Some(policy) = &policy {
        let resolved = tls::Policy::new(policy, objects);
        let of_targets = tls::targets(policy).find_map(|(service, port)| target_problem(key, &service, port, objects));
        let refusal = of_targets.or(resolved.refusal);
        let entries = gateways(policy, objects).into_iter().map(|gateway| {
            let reference =
                json!({"group": GROUP, "kind": "Gateway", "namespace": gateway.namespace, "name": gateway.name});
            let before = own_entries(policy, "ancestors").find(|entry| *entry.ancestor_ref() == reference);
            let mut conditions = Conditions::new(policy, before.map_or(&Value::Null, StatusEntry::json), objects);
            conditions.unless("Accepted", refusal.as_ref());
            conditions.unless("ResolvedRefs", resolved.unresolved.as_ref());
            json!({"ancestorRef": reference, "controllerName": CONTROLLER, "conditions": conditions.all})
        });
        replace_entries(plan, policy, "ancestors", entries.collect(), MAX_ANCESTORS);
    }
    // Another policy may have won or lost a conflict, and a route may have a backend that needs this one.
    if policy.is_none() || !plan.writes.is_empty() {
        triggers::all(plan, TLS_POLICIES);
        triggers::all(plan, HTTP_ROUTES);
        triggers::all(plan, GRPC_ROUTES);
    }
}

fn target_problem(policy: &Key, service: &Key, port: &str, objects: &Objects<'_>) -> Option<Problem> {
    let has_port = |service: &Object| {
        ServiceSpec::new(service.spec())
            .ports()
            .iter()
            .any(|one| one.name() == port)
    };
    if !objects
        .get(service)
        .is_some_and(|service| port.is_empty() || has_port(&service))
    {
        let message = format!(
            "Service {} does not exist, or has no port of this sectionName",
            service.name
        );
        return Some(Problem::new("TargetNotFound", &message));
    }
    let winner = tls::policy_for(service, port, objects).filter(|winner| winner.key != *policy)?;
    let message = format!("the older policy {} applies to Service {}", winner.name(), service.name);
    Some(Problem::new("Conflicted", &message))
}

fn gateways(policy: &Object, objects: &Objects<'_>) -> BTreeSet<Key> {
    let mut parents = BTreeSet::new();
    for (service, _) in tls::targets(policy) {
        let mut queries = triggers::by_backend("name", &service.name);
        queries.retain(|query| query.resource != TCP_ROUTES && query.resource != UDP_ROUTES);
        for route in queries
            .into_iter()
            .flat_map(|query| objects.snapshot.list(&query.only(&["spec.rules", "status"])))
        {
            if backends::services(&route).any(|named| named == service) {
                parents.extend(route::accepting_parents(&route).map(|(parent, _)| parent));
            }
        }
    }
    let served = parents.iter().filter_map(|parent| Parent::get(parent, objects));
    served.map(|parent| parent.gateway.key.clone()).collect()
}
