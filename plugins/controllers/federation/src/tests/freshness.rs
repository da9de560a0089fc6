//! Tests that a status is about what runs now.
use super::{changes::*, *};

#[test]
fn a_policy_stops_being_ready_with_the_first_plan_after_a_change_of_its_objects() {
    let mut hub = Hub::new();
    hub.patch(&deployment_key(), json!({"spec": {"replicas": 12}}));
    let plan = Federation.reconcile(&policy_key(), &hub.state, hub.now_ms).unwrap();
    hub.state.apply(&plan);
    assert!(hub.get(&policy_key()).has_condition("Ready", "False"));
    hub.finish(&NAMES);
    let policy = hub.get(&policy_key());
    assert!(policy.has_condition("Ready", "True"));
    let observed =
        json!({"resource": "deployments.apps", "name": "web", "generation": hub.get(&deployment_key()).generation()});
    assert!(items(&policy.status()["observedObjects"]).contains(&observed));
}

#[test]
fn the_copies_that_a_deleted_policy_retains_count_for_their_workload() {
    let mut hub = Hub::new();
    let ready = |hub: &Hub| hub.get(&deployment_key()).status()["readyReplicas"].clone();
    hub.add_policy(only("b"));
    hub.delete(&policy_key());
    hub.finish(&["a", "c"]);
    hub.answer(&["b"], unready);
    assert_eq!(ready(&hub), 6);
    hub.finish(&["b"]);
    assert_eq!(ready(&hub), 9);
}

#[test]
fn the_reports_of_a_worker_that_does_not_answer_are_stale() {
    let mut hub = Hub::new();
    let key = cluster_key("a");
    let wait = |hub: &mut Hub, seconds: u64| {
        hub.now_ms += seconds * 1000;
        hub.reconcile(&key);
        hub.shares();
        hub.reason("Ready")
    };
    assert_eq!(wait(&mut hub, 600), "Ready", "an earlier worker knows no pings");
    for _ in 0..3 {
        let ping = hub.get(&key).status()["ping"].as_u64().unwrap_or(0);
        hub.patch(&key, json!({"status": {"pong": ping}}));
        assert_eq!(wait(&mut hub, 60), "Ready");
    }
    assert_eq!(wait(&mut hub, 59), "Ready");
    assert_eq!(wait(&mut hub, 1), "NotReady");
    assert_eq!((hub.reason("Applied"), hub.shares()), (json!("Unknown"), [3, 3, 3]));
}
