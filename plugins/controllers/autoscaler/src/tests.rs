//! Golden cases, and series of samples with a fresh controller for each call.
use super::*;
use sampan_sdk::{controller::FakeSnapshot, items, serde_json::json};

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
            replicas = state.get(&deployment).unwrap().spec()["replicas"].as_i64().unwrap_or(0);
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

/// Reconciles an autoscaler with `minReplicas: 0` and one metric for each value, with a sample each. A `null` stands for a
/// connection that wakes the target. Returns the replicas after each.
fn follow_to_zero(kind: &str, is_ready: bool, values: &Value) -> Vec<i64> {
    let metadata = |name: &str| json!({"name": name, "namespace": "default", "uid": "a", "labels": {"app": "web"}});
    let source = json!({"metric": {"name": "load"}, "target": {"type": "AverageValue", "averageValue": "100m"}});
    let mut autoscaler = json!({"kind": "HorizontalPodAutoscaler", "metadata": metadata("web"), "spec": {
        "scaleTargetRef": {"kind": "Deployment", "name": "web"}, "minReplicas": 0, "maxReplicas": 9,
        "metrics": [{"type": kind, kind.to_lowercase(): source}],
        "behavior": {"scaleDown": {"stabilizationWindowSeconds": 30},
            "scaleUp": {"policies": [{"type": "Percent", "value": 100, "periodSeconds": 1}]}}}});
    let [key, deployment] = [AUTOSCALERS, target::DEPLOYMENTS].map(|resource| Key::new(resource, "default", "web"));
    let mut replicas = 1;
    let step = |(value, step): (&Value, u64)| {
        let at_ms = step * INTERVAL_MS;
        if value.is_null() {
            (replicas, autoscaler["status"]["lastScaleTime"]) = (1, sampan_sdk::time::format(at_ms).into());
        }
        let measured = json!({"pods": {"a": value.as_i64().unwrap_or(0)}});
        let ready = json!({"type": "Ready", "status": if is_ready { "True" } else { "False" }});
        let mut objects = vec![
            autoscaler.take(),
            json!({"kind": "HorizontalPodAutoscaler", "metadata": metadata("web/metrics"),
                "sample": {"atMs": at_ms, "nextMs": at_ms + INTERVAL_MS, "metrics": [measured]}}),
            json!({"kind": "Deployment", "metadata": metadata("web"),
                "spec": {"replicas": replicas, "selector": {"matchLabels": {"app": "web"}}}}),
        ];
        let pod =
            json!({"kind": "Pod", "metadata": metadata("a"), "status": {"phase": "Running", "conditions": [ready]}});
        objects.extend((replicas > 0).then_some(pod));
        let mut state = FakeSnapshot::from_json(&objects.into());
        state.apply(&Autoscaler.reconcile(&key, &state, at_ms + 200).unwrap());
        let stored = state.get(&key).unwrap();
        replicas = state.get(&deployment).unwrap().spec()["replicas"].as_i64().unwrap_or(0);
        assert_eq!(stored.has_condition("ScaledToZero", "True"), replicas == 0);
        autoscaler = stored.json;
        replicas
    };
    items(values).iter().zip(1_000_000..).map(step).collect()
}

#[test]
fn the_last_replica_goes_after_a_window_without_load_and_a_woken_one_stays_as_long() {
    let values = json!([1, 0, 0, 0, 0, null, 0, 0]);
    assert_eq!(follow_to_zero("Pods", true, &values), [1, 1, 1, 0, 0, 1, 1, 0]);
}

#[test]
fn an_external_metric_scales_from_zero() {
    let values = json!([0, 0, 0, 0, 400, 400, 400]);
    assert_eq!(follow_to_zero("External", true, &values), [1, 1, 0, 0, 1, 2, 4]);
}

#[test]
fn a_woken_pod_has_a_minute_to_become_ready() {
    let values = json!([0, 0, 0, null, 0, 0, 0, 0, 0, 0]);
    assert_eq!(
        follow_to_zero("External", false, &values),
        [1, 1, 0, 1, 1, 1, 1, 1, 1, 0]
    );
}

#[test]
fn an_autoscaler_without_a_sample_looks_seldom_and_when_the_next_is_due() {
    let autoscaler = Object::new(Key::new(AUTOSCALERS, "default", "web"), 1, json!({}));
    let looks = std::iter::successors(Some(SAMPLING_MS), |at_ms| Some(at_ms + retry_ms(&autoscaler, *at_ms)));
    assert_eq!(
        Vec::from_iter(looks.take(7)),
        [200, 700, 1400, 2800, 5600, 11_200, 15_200]
    );
}
