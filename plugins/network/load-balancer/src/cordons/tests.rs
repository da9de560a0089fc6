//! Tests the addresses of Services and Ingresses while nodes are cordoned.
use crate::{LoadBalancer, addresses, cordons, holders};
use sampan_sdk::{
    Value,
    controller::{Controller, FakeSnapshot, Key, Object, Snapshot},
    serde_json::json,
};
use std::{collections::BTreeSet, net::IpAddr};

fn node(last: u8, is_cordoned: bool) -> Value {
    json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": format!("n{last}")},
        "spec": {"unschedulable": is_cordoned}, "status": {"conditions": [{"type": "Ready", "status": "True"}],
        "addresses": [{"type": "InternalIP", "address": format!("192.0.2.{last}")}]}})
}

fn service() -> Value {
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web", "namespace": "default"},
        "spec": {"type": "LoadBalancer", "ipFamilies": ["IPv4", "IPv6"], "ports": [{"port": 80}]}})
}

/// Reconciles a Service or an Ingress beside other objects, and checks that a second round writes nothing.
fn reconcile(config: &Value, object: &mut Value, others: &[Value]) -> Object {
    let mut plugin = LoadBalancer::default();
    plugin.configure(config).unwrap();
    let resource = if object["kind"] == "Service" {
        "services"
    } else {
        crate::ingresses::RESOURCE
    };
    let key = Key::new(resource, "default", "web");
    let mut all = others.to_vec();
    all.push(object.clone());
    let mut state = FakeSnapshot::from_json(&json!(all));
    let plan = plugin.reconcile(&key, &state, 0).unwrap();
    state.apply(&plan);
    assert!(plugin.reconcile(&key, &state, 60_000).unwrap().writes.is_empty());
    let after = state.get(&key).unwrap();
    *object = after.json.clone();
    after
}

/// Returns the listed addresses, and after a bar those that are only served.
fn shown(object: &Object) -> String {
    let text = |all: BTreeSet<IpAddr>| Vec::from_iter(all.iter().map(ToString::to_string)).join(" ");
    format!("{}|{}", text(addresses(object)), text(cordons::recorded(object))).replace("192.0.2.", "")
}

#[test]
fn a_cordoned_node_is_listed_only_if_no_other_is_left() {
    let mut service = service();
    let mut ingress = json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": {"name": "web", "namespace": "default"}});
    let mut stopped = node(2, true);
    stopped["status"]["conditions"][0]["status"] = json!("Unknown");
    for (nodes, listed, unlisted) in [
        (vec![node(1, false), node(2, true), node(3, true)], "1", "2 3"),
        (vec![node(1, false), node(2, false), node(3, true)], "1 2", "3"),
        (vec![node(1, true), node(2, true)], "1 2", ""),
        (vec![node(1, false), node(2, true)], "1", "2"),
        (vec![node(1, false), stopped], "1", "2"),
        (vec![node(1, true)], "1", ""),
    ] {
        let after = reconcile(&json!({}), &mut service, &nodes);
        assert_eq!(shown(&after), format!("{listed}|{unlisted}"));
        assert_eq!(holders::recorded(&after).len(), 1);
        let after = reconcile(&json!({}), &mut ingress, &nodes);
        assert_eq!(shown(&after), format!("{listed}|"));
    }
}

#[test]
fn the_last_address_of_a_family_stays() {
    let mut both = node(2, true);
    let addresses = both["status"]["addresses"].as_array_mut().unwrap();
    addresses.push(json!({"type": "InternalIP", "address": "2001:db8::2"}));
    let after = reconcile(&json!({}), &mut service(), &[node(1, false), both]);
    assert_eq!(shown(&after), "1 2001:db8::2|2");
}

#[test]
fn with_a_local_policy_only_nodes_with_endpoints_count() {
    let mut service = service();
    service["spec"]["externalTrafficPolicy"] = json!("Local");
    for (with_endpoints, expected) in [(vec!["n1", "n2"], "1|2"), (vec!["n2"], "2|"), (vec!["n1"], "1|")] {
        let endpoints = Vec::from_iter(with_endpoints.iter().map(|name| json!({"nodeName": name})));
        let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "endpoints": endpoints,
            "metadata": {"name": "web-1", "namespace": "default", "labels": {"kubernetes.io/service-name": "web"}}});
        let after = reconcile(&json!({}), &mut service, &[node(1, false), node(2, true), slice]);
        assert_eq!(shown(&after), expected);
    }
}

#[test]
fn the_condition_goes_with_the_addresses_of_nodes() {
    let nodes = [node(1, false), node(2, true)];
    for (config, kind, expected) in [
        (json!({"pool": ["198.51.100.0/30"]}), "LoadBalancer", "198.51.100.0|"),
        (json!({}), "ClusterIP", "|"),
    ] {
        let mut service = service();
        assert_eq!(shown(&reconcile(&json!({}), &mut service, &nodes)), "1|2");
        service["spec"]["type"] = json!(kind);
        assert_eq!(shown(&reconcile(&config, &mut service, &nodes)), expected);
        assert!(service["status"]["conditions"].is_null(), "{service}");
    }
}

#[test]
fn the_address_of_a_gateway_is_pending_while_no_node_can_announce_it() {
    let config = json!({"pools": {"lan": {"addresses": ["198.51.100.7"], "announce": true}}});
    let mut service = service();
    service["metadata"]["annotations"] = json!({"sampan.dev/proxy": "gateway"});
    let mut nodes = [node(1, false), node(2, false)];
    nodes
        .iter_mut()
        .for_each(|node| node["spec"]["podCIDR"] = json!("10.42.0.0/24"));
    for (at, is_pending) in [(0, false), (1, true)] {
        nodes[at]["status"]["failures"] =
            json!([{"reason": "NotAnnounced", "address": "198.51.100.7", "message": "no link"}]);
        let after = reconcile(&config, &mut service, &nodes);
        let message = after
            .condition("sampan.dev/AddressPending")
            .map(|found| found["message"].clone());
        assert_eq!(
            message,
            is_pending.then(|| json!("no node can announce 198.51.100.7 (node n1: no link)"))
        );
    }
}
