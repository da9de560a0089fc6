//! Tests that a port stays with its holder while nodes and Services change.
use crate::{LoadBalancer, addresses, holders::recorded};
use sampan_sdk::{
    Value,
    controller::{Controller, FakeSnapshot, Key, Snapshot},
    serde_json::json,
};

fn service(name: &str, second: u8, port: u16) -> Value {
    json!({"apiVersion": "v1", "kind": "Service", "spec": {"type": "LoadBalancer", "ports": [{"port": port}]},
        "metadata": {"name": name, "namespace": "default", "creationTimestamp": format!("2026-03-01T11:00:0{second}Z")}})
}

fn node(last: u8, is_ready: bool, has_ingress: bool) -> Value {
    let ports = Vec::from_iter(has_ingress.then(|| json!({"name": "ingress", "port": 80, "protocol": "TCP"})));
    json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": format!("n{last}")}, "status": {
        "addresses": [{"type": "InternalIP", "address": format!("192.0.2.{last}")}], "daemonEndpoints": {"ports": ports},
        "conditions": [{"type": "Ready", "status": if is_ready { "True" } else { "Unknown" }}]}})
}

/// Reconciles a Service beside other objects. Returns the numbers of its addresses and held ports, and its warnings.
fn reconcile(service: &mut Value, others: &[&Value]) -> (usize, usize, String) {
    let key = Key::new("services", "default", service["metadata"]["name"].as_str().unwrap());
    let mut state = FakeSnapshot::from_json(&json!([others, &[&*service]].concat()));
    let plan = LoadBalancer::default().reconcile(&key, &state, 0).unwrap();
    state.apply(&plan);
    let after = state.get(&key).unwrap();
    *service = after.json.clone();
    let warnings = plan.events.iter().filter(|event| event.warning);
    let warnings = warnings.map(|event| event.message.as_str()).collect();
    (addresses(&after).len(), recorded(&after).len(), warnings)
}

#[track_caller]
fn assert_refused(service: &mut Value, others: &[&Value], holder: &str) {
    let (addresses, held, why) = reconcile(service, others);
    assert!(addresses + held == 0 && why.contains(holder), "{service} {why}");
}

#[test]
fn a_holder_keeps_its_port_without_addresses_and_against_an_older_service() {
    let (ready, away) = (node(1, true, false), node(1, false, false));
    let (mut first, mut older) = (service("first", 2, 80), service("older", 1, 81));
    assert_eq!(reconcile(&mut first, &[&ready]), (1, 1, String::new()));
    assert_eq!(reconcile(&mut older, &[&ready, &first]), (1, 1, String::new()));
    older["spec"]["ports"][0]["port"] = json!(80);
    assert_eq!(reconcile(&mut first, &[&ready, &older]), (1, 1, String::new()));
    assert_refused(&mut older, &[&ready, &first], "Service default/first");
    assert_eq!(reconcile(&mut first, &[&away, &older]), (0, 1, String::new()));
    assert_refused(&mut older, &[&ready, &first], "Service default/first");
    first["spec"]["type"] = json!("ClusterIP");
    assert_eq!(reconcile(&mut first, &[&ready, &older]), (0, 0, String::new()));
    assert_eq!(reconcile(&mut older, &[&ready, &first]), (1, 1, String::new()));
}

#[test]
fn the_ingress_of_one_node_holds_its_port_on_all() {
    let (mut late, new) = (service("late", 1, 80), node(2, true, false));
    assert_refused(
        &mut late,
        &[&node(1, true, true), &new],
        "node n1 is used by its ingress",
    );
    let ingress =
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "i", "namespace": "a"}});
    let away = node(1, false, true);
    assert_refused(&mut late, &[&away, &new, &ingress], "its ingress");
    assert_eq!(reconcile(&mut late, &[&away, &new]), (1, 1, String::new()));
    // The Service keeps its record, so a node that took the port at the same time has to release it.
    let (addresses, held, _) = reconcile(&mut late, &[&node(1, true, true), &ingress]);
    assert_eq!((addresses, held), (0, 1));
}

#[test]
fn external_addresses_and_node_ports_hold_ports_too() {
    let ready = node(1, true, false);
    let mut external = service("external", 1, 80);
    external["spec"] = json!({"externalIPs": ["192.0.2.1"], "ports": [{"port": 80, "nodePort": 30080}]});
    for port in [80, 30080] {
        assert_refused(
            &mut service("late", 2, port),
            &[&ready, &external],
            "Service default/external",
        );
    }
    let mut first = service("first", 2, 80);
    reconcile(&mut first, &[&ready]);
    assert_eq!(reconcile(&mut first, &[&ready, &external]), (1, 1, String::new()));
    assert_refused(
        &mut external,
        &[&ready, &first],
        "80/TCP of 192.0.2.1 is that of the Service default/first",
    );
}

#[test]
fn a_service_retries_the_port_of_an_absent_node_which_the_last_ingress_releases() {
    let ingress =
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "i", "namespace": "a"}});
    let state = FakeSnapshot::from_json(&json!([service("late", 1, 80), node(1, false, true), ingress]));
    let key = Key::new("services", "default", "late");
    let plan = LoadBalancer::default().reconcile(&key, &state, 0).unwrap();
    assert_eq!(plan.wake_ups, [(key, super::RETRY_MS)]);
}
