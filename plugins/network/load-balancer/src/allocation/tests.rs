//! Tests of several pools, shared addresses, and the addresses of other controllers.
use crate::{LoadBalancer, addresses};
use network_annotations::service::{ANNOUNCED, PENDING, PROXY};
use sampan_sdk::{
    Value,
    controller::{Controller, FakeSnapshot, Key, Object, Query, Snapshot},
    serde_json::json,
};

fn pools() -> Value {
    json!({"pool": ["198.51.100.0/28"],
        "pools": {"lan": {"addresses": ["192.0.2.0/28"], "announce": true, "autoAssign": false}}})
}

fn service(name: &str, port: u16, annotations: &Value) -> Value {
    let (namespace, name) = name.split_once('/').unwrap();
    json!({"apiVersion": "v1", "kind": "Service", "spec": {"type": "LoadBalancer", "ports": [{"port": port}]},
        "metadata": {"name": name, "namespace": namespace, "annotations": annotations}})
}

/// Reconciles objects in order, beside a node at 192.0.2.1. Returns the last, and its addresses and warnings.
fn reconcile(config: &Value, objects: &[Value]) -> (Object, String) {
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}, "status": {
        "addresses": [{"type": "InternalIP", "address": "192.0.2.1"}], "conditions": [{"type": "Ready", "status": "True"}]}});
    let mut state = FakeSnapshot::from_json(&json!([objects, &[node]].concat()));
    let (mut plugin, mut last) = (LoadBalancer::default(), None);
    plugin.configure(config).unwrap();
    for object in objects {
        let [namespace, name] = ["namespace", "name"].map(|field| object["metadata"][field].as_str().unwrap());
        let resource = if object["kind"] == "Service" {
            "services"
        } else {
            crate::ingresses::RESOURCE
        };
        let key = Key::new(resource, namespace, name);
        let plan = plugin.reconcile(&key, &state, 0).unwrap();
        state.apply(&plan);
        let after = state.get(&key).unwrap();
        let mut said = Vec::from_iter(addresses(&after).iter().map(ToString::to_string));
        said.extend(
            plan.events
                .into_iter()
                .filter(|event| event.warning)
                .map(|event| event.message),
        );
        last = Some((after, said.join(" ")));
    }
    last.unwrap()
}

#[test]
fn services_of_one_call_get_the_same_address_only_if_they_share_it() {
    let (none, shared) = (json!({}), json!({"metallb.io/allow-shared-ip": "key"}));
    let services = [
        service("x/a", 80, &none),
        service("x/b", 80, &shared),
        service("x/c", 81, &shared),
    ];
    let (mut state, mut plugin) = (FakeSnapshot::from_json(&json!(services)), LoadBalancer::default());
    plugin.configure(&pools()).unwrap();
    let keys = ["a", "b", "c"].map(|name| Key::new("services", "x", name));
    for plan in keys.each_ref().map(|key| plugin.reconcile(key, &state, 0).unwrap()) {
        state.apply(&plan);
    }
    let given = keys.map(|key| addresses(&state.get(&key).unwrap()).pop_first().unwrap().to_string());
    assert_eq!(given, ["198.51.100.0", "198.51.100.1", "198.51.100.1"]);
}

#[test]
fn a_service_gets_an_address_of_the_pool_that_it_asks_for() {
    let named = |name: &str| json!({"metallb.io/address-pool": name});
    let asks = |address: &str| json!({"sampan.dev/addresses": address});
    for (config, annotations, expected, is_announced) in [
        (pools(), json!({}), "198.51.100.0", false),
        (pools(), named("lan"), "192.0.2.2", true),
        (pools(), asks("192.0.2.9"), "192.0.2.9", true),
        (
            pools(),
            asks("192.0.2.1"),
            "sampan.dev/addresses 192.0.2.1 is used by a node",
            false,
        ),
        (pools(), named("wan"), "there is no pool", false),
        (json!({"pools": pools()["pools"]}), json!({}), "192.0.2.1", false),
        (json!({}), named("wan"), "192.0.2.1 there is no pool", false),
        (json!({}), named("internal"), "there is no pool", false),
    ] {
        let (after, said) = reconcile(&config, &[service("a/web", 80, &annotations)]);
        assert!(said.starts_with(expected), "{annotations}: {said}");
        let announced = after.condition(ANNOUNCED).and_then(|found| found["message"].as_str());
        assert_eq!(announced, is_announced.then_some(expected));
    }
}

#[test]
fn services_share_an_address_only_if_both_agree() {
    let metallb = json!({"metallb.universe.tf/allow-shared-ip": "dns"});
    let cilium = json!({"lbipam.cilium.io/sharing-key": "dns"});
    let across = json!({"lbipam.cilium.io/sharing-key": "dns", "lbipam.cilium.io/sharing-cross-namespace": "*"});
    let kube_vip = json!({"kube-vip.io/loadbalancerIPs": "198.51.100.0"});
    for (first, second, name, port, shares) in [
        (&metallb, &metallb, "b/two", 81, true),
        (&metallb, &metallb, "a/two", 80, false),
        (&json!({}), &metallb, "a/two", 81, false),
        (&cilium, &cilium, "a/two", 81, true),
        (&cilium, &across, "b/two", 81, false),
        (&across, &across, "b/two", 81, true),
        (&kube_vip, &kube_vip, "a/two", 81, true),
        (&kube_vip, &kube_vip, "b/two", 81, false),
    ] {
        let (_, said) = reconcile(&pools(), &[service("a/one", 80, first), service(name, port, second)]);
        assert_eq!(said == "198.51.100.0", shares, "{first} {second} {name}: {said}");
    }
    let local = [("a/one", 80), ("a/two", 81)].map(|(name, port)| {
        let mut one = service(name, port, &kube_vip);
        one["spec"]["externalTrafficPolicy"] = json!("Local");
        one["spec"]["selector"] = json!({"app": name});
        one
    });
    assert!(reconcile(&pools(), &local).1.ends_with("the same selector"));
}

#[test]
fn the_status_of_another_controller_stays() {
    let (none, like_ours) = (json!({}), json!({"ip": "203.0.113.7", "ipMode": "VIP"}));
    for (config, annotations, listed) in [
        (&none, &none, &json!({"hostname": "lb.example.com"})),
        (&none, &none, &json!({"ip": "203.0.113.7"})),
        (&none, &json!({"metallb.io/ip-allocated-from-pool": "a"}), &like_ours),
        (&json!({"requireClass": true}), &none, &like_ours),
    ] {
        let mut web = service("a/web", 80, annotations);
        web["status"] =
            json!({"loadBalancer": {"ingress": [listed]}, "conditions": [{"type": "ports.sampan.dev/TCP-80"}]});
        assert_eq!(
            *reconcile(config, &[web]).0.status(),
            json!({"loadBalancer": {"ingress": [listed]}})
        );
    }
}

#[test]
fn ingresses_show_the_address_of_their_service() {
    let ingress =
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "i", "namespace": "a"}});
    let both = [service("kube-system/ingress", 80, &json!({PROXY: "ingress"})), ingress];
    assert_eq!(reconcile(&pools(), &both).1, "198.51.100.0");
    assert_eq!(reconcile(&json!({}), &both).1, "192.0.2.1");
    let (pending, why) = reconcile(&json!({}), &both[..1]);
    assert!(why.contains("needs a pool") && pending.condition(PENDING).unwrap()["message"] == why);
}

#[test]
fn a_proxy_has_the_nodes_as_endpoints_while_another_controller_serves_it() {
    let mut edge = service("a/edge", 80, &json!({PROXY: "gateway"}));
    edge["metadata"]["uid"] = json!("edge");
    let node = |name: &str, address: &str, ready: &str| {
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "status": {
            "addresses": [{"type": "InternalIP", "address": address}], "conditions": [{"type": "Ready", "status": ready}]}})
    };
    let all = json!([
        edge,
        node("a", "192.0.2.1", "True"),
        node("b", "192.0.2.2", "False"),
        node("c", "127.0.0.1", "True")
    ]);
    let (mut state, mut plugin) = (FakeSnapshot::from_json(&all), LoadBalancer::default());
    let one = json!([[{"addresses": ["192.0.2.1"], "nodeName": "a", "conditions": {"ready": true}}]]);
    for (requires_class, expected) in [(true, &one), (true, &one), (false, &json!([]))] {
        plugin.requires_class = requires_class;
        let plan = plugin.reconcile(&Key::new("services", "a", "edge"), &state, 0).unwrap();
        state.apply(&plan);
        let slices = state.list(&Query::all(crate::SLICES));
        assert_eq!(
            Value::from_iter(slices.iter().map(|slice| slice.json["endpoints"].clone())),
            *expected
        );
    }
}

#[test]
fn a_status_that_is_cleared_again_and_again_is_written_later() {
    let (key, mut plugin) = (Key::new("services", "a", "web"), LoadBalancer::default());
    plugin.configure(&pools()).unwrap();
    let plan = |revision, now_ms| {
        let web = Object::new(key.clone(), revision, service("a/web", 80, &json!({})));
        plugin.reconcile(&key, &FakeSnapshot::new(vec![web]), now_ms).unwrap()
    };
    assert!((0..10).all(|revision| plan(revision, 0).writes.len() == 1));
    let delayed = plan(10, 0);
    assert!(delayed.writes.is_empty() && delayed.events[0].message.contains("requireClass"));
    assert_eq!(plan(10, delayed.wake_ups[0].1).writes.len(), 1);
}
