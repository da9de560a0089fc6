//! Writes the status of a Gateway and of its ListenerSets.
use crate::{
    conditions::{CHECKED, Conditions},
    expiry,
    objects::{Objects, port_of},
    service,
    status::{ListenerStatus, ParentStatus},
    triggers, warnings,
};
use gateway_model::{
    Cluster, GATEWAYS, GROUP, Problem, hostnames,
    listeners::{self, Listener},
    parents::Parent,
    tls,
};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Plan},
    ingress_02::{HostName, ListenerProtocol},
    pod_model::conditions,
    serde_json::json,
    views::{Condition, ServicePort},
};
use std::{collections::BTreeSet, rc::Rc};

/// The API's limit of `status.addresses`.
const MAX_ADDRESSES: usize = 16;

/// The number of ListenerSets that one plan writes. Their changes trigger the next.
const MAX_WRITES: usize = 100;

/// The facts about a Gateway that the status of each listener depends on.
struct Shared<'a> {
    objects: &'a Objects<'a>,
    service: Option<Rc<Object>>,
    /// The reason why clients cannot reach the Gateway.
    pending: Option<Problem>,
    /// Set while the Service lacks a change of the Gateway.
    outdated: Option<Problem>,
    /// The groups of the listeners with TLS that have hosts in common.
    overlapping: BTreeSet<&'a str>,
}

pub fn reconcile(plan: &mut Plan, key: &Key, objects: &Objects<'_>) {
    let Some(gateway) = Parent::get(key, objects) else {
        for set in objects.listener_sets(key) {
            plan.requeue_after(&set.key, 0);
        }
        return release(plan, key, objects);
    };

    let object = gateway.object.clone();
    let merged = listeners::merge(gateway, objects);
    let bound = Vec::from_iter(
        merged
            .iter()
            .flat_map(|(_, own)| own)
            .filter(|one| one.binding.is_some()),
    );
    let (mut addresses, pending) = service::addresses(&object, objects);
    addresses.truncate(MAX_ADDRESSES);
    let ports = bound.iter().map(|one| one.port).collect();
    let shared = Shared {
        objects,
        service: service::get(&object, objects),
        pending,
        outdated: service::outdated(&object, &ports, objects),
        overlapping: overlapping(&bound),
    };

    for (parent, own) in &merged {
        warnings::warn_later(plan, &parent.object, objects);
        let mut status = shared.status(parent, own);
        if let Some(changes_at) = expiry::check(&parent.object, own, &mut status, objects) {
            plan.requeue_after(key, changes_at - objects.now_ms);
        }
        if parent.object.key == *key {
            let sets = merged
                .iter()
                .skip(1)
                .filter(|(set, own)| refusal(set, own).is_none())
                .count();
            // Older releases lack the field, and have no ListenerSets.
            status["attachedListenerSets"] = (merged.len() > 1).then_some(sets).into();
            status["addresses"] = addresses.clone().into();
        }
        // This condition has the generation and the refusal, which are all that routes depend on.
        if parent.object.condition("Accepted") != conditions::find(&status, "Accepted") {
            triggers::routes(plan, &parent.object.key, objects);
        }
        plan.patch_status(&parent.object, status);
        if plan.writes.len() >= MAX_WRITES {
            break;
        }
    }

    // The Service has a plan of its own, since a quota that refuses it must not refuse the status. Without listeners it
    // stays as it is, so that a mistake costs no address.
    if plan.writes.is_empty() && !bound.is_empty() && !object.is_deleting() {
        service::write(plan, &object, &ports, objects);
    }
}

/// The status of a ListenerSet depends on its siblings, so the key of its Gateway writes it.
pub fn reconcile_set(plan: &mut Plan, key: &Key, objects: &Objects<'_>) {
    triggers::all(plan, GATEWAYS);
    if Parent::get(key, objects).is_none() {
        release(plan, key, objects);
    }
}

/// Withdraws the Service and the status of a parent that Sampan does not serve, if they are this controller's.
fn release(plan: &mut Plan, key: &Key, objects: &Objects<'_>) {
    let Some(object) = objects.get(key) else {
        return triggers::routes(plan, key, objects);
    };
    warnings::warn_later(plan, &object, objects);

    if let Some(service) =
        service::get(&object, objects).filter(|one| one.controller() == Some(object.uid()) && !one.is_deleting())
    {
        plan.delete(&service);
    }

    if object
        .condition("Accepted")
        .is_some_and(|accepted| Condition::new(accepted).message().ends_with(CHECKED))
    {
        let mut conditions = Conditions::new(&object, &Value::Null, objects);
        for kind in ["Accepted", "Programmed"] {
            conditions.set(
                kind,
                "Unknown",
                "Pending",
                "the Gateway or its class is gone, or is another controller's",
            );
        }
        let status =
            json!({"conditions": conditions.all, "listeners": null, "addresses": null, "attachedListenerSets": null});
        plan.patch_status(&object, status);
    }

    if !plan.writes.is_empty() {
        triggers::routes(plan, key, objects);
    }
}

fn overlapping<'a>(listeners: &[&'a Listener]) -> BTreeSet<&'a str> {
    let mut groups = BTreeSet::new();
    for wide in listeners {
        if let Some((ListenerProtocol::Tls, HostName::Suffix(_) | HostName::Any)) = wide.binding {
            let others = listeners
                .iter()
                .filter(|other| other.port == wide.port && other.group != wide.group);
            for other in others.filter(|other| hostnames::intersection(&wide.hostname, &other.hostname).is_some()) {
                groups.extend([wide.group.as_str(), other.group.as_str()]);
            }
        }
    }
    groups
}

/// Returns the first problem of these listeners, under another reason.
fn summary(own: &[Listener], reason: &'static str, problem: fn(&Listener) -> Option<&Problem>) -> Option<Problem> {
    let message = |one: &Listener| Some(format!("listener {}: {}", one.name, problem(one)?.message));
    Some(Problem::new(reason, &own.iter().find_map(message)?))
}

/// Returns why a Gateway or ListenerSet is not accepted. A Gateway is while it waits for its certificates, since their issuer
/// may need its address.
fn refusal(parent: &Parent, own: &[Listener]) -> Option<Problem> {
    let is_valid = |one: &Listener| match parent.object.key.resource.as_str() {
        GATEWAYS => one.conflict.is_none() && one.refusal.is_none(),
        _ => one.problem().is_none(),
    };
    let of_listeners = summary(own, "ListenersNotValid", Listener::problem).filter(|_| !own.iter().any(is_valid));
    parent.refusal.clone().or(of_listeners)
}

impl Shared<'_> {
    fn status(&self, parent: &Parent, own: &[Listener]) -> Value {
        let object = &parent.object;
        let mut refusal = refusal(parent, own);
        let mut conditions = Conditions::new(object, object.status(), self.objects);
        match refusal.clone().or(summary(own, "ListenersNotValid", Listener::problem)) {
            Some(Problem { reason, message }) => {
                let status = if refusal.is_none() { "True" } else { "False" };
                conditions.set("Accepted", status, reason, &format!("{message}; {CHECKED}"));
            }
            None => conditions.unless("Accepted", None),
        }

        if object.key.resource == GATEWAYS {
            refusal = refusal.map(|problem| Problem::new("Invalid", &problem.message));
            let of_listeners = summary(own, "ListenersNotResolved", |one| one.unresolved.as_ref());
            let unresolved = tls::client_certificate(object, self.objects).err().or(of_listeners);
            conditions.unless("ResolvedRefs", unresolved.as_ref());
            conditions.only_with(
                "InsecureFrontendValidationMode",
                tls::insecure_fallback(object).as_ref(),
            );
        }

        let outdated = self.outdated.as_ref().filter(|_| object.key.resource == GATEWAYS);
        conditions.unless("Programmed", refusal.as_ref().or(self.pending.as_ref()).or(outdated));
        let listeners = Vec::from_iter(own.iter().map(|one| self.listener_status(object, one)));
        json!({"conditions": conditions.all, "listeners": listeners})
    }

    fn listener_status(&self, object: &Object, listener: &Listener) -> Value {
        let mut known = ParentStatus::new(object.status()).listeners().iter();
        let before = known.find(|one| one.name() == Some(&listener.name));
        let before = before.unwrap_or(ListenerStatus::new(&Value::Null));

        let (number, is_udp) = listener.port;
        let port = self
            .service
            .as_ref()
            .and_then(|service| port_of(service, number, is_udp));
        let unprogrammed = match (
            listener.problem(),
            &self.pending,
            port.filter(|port| port.has(ServicePort::NODE_PORT)),
        ) {
            (Some(problem), ..) => Some(Problem::new("Invalid", &problem.message)),
            (_, Some(problem), _) => Some(Problem::new("Pending", &problem.message)),
            (.., None) => Some(Problem::new(
                "Pending",
                "the Gateway's Service has no node port for it yet",
            )),
            _ => None,
        };
        let overlap = self.overlapping.contains(listener.group.as_str()).then(|| {
            Problem::new(
                "OverlappingHostnames",
                "a request on a connection of another listener gets status 421",
            )
        });

        let conflict = listener.conflict.as_ref();
        let mut conditions = Conditions::new(object, before.json(), self.objects);
        conditions.unless("Accepted", conflict.or(listener.refusal.as_ref()));
        conditions.unless("Programmed", conflict.or(unprogrammed.as_ref()));
        conditions.unless("ResolvedRefs", listener.unresolved.as_ref());
        conditions.only_with("Conflicted", conflict);
        conditions.only_with("OverlappingTLSConfig", overlap.as_ref());

        let kinds = Vec::from_iter(
            listener
                .route_kinds
                .iter()
                .map(|kind| json!({"group": GROUP, "kind": kind})),
        );
        json!({"name": listener.name, "supportedKinds": kinds, "conditions": conditions.all,
            "attachedRoutes": before.attached_routes()})
    }
}
