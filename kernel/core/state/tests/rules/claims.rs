//! Cluster IPs and node ports belong to one Service each.
use crate::rules::fixture::{World, create, key, object, refused};
use sampan_api::{Operation, Reason, plan::Deletion};
use sampan_state::claims::Claim;
use serde_json::{Value, json};

fn service(name: &str, address: &str, node_port: u16, protocol: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": "default"},
        "spec": {"clusterIP": address, "clusterIPs": [address],
            "ports": [{"port": 80, "protocol": protocol, "nodePort": node_port}]}})
}

#[test]
fn below_the_feature_level_claims_are_not_checked() {
    let mut world = World::at_level(2);
    world.create(service("a", "10.96.0.7", 30_001, "TCP"));
    world.create(service("b", "10.96.0.7", 30_001, "TCP"));
}

#[test]
fn a_claim_of_another_service_is_refused() {
    let mut world = World::at_level(3);
    world.create(service("a", "10.96.0.7", 30_001, "TCP"));
    let address = world.try_create(service("b", "10.96.0.7", 30_002, "TCP"));
    refused(address, Reason::Invalid, "the address 10.96.0.7");
    refused(
        world.try_create(service("b", "10.96.0.8", 30_001, "TCP")),
        Reason::Invalid,
        "30001/TCP",
    );
    // The port is free for another protocol, and a headless Service claims no address.
    world.create(service("b", "10.96.0.8", 30_001, "UDP"));
    world.create(service("c", "None", 0, "TCP"));
    world.create(service("d", "None", 0, "TCP"));
    let claim = Claim::Address("10.96.0.8".parse().unwrap());
    assert_eq!(world.store.snapshot().holder(&claim), Some(&key("services", "b")));
    // A Service keeps its own claims, and may change them.
    let moved = object(&service("a", "10.96.0.9", 30_001, "TCP"));
    world.write(&key("services", "a"), Operation::Replace(moved)).unwrap();
    world.create(service("e", "10.96.0.7", 30_003, "TCP"));
}

#[test]
fn the_claims_of_a_deleted_service_are_free_again() {
    let mut world = World::at_level(3);
    world.create(service("a", "10.96.0.7", 30_001, "TCP"));
    world
        .write(&key("services", "a"), Operation::Delete(Deletion::default()))
        .unwrap();
    world.create(service("b", "10.96.0.7", 30_001, "TCP"));
}

#[test]
fn within_a_plan_each_write_sees_those_before() {
    let mut world = World::at_level(3);
    let twice = vec![
        create(service("a", "10.96.0.7", 0, "TCP")),
        create(service("b", "10.96.0.7", 0, "TCP")),
    ];
    refused(world.plan(twice), Reason::Invalid, "10.96.0.7");
    world.create(service("a", "10.96.0.7", 0, "TCP"));
    let handed_on = vec![
        sampan_api::Write::new(
            key("services", "a"),
            Operation::Replace(object(&service("a", "10.96.0.8", 0, "TCP"))),
        ),
        create(service("b", "10.96.0.7", 0, "TCP")),
    ];
    world.plan(handed_on).unwrap();
}
