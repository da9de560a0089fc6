//! Tests of what counts as a replacement, and as ready.
use super::{changes::*, *};

/// Returns a hub whose nine replicas all run in `a`.
fn in_one_member() -> Hub {
    let mut hub = Hub::new();
    hub.place(only("a"));
    hub.finish(&NAMES);
    for name in ["b", "c"] {
        hub.change(&hub.work(name).unwrap().key, json!({"metadata": {"finalizers": null}}));
    }
    hub
}

fn ready(count: u64) -> impl Fn(&mut Value) {
    move |entry| entry["status"]["readyReplicas"] = json!(count)
}

/// A rollout that is stuck: however far the workload shrinks, two of its replicas are not ready.
fn two_short(entry: &mut Value) {
    let ready = entry["spec"]["replicas"].as_u64().unwrap().saturating_sub(2);
    entry["status"]["readyReplicas"] = json!(ready);
    entry["status"]["updatedReplicas"] = json!(2);
}

#[test]
fn a_member_with_a_stuck_rollout_shrinks_only_by_the_replicas_that_are_ready_elsewhere() {
    for (names, share) in [(json!(["b"]), 9), (json!(["a", "b"]), 4)] {
        let mut hub = in_one_member();
        hub.answer(&["a"], two_short);
        hub.place(json!({"clusterAffinity": {"clusterNames": names}}));
        for replaced in [0, 0, 3, 3, share] {
            hub.answer(&["b"], ready(replaced));
            hub.answer(&["a"], two_short);
            assert_eq!(hub.replicas(), [9 - replaced, share, 0]);
        }
    }
}

#[test]
fn replicas_that_are_not_ready_for_a_moment_stay_during_a_move() {
    let mut hub = in_one_member();
    hub.place(only("b"));
    hub.answer(&["b"], unready);
    hub.answer(&["a"], unready);
    assert_eq!(hub.replicas(), [9, 9, 0]);
}

#[test]
fn scaling_down_removes_replicas_that_are_not_ready_but_no_more_than_it_asks() {
    let mut hub = Hub::new();
    hub.answer(&NAMES, unready);
    hub.change(&deployment_key(), json!({"spec": {"replicas": 7}}));
    assert_eq!(hub.replicas().iter().sum::<u64>(), 7);

    let mut hub = in_one_member();
    hub.place(only("b"));
    hub.answer(&["a"], two_short);
    hub.change(&deployment_key(), json!({"spec": {"replicas": 8}}));
    hub.answer(&["a"], two_short);
    assert_eq!(hub.replicas(), [8, 8, 0]);
}

#[test]
fn a_replacement_counts_when_it_is_available() {
    for scheduling in [json!({}), Value::Null] {
        let mut hub = in_one_member();
        hub.change(&deployment_key(), json!({"spec": {"minReadySeconds": 300}}));
        hub.place(json!({"replicaScheduling": scheduling}));
        hub.finish(&["a"]);
        hub.place(only("b"));
        hub.answer(&["b"], |entry| entry["status"]["availableReplicas"] = json!(0));
        assert_eq!((hub.replicas(), hub.reason("Ready")), ([9, 9, 0], json!("NotReady")));
        hub.finish(&["b"]);
        assert_eq!((hub.replicas(), hub.reason("Ready")), ([0, 9, 0], json!("Ready")));
    }
}

#[test]
fn a_daemon_set_without_nodes_replaces_none_that_has_pods() {
    const LOGS: &str = "DaemonSet/logs";
    let on_nodes = |count: u64| {
        move |entry: &mut Value| entry["status"] = json!({"desiredNumberScheduled": count, "numberReady": count})
    };
    for (by_successor, before) in [(false, 1), (true, 1), (false, 0), (true, 0)] {
        let mut hub = in_one_member();
        let set = json!({"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "logs"}, "spec": {"template": {}}});
        hub.create("daemonsets.apps", set);
        let selectors = json!([{"apiVersion": "apps/v1", "kind": "DaemonSet"}]);
        hub.change(&policy_key(), json!({"spec": {"resourceSelectors": selectors}}));
        hub.answer(&["a"], on_nodes(before));
        if by_successor {
            let spec = json!({"resourceSelectors": selectors, "placement": only("b")});
            hub.create(POLICIES, json!({"metadata": {"name": "new"}, "spec": spec}));
            hub.delete(&policy_key());
        } else {
            hub.place(only("b"));
        }
        hub.answer(&["b"], on_nodes(0));
        hub.answer(&["a"], on_nodes(before));
        assert_eq!(hub.has(LOGS), [before > 0, true, false], "{by_successor}");
        if !by_successor {
            assert_eq!(hub.reason("Ready"), if before > 0 { "NoNodeFit" } else { "Ready" });
        }
        hub.answer(&["b"], on_nodes(1));
        assert_eq!(hub.has(LOGS), [false, true, false]);
    }
}

#[test]
fn a_workload_that_does_not_update_its_pods_is_not_ready_with_old_ones() {
    for (spec, cause) in [
        (json!({"paused": true}), "paused"),
        (json!({"updateStrategy": {"type": "OnDelete"}}), "OnDelete"),
    ] {
        let mut hub = Hub::new();
        hub.change(&deployment_key(), json!({"spec": spec}));
        hub.finish(&NAMES);
        assert_eq!(hub.reason("Ready"), "Ready");
        hub.answer(&NAMES, |entry| entry["status"]["updatedReplicas"] = json!(0));
        let ready = hub.get(&policy_key()).condition("Ready").unwrap().clone();
        assert!(
            ready["status"] == "False" && text(&ready["message"]).contains(cause),
            "{ready}"
        );
    }
}

#[test]
fn a_member_that_is_selected_again_while_its_former_pods_end_is_waited_for() {
    let mut hub = Hub::new();
    hub.place(json!({"clusterAffinity": {"clusterNames": ["b", "c"]}, "replicaScheduling": null}));
    hub.finish(&NAMES);
    hub.place(json!({"clusterAffinity": {"clusterNames": ["a", "b"]}}));
    hub.finish(&NAMES);
    assert_eq!((hub.replicas(), hub.reason("Ready")), ([0, 9, 9], json!("Terminating")));
    hub.change(&hub.work("a").unwrap().key, json!({"metadata": {"finalizers": null}}));
    hub.finish(&NAMES);
    assert_eq!((hub.replicas(), hub.reason("Ready")), ([9, 9, 0], json!("Ready")));
}
