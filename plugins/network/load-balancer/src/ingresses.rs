//! Sets the addresses of Ingresses. Every ready node serves all Ingresses, so they all have the same addresses. The
//! plugin `ingress` selects Ingresses by the same rules.
use crate::{address_of, cordons::NodeAddresses, takes_traffic};
use network_annotations::{
    ingress::{CLASS, Class, class_name, is_served},
    service::{PROXY, PROXY_INGRESS},
};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Plan, Query, Snapshot},
    serde_json::json,
    views::{IngressLoadBalancerIngress, IngressStatus, LoadBalancerIngress, NodeCondition, ServiceStatus},
};

pub const RESOURCE: &str = "ingresses.networking.k8s.io";
pub const CLASSES: &str = "ingressclasses.networking.k8s.io";

/// Returns the Service whose addresses Ingresses show in place of the nodes'.
pub fn service() -> Key {
    Key::new("services", "kube-system", "ingress")
}

/// Reconciles all Ingresses again.
pub fn wake(plan: &mut Plan, snapshot: &dyn Snapshot) {
    for ingress in snapshot.list(&Query::all(RESOURCE).only(&["metadata"])) {
        plan.requeue_after(&ingress.key, 0);
    }
}

/// Sets the addresses of an Ingress, unless another controller handles its class.
pub fn ingress(plan: &mut Plan, ingress: &Object, snapshot: &dyn Snapshot, of_nodes: impl FnOnce() -> Vec<Value>) {
    if !is_ours(ingress, snapshot) {
        return;
    }
    let wanted = of_service(snapshot).unwrap_or_else(of_nodes);
    let known = IngressStatus::new(ingress.status()).load_balancer().ingress();
    if known.as_slice() != wanted {
        plan.patch_status(ingress, json!({"loadBalancer": {"ingress": wanted}}));
    }
}

/// Returns the addresses of the Service for Ingresses, if it has some.
pub fn of_service(snapshot: &dyn Snapshot) -> Option<Vec<Value>> {
    let service = snapshot.get(&service())?;
    let listed = ServiceStatus::new(service.status()).load_balancer().ingress();
    let mut listed = listed.as_slice().to_vec();
    for fields in listed.iter_mut().filter_map(Value::as_object_mut) {
        fields.retain(|name, _| name == LoadBalancerIngress::IP.name || name == LoadBalancerIngress::HOSTNAME.name);
    }
    (service.annotation(PROXY) == Some(PROXY_INGRESS) && !listed.is_empty()).then_some(listed)
}

/// Returns the addresses of the nodes that serve Ingresses.
pub fn of_nodes(nodes: &[Object]) -> Vec<Value> {
    let is_closed = |node: &Object| {
        node.condition("NetworkDegraded")
            .is_some_and(|found| NodeCondition::new(found).reason() == "IngressUnavailable")
    };
    let mut addresses = NodeAddresses::default();
    for node in nodes.iter().filter(|node| takes_traffic(node) && !is_closed(node)) {
        let own = [false, true].into_iter().filter_map(|is_v6| address_of(node, is_v6));
        own.for_each(|address| addresses.insert(node, address));
    }
    let listed = addresses.listed().into_iter();
    listed
        .map(|address| IngressLoadBalancerIngress::builder().ip(address.to_string()).build())
        .collect()
}

/// Returns whether the nodes serve any Ingress.
pub fn is_any_served(snapshot: &dyn Snapshot) -> bool {
    let all = snapshot.list(&Query::all(RESOURCE).only(&["metadata", "spec.ingressClassName"]));
    all.iter().any(|ingress| is_ours(ingress, snapshot))
}

fn is_ours(ingress: &Object, snapshot: &dyn Snapshot) -> bool {
    let classes = snapshot.list(&Query::all(CLASSES));
    let classes = classes.iter().map(|class| {
        Class::new(
            class.name(),
            class.spec(),
            |key| class.annotation(key),
            class.created_ms(),
        )
    });
    let name = class_name(ingress.spec(), ingress.annotation(CLASS));
    is_served(name, &Vec::from_iter(classes)) == Some(true)
}
