//! Tests of the admission of further ranges, and of their addresses.
use crate::{Document, admission, testing};
use sampan_state::{Snapshot, features};
use serde_json::{Value, json};

fn cidr(range: &str) -> Value {
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR", "metadata": {"name": "more"}, "spec": {"cidrs": [range]}})
}

fn node() -> Value {
    json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n1"},
        "status": {"addresses": [{"address": "192.0.2.1"}]}})
}

fn admit(object: Value, state: &Snapshot) -> Result<Value, String> {
    let mut object = Document::from_value(object).unwrap();
    let key = admission::assign_key(&mut object, "").unwrap();
    let checked = admission::check(&testing::request(&key, None, state), &mut object, |_| Ok(()));
    checked
        .map(|()| object.to_value())
        .map_err(|error| format!("{error:?}"))
}

#[test]
fn a_range_takes_no_other_traffic() {
    let state = testing::with(&testing::cluster(), &node());
    for (range, why) in [
        ("10.0.0.0/8", "the range of pods"),
        ("169.0.0.0/8", "reserved range 169.254.0.0/16"),
        ("192.0.2.0/28", "contains 192.0.2.1"),
        ("fd00:7::/112", "only has IPv4"),
        ("203.0.113.0/31", "has no address"),
    ] {
        let error = admit(cidr(range), &state).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
    admit(cidr("203.0.113.0/24"), &state).unwrap();
}

#[test]
fn a_full_range_continues_in_the_next_without_the_address_of_a_later_node() {
    let cluster = json!({"apiVersion": "sampan.dev/v1", "kind": "Cluster", "metadata": {"name": features::NAME},
        "status": {"level": features::LEVEL, "ranges": {"services": "10.9.0.0/24"}}});
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}});
    let mut state = Snapshot::default();
    for object in [cluster, namespace, cidr("192.0.2.0/30"), node()] {
        state = testing::with(&state, &object);
    }
    let service = |number: usize, address: &str| {
        json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": format!("s{number}")},
            "spec": {"ports": [{"port": 80}], "clusterIP": address}})
    };
    assert!(admit(service(0, "192.0.2.1"), &state).unwrap_err().contains("n1"));
    for number in 1..=255 {
        let created = admit(service(number, ""), &state).unwrap();
        assert_eq!(created["spec"]["clusterIP"] == "192.0.2.2", number == 255);
        state = testing::with(&state, &created);
    }
    assert!(admit(service(0, ""), &state).unwrap_err().contains("add a ServiceCIDR"));
}
