//! Tests of whole passes over pages as a server makes them.
use super::*;
use sampan_sdk::{Value, controller::FakeSnapshot};

const NOW_MS: u64 = 100_000;

/// Returns a pod that is also its own summary. The node `gone` does not exist.
fn pod(name: &str, node: &str, phase: &str) -> Value {
    json!({"metadata": {"namespace": "a", "name": name, "resourceVersion": "7"}, "spec": {"nodeName": node},
        "status": {"phase": phase}, "isNodeMissing": node == "gone"})
}

fn deleted(mut pod: Value, end_ms: u64, grace: u32) -> Value {
    pod["metadata"]["deletionTimestamp"] = json!(time::format(end_ms));
    pod["metadata"]["deletionGracePeriodSeconds"] = json!(grace);
    pod
}

/// Returns the objects of a cluster with these pods, in pages of two.
fn cluster(threshold: usize, pods: &[Value]) -> Vec<Object> {
    let settings = json!({"terminatedPodGcThreshold": threshold, "podGcPeriodMs": 20_000});
    let mut objects = vec![
        Object::new(Key::new("ServerSettings", "", ""), 0, settings),
        Object::new(Key::new("nodes", "", "n1"), 1, json!({})),
    ];
    let mut key = Page::first_key(PODS);
    for (number, items) in pods.chunks(2).enumerate() {
        let next = json!({"resource": PODS, "namespace": "a", "name": format!("{number}/page")});
        objects.push(Object::new(key, 0, json!({"items": items, "next": next})));
        key = Key::from_json(&next);
    }
    objects.push(Object::new(key, 0, json!({"items": [], "next": null})));
    for pod in pods {
        let name = pod["metadata"]["name"].as_str().unwrap();
        objects.push(Object::new(Key::new(PODS, "a", name), 7, pod.clone()));
    }
    objects
}

/// Runs one pass, and returns the writes of each plan that has some.
fn pass(controller: &PodGc, objects: &[Object]) -> Vec<Vec<Write>> {
    let (snapshot, mut plans) = (FakeSnapshot::new(objects.to_vec()), Vec::new());
    let mut keys = vec![Key::new(TIMER, "", "")];
    while !keys.is_empty() {
        let plan = controller.reconcile(&keys.remove(0), &snapshot, NOW_MS).unwrap();
        keys.extend(
            plan.wake_ups
                .into_iter()
                .filter(|(_, after)| *after == 0)
                .map(|(key, _)| key),
        );
        if !plan.writes.is_empty() {
            plans.push(plan.writes);
        }
    }
    plans
}

fn deletion_of(name: &str, expect: u64) -> Write {
    deletion(Key::new(PODS, "a", name), expect)
}

fn status_of(write: &Write) -> &Value {
    let Operation::PatchStatus(patch) = &write.operation else {
        panic!("{write:?}")
    };
    assert_eq!(write.expect, 7);
    &patch["status"]
}

#[test]
fn evicted_pods_go_first_and_then_the_oldest() {
    let mut pods = ["a", "b", "c", "evicted"]
        .map(|name| pod(name, "n1", "Failed"))
        .to_vec();
    for (pod, created_ms) in pods.iter_mut().zip([3000, 2000, 1000, 4000]) {
        pod["metadata"]["creationTimestamp"] = json!(time::format(created_ms));
    }
    pods[3]["status"]["reason"] = json!("Evicted");
    pods.push(deleted(pod("finalized", "n1", "Failed"), 0, 0));
    let plans = |threshold| pass(&PodGc::default(), &cluster(threshold, &pods));
    assert_eq!(plans(2), [vec![deletion_of("evicted", 7), deletion_of("c", 7)]]);
    assert!(plans(4).is_empty() && plans(0).is_empty());
}

#[test]
fn a_large_surplus_is_deleted_in_batches() {
    let pods: Vec<Value> = (0..1100)
        .map(|number| pod(&format!("p{number}"), "n1", "Succeeded"))
        .collect();
    let plans = pass(&PodGc::default(), &cluster(50, &pods));
    assert_eq!(plans.iter().map(Vec::len).collect::<Vec<_>>(), [500, 500, 50]);
}

#[test]
fn pods_of_a_missing_node_are_deleted_after_a_quarantine_that_each_term_begins_anew() {
    let pods = [pod("lost", "gone", "Running"), pod("ended", "gone", "Succeeded")];
    let (controller, objects) = (PodGc::default(), cluster(1, &pods));
    let two_passes_wait = || (0..2).all(|_| pass(&controller, &objects).is_empty());
    assert!(two_passes_wait());
    let (namespace, snapshot) = (
        Key::new("namespaces", "", "default"),
        FakeSnapshot::new(objects.clone()),
    );
    let plan = controller.reconcile(&namespace, &snapshot, NOW_MS).unwrap();
    assert_eq!(plan.wake_ups, [(Key::new(TIMER, "", ""), 20_000)]);
    assert!(two_passes_wait());
    let plans = pass(&controller, &objects);
    let status = status_of(&plans[0][0]);
    assert_eq!(status["phase"], "Failed");
    assert_eq!(status["conditions"][0]["reason"], "DeletionByPodGC");
    assert_eq!(plans[0][1], deletion_of("lost", 0));
    assert_eq!(plans[1], [deletion_of("ended", 7)]);

    let mut registered = objects.clone();
    registered.push(Object::new(Key::new("nodes", "", "gone"), 8, json!({})));
    assert!(
        pass(&controller, &registered).is_empty(),
        "the node came after the page was read"
    );
}

#[test]
fn a_deleted_pod_that_never_had_a_node_is_ended_once() {
    let pods = [pod("unbound", "", "Pending"), pod("ended", "", "Failed")].map(|pod| deleted(pod, 0, 0));
    assert_eq!(
        pass(&PodGc::default(), &cluster(1, &pods)),
        [vec![deletion_of("unbound", 7)]]
    );
}

#[test]
fn a_pod_beyond_its_grace_period_is_marked_if_it_holds_a_quota() {
    let running = |name: &str, end_ms: u64| deleted(pod(name, "n1", "Running"), end_ms, 30);
    let mut pods = [running("late", 0), running("in-time", NOW_MS), running("marked", 0)];
    pods[2]["status"]["conditions"] = json!([{"type": conditions::OVERDUE}]);
    let plans = |level: u64, namespace: &str| {
        let mut objects = cluster(1, &pods);
        objects.push(Object::new(
            Key::new(CLUSTERS, "", "cluster"),
            1,
            json!({"status": {"level": level}}),
        ));
        objects.push(Object::new(Key::new(QUOTAS, namespace, "q"), 1, json!({})));
        pass(&PodGc::default(), &objects)
    };
    assert!(plans(9, "a").is_empty() && plans(10, "b").is_empty());
    let writes = plans(10, "a").concat();
    assert_eq!((writes.len(), writes[0].key.name.as_str()), (1, "late"));
    assert_eq!(status_of(&writes[0])["conditions"][0]["type"], "TerminationOverdue");
}
