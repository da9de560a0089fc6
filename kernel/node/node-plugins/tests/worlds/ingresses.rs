//! Tests ingress plugins: their input, the check of their plans, and that a hostile one leaves the routing table
//! unchanged.
use crate::{ENGINE, component};
use sampan_api::plugin::World;
use sampan_node_plugins::{
    ingress::{Bounds, EntryKey, HostName, Op, RouteKey, Routing, Table},
    network::{Delta, Identity, Key, Object},
    planner::{IngressPlugin, NetworkPlugin, Planner},
};
use sampan_sandbox::{CallError, Limits, Loaded};
use serde_json::Value;
use std::{sync::LazyLock, time::Duration};

static INGRESS: LazyLock<Vec<u8>> = LazyLock::new(|| component("hostile-ingress"));

fn loaded(behaviour: &str) -> Loaded {
    let config = Value::String(behaviour.to_owned());
    // Small limits that hostile plugins reach soon. A busy machine must not exceed the deadline by itself.
    let limits = Limits {
        memory: 256 << 20,
        deadline: match behaviour {
            "loop" => Duration::from_millis(200),
            _ => Duration::from_secs(20),
        },
        answer: 512 << 20,
        ..ENGINE.limits(World::Ingress)
    };
    ENGINE.load(World::Ingress, &INGRESS, &config, limits).unwrap()
}

fn identity(node: &str) -> Identity {
    Identity {
        node: node.to_owned(),
        pod_ranges: Vec::new(),
        service_ranges: Vec::new(),
    }
}

fn plugin(behaviour: &str) -> IngressPlugin {
    let mut plugin = IngressPlugin::new(&loaded(behaviour)).unwrap();
    plugin.start(&identity("here")).unwrap();
    plugin
}

fn key(name: &str) -> Key {
    Key {
        resource: "ingresses.networking.k8s.io".to_owned(),
        namespace: "default".to_owned(),
        name: name.to_owned(),
    }
}

fn changed(name: &str) -> Delta {
    Delta::Changed(Object {
        key: key(name),
        json: "{}".to_owned(),
    })
}

#[test]
fn it_says_what_it_wants_and_its_answers_add_up() {
    let mut plugin = IngressPlugin::new(&loaded("")).unwrap();
    assert_eq!(plugin.watches().unwrap(), ["ingresses.networking.k8s.io"]);
    let filled = plugin.start(&identity("here")).unwrap();
    assert_eq!(filled, [Table::Pools, Table::Routes, Table::Hosts]);
    let mut routing = Routing::default();
    plugin
        .plan(&[changed("a.x"), changed("b.x")], &Bounds::default(), &mut routing)
        .unwrap();
    assert_eq!(routing.entries().count(), 3);
    let ops = plugin
        .plan(&[Delta::Gone(key("a.x"))], &Bounds::default(), &mut routing)
        .unwrap();
    assert!(matches!(ops[..], [Op::Set(_), Op::Remove(_)]), "{ops:?}");
    assert_eq!(routing.count(Table::Routes), 1);
    assert!(
        routing
            .get(&EntryKey::Route(RouteKey::new(
                "",
                HostName::Exact("b.x".to_owned()),
                "1"
            )))
            .is_some()
    );
    assert_eq!(plugin.figures().traps, 0);
}

#[test]
fn it_is_of_its_own_world() {
    let inspection = ENGINE.inspect(&INGRESS);
    assert_eq!(
        (inspection.world, &inspection.problems[..]),
        (Some(World::Ingress), &[][..])
    );
    assert!(NetworkPlugin::new(&loaded("")).is_err());
    let wrong = ENGINE.load(World::Network, &INGRESS, &Value::Null, Limits::default());
    let wrong = wrong.map(drop).unwrap_err().to_string();
    assert!(wrong.contains("for the world ingress, not network"), "{wrong}");
    let error = IngressPlugin::new(&loaded("curious"))
        .unwrap()
        .watches()
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("it watches 100 resources, and 32 are the limit"),
        "{error}"
    );
    let error = IngressPlugin::new(&loaded(""))
        .unwrap()
        .start(&identity("unwelcome"))
        .unwrap_err();
    assert!(
        matches!(&error, CallError::Refused(words) if words == "not on this node"),
        "{error}"
    );
}

/// Returns the error of a behaviour. The routing table must be unchanged, the instance poisoned, and a new one work.
fn failure(behaviour: &str) -> CallError {
    let mut routing = Routing::default();
    plugin("")
        .plan(&[changed("a.x")], &Bounds::default(), &mut routing)
        .unwrap();
    let good = routing.clone();
    let mut hostile = plugin(behaviour);
    let error = hostile
        .plan(&[changed("a.x")], &Bounds::default(), &mut routing)
        .unwrap_err();
    assert_eq!(routing, good, "{behaviour}");
    let again = hostile.plan(&[], &Bounds::default(), &mut routing);
    assert!(matches!(again, Err(CallError::Poisoned)), "{behaviour}");
    error
}

#[test]
fn a_hostile_one_leaves_the_table_as_it_was() {
    assert!(matches!(failure("trap"), CallError::Trap(words) if words.contains("unreachable")));
    assert!(matches!(failure("loop"), CallError::Deadline(_)));
    assert!(matches!(failure("refuse"), CallError::Refused(words) if words == "the view is broken"));
    for (behaviour, words) in [
        ("many", "a plan of 200001 operations: 200000 are the limit"),
        (
            "outside",
            "(set pool other): the backend 169.254.169.254 has a loopback, link-local",
        ),
        ("beyond", "it does not fill the table routes"),
        ("misspelt", "\"a b\" is not a host name"),
        ("unknown", "there is no such entry"),
    ] {
        let error = failure(behaviour);
        assert!(
            matches!(&error, CallError::Invalid(message) if message.contains(words)),
            "{behaviour}: {error}"
        );
    }
}
