//! Golden cases, and series of samples with a fresh controller for each call.
use super::*;
use sampan_sdk::controller::FakeSnapshot;

const INTERVAL_MS: u64 = 15_000;

#[test]
fn golden() {
    sampan_sdk::testing::golden::<Autoscaler>(concat!(env!("CARGO_MANIFEST_DIR"), "/golden"));
}

/// Runs an autoscaler with a target of 100m for each pod on one total load for each sample. Returns the replicas after
/// each sample, and the number of plans with writes.
fn follow(behavior: &Value, mut replicas: i64, loads: &[i64]) -> (Vec<i64>, usize) {
    let metadata = |name: &str| json!({"name": name, "namespace": "default", "labels": {"app": "web"}});
    let target = json!({"type": "AverageValue", "averageValue": "100m"});
    let mut autoscaler = json!({"kind": "HorizontalPodAutoscaler", "metadata": metadata("web"), "spec": {
        "scaleTargetRef": {"kind": "Deployment", "name": "web"}, "maxReplicas": 100, "behavior": behavior,
        "metrics": [{"type": "Pods", "pods": {"metric": {"name": "load"}, "target": target}}]}});
    let [key, deployment] = [AUTOSCALERS, target::DEPLOYMENTS].map(|resource| Key::new(resource, "default", "web"));
    let (mut sizes, mut plans) = (Vec::new(), 0);
    for (load, step) in loads.iter().zip(1_000_000..) {
        let at_ms = step * INTERVAL_MS;
        let values: Value = (0..replicas).map(|pod| (pod.to_string(), load / replicas)).collect();
        // The controller's own write causes a second call with the same sample, when the pods have changed already.
        for delay in [200, 300] {
            let mut objects = vec![
                autoscaler,
                json!({"kind": "HorizontalPodAutoscaler", "metadata": metadata("web/metrics"),
                    "sample": {"atMs": at_ms, "nextMs": at_ms + INTERVAL_MS, "metrics": [{"pods": values}]}}),
                json!({"kind": "Deployment", "metadata": metadata("web"),
                    "spec": {"replicas": replicas, "selector": {"matchLabels": {"app": "web"}}}}),
            ];
            for name in (0..replicas).map(|pod| pod.to_string()) {
                let mut pod = json!({"kind": "Pod", "metadata": metadata(&name), "status": {"phase": "Running"}});
                pod["metadata"]["uid"] = name.into();
                objects.push(pod);
            }
            let mut state = FakeSnapshot::from_json(&objects.into());
            let plan = Autoscaler.reconcile(&key, &state, at_ms + delay).unwrap();
            assert!(delay == 200 || plan.writes.is_empty(), "{plan:?}");
            plans += usize::from(!plan.writes.is_empty());
            state.apply(&plan);
            autoscaler = state.get(&key).unwrap().json;
            replicas = state.get(&deployment).unwrap().spec_number("/replicas", 0);
        }
        sizes.push(replicas);
    }
    (sizes, plans)
}

#[test]
fn replicas_double_and_fall_five_minutes_after_the_last_peak() {
    let loads = [&[1000, 1000, 1000, 100, 1000][..], &[100; 21]].concat();
    assert_eq!(
        follow(&Value::Null, 1, &loads).0,
        [&[4, 8][..], &[10; 23], &[1]].concat()
    );
}

#[test]
fn a_steady_load_is_written_at_most_once_a_minute() {
    assert_eq!(follow(&Value::Null, 5, &[500; 240]), (vec![5; 240], 1));
    assert_eq!(follow(&Value::Null, 5, &[490, 500, 510].repeat(80)), (vec![5; 240], 60));
}

#[test]
fn policies_limit_the_change_within_their_period() {
    let policies = json!([{"type": "Pods", "value": 4, "periodSeconds": 30},
        {"type": "Percent", "value": 10, "periodSeconds": 30}]);
    for (select, down, up) in [
        ("Max", [72, 72, 64, 64, 57], [9, 9, 13, 13, 17]),
        ("Min", [76, 76, 72, 72, 68], [6, 6, 7, 7, 8]),
        ("Disabled", [80; 5], [5; 5]),
    ] {
        let rules = json!({"stabilizationWindowSeconds": 0, "selectPolicy": select, "policies": policies});
        let behavior = json!({"scaleUp": rules, "scaleDown": rules});
        assert_eq!(follow(&behavior, 80, &[1000; 5]).0, down, "{select}");
        assert_eq!(follow(&behavior, 5, &[9000; 5]).0, up, "{select}");
    }
}

#[test]
fn a_peak_shorter_than_the_window_adds_no_replicas() {
    let behavior = json!({"scaleUp": {"stabilizationWindowSeconds": 30}});
    assert_eq!(
        follow(&behavior, 2, &[400, 400, 200, 400, 300, 400]).0,
        [2, 2, 2, 2, 2, 3]
    );
}

#[test]
fn each_direction_has_its_tolerance() {
    let behavior = json!({"scaleUp": {"tolerance": "10m"},
        "scaleDown": {"tolerance": "500m", "stabilizationWindowSeconds": 0}});
    assert_eq!(follow(&behavior, 10, &[1010, 500, 1020, 440]).0, [10, 10, 11, 5]);
    assert_eq!(follow(&Value::Null, 10, &[1100, 1110]).0, [10, 12]);
}

#[test]
fn quantities_are_read_in_thousandths() {
    let read = ["250m", "2", "3k", "1Ki", "1e3", "5e-3", "1E"].map(|text| quantity::parse(&text.into()).unwrap());
    assert_eq!(read, [250.0, 2e3, 3e6, 1_024e3, 1e6, 5.0, 1e21]);
    assert_eq!(quantity::parse(&"1x".into()), None);
}
