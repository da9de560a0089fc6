//! Tells a lack of traffic from a lack of reports, as in an overloaded cluster.
use sampan_sdk::{
    controller::{Object, Query, Snapshot},
    views::{ReplicaSetSpec, ServiceSpec},
};

const ROUTES: [&str; 3] = [
    "ingresses.networking.k8s.io",
    "httproutes.gateway.networking.k8s.io",
    "grpcroutes.gateway.networking.k8s.io",
];

/// Returns whether a proxy may have requests for a trial that the leader does not know of. `watching` nodes have said that they
/// have watched it.
pub fn may_be_late(new: &Object, old: &[&Object], watching: u64, snapshot: &dyn Snapshot) -> bool {
    let namespace = &new.key.namespace;
    let has_routes = ROUTES
        .iter()
        .any(|resource| snapshot.count(&Query::in_namespace(resource, namespace)) > 0);
    if !has_routes {
        return false;
    }

    // Only a Service with both sides gives the proxies a trial.
    let services = snapshot.list(&Query::in_namespace("services", namespace).only(&["spec"]));
    let has_both = |service: &Object| selects(service, new) && old.iter().any(|set| selects(service, set));
    services.iter().any(has_both) && has_more_ready_nodes_than(watching, snapshot)
}

fn selects(service: &Object, set: &Object) -> bool {
    let spec = ServiceSpec::new(service.spec());
    let labels = ReplicaSetSpec::new(set.spec()).template().metadata().labels();
    let selector = spec.selector();
    spec.type_() != "ExternalName"
        && !selector.is_empty()
        && selector.iter().all(|(key, value)| labels.get(key) == Some(value))
}

fn has_more_ready_nodes_than(count: u64, snapshot: &dyn Snapshot) -> bool {
    let all = Query::all("nodes");
    if snapshot.count(&all) as u64 <= count {
        return false;
    }
    let nodes = snapshot.list(&all.only(&["status.conditions"]));
    nodes.iter().filter(|node| node.has_condition("Ready", "True")).count() as u64 > count
}
