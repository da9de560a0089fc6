//! Tests of pods that must not run for now.
use super::*;

#[test]
fn a_held_pod_stops_says_why_and_starts_again() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    let hold = || Some(Hold::NetworkPolicy("closed".to_owned()));
    assert!(fixture.actual.set_hold(hold()).unwrap().message.contains("closed"));
    assert_eq!(fixture.actual.set_hold(hold()), None);
    assert_eq!(fixture.turn(), [Action::Stop { index: 0 }]);
    assert_eq!(fixture.exit(0, 0), []);
    assert_eq!(fixture.waits(0), "NetworkPolicyNotEnforced");
    assert!(Hold::is_in(&fixture.status()) && !fixture.condition("Ready"));

    fixture.actual.set_hold(None);
    assert_eq!(fixture.turn(), [Action::Start { index: 0, attempt: 1 }]);
    assert!(!Hold::is_in(&fixture.status()));
}

#[test]
fn a_held_pod_gets_no_sandbox_and_can_be_deleted() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    fixture.restart_agent();
    fixture.actual.set_hold(Some(Hold::Server));
    assert_eq!(fixture.after(60_000), []);
    assert_eq!(fixture.waits(0), "WaitingForServer");
    assert_eq!(fixture.delete(0), [Action::RemoveSandbox]);
}

#[test]
fn only_the_pods_of_known_controllers_may_run_twice() {
    let of = |kind: &str, exempt: &str| {
        let metadata = json!({"ownerReferences": [{"kind": kind, "controller": true}],
            "annotations": {START_WITHOUT_SERVERS: exempt}});
        must_run_once(&serde_json::from_value(json!({"metadata": metadata})).unwrap())
    };
    assert!(of("StatefulSet", "") && of("Job", "false") && of("PostgresCluster", ""));
    assert!(!of("ReplicaSet", "") && !of("DaemonSet", "") && !of("StatefulSet", "true"));
    assert!(!must_run_once(&Pod::default()));
}
