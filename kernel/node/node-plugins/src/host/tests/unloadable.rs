//! Tests of a node that starts with an active ingress plugin which it cannot load.
use super::TestHost;
use crate::{
    ClusterBounds, ObjectIndex,
    ingress::{Action, Entry, Forward, HostName, Op, Path, Route, RouteKey, Routing},
    network::Identity,
    planner::IngressPlugin,
    tables::{DEFAULT_RESOURCES, Slots},
};
use sampan_api::plugin::{Mode, World};
use sampan_client::WatchEvent;
use serde_json::{Value, json};
use std::collections::HashSet;

/// Runs a round in a cluster without objects, and returns its operations.
async fn round(test: &TestHost, slots: &mut Slots<IngressPlugin>) -> Vec<Op> {
    let me = Identity {
        node: "n1".to_owned(),
        pod_ranges: Vec::new(),
        service_ranges: Vec::new(),
    };
    let mut ops = slots.assign(&*test.assignments(World::Ingress).await, &me);

    let mut objects = ObjectIndex::default();
    for resource in slots.all_watches().map(String::as_str).chain(DEFAULT_RESOURCES) {
        objects.take(resource, WatchEvent::Synced(HashSet::new()));
    }
    ops.extend(slots.ask(&objects, &ClusterBounds::default()));
    ops
}

#[tokio::test]
async fn its_stored_routes_answer_503_until_another_plugin_is_activated() {
    let test = TestHost::start();
    let set = |name, mode, config| test.set_in("ingress", name, World::Ingress, "ingress", mode, config);
    let key = RouteKey::new("", HostName::Any, "1");
    let stored = Route::new(key, Path::Prefix("/".to_owned()), Action::Forward(Forward::to("web")));
    let mut slots = Slots::resuming([("ingress".to_owned(), Routing::with(vec![Entry::Route(stored)]))]);

    set("mine", Mode::Active, json!({"unknown": true}));
    set("ingress", Mode::LastGood, Value::Null);
    let ops = round(&test, &mut slots).await;
    let [Op::Set(Entry::Route(closed))] = &ops[..] else {
        panic!("{ops:?}")
    };
    assert!(matches!(&closed.action, Action::Respond(answer) if answer.status == 503));
    assert_eq!(round(&test, &mut slots).await, []);
    assert_eq!(Vec::from_iter(slots.idle()), ["ingress"]);

    set("mine", Mode::Standby, json!({"unknown": true}));
    set("ingress", Mode::Active, Value::Null);
    assert!(matches!(round(&test, &mut slots).await[..], [Op::Remove(_)]));
}
