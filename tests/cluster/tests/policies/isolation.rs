//! Tests of a scheduler that ignores all rules: the server checks its bindings, and a pod that makes it trap does not
//! delay others.
use crate::policies::{
    control_plane,
    rules::{create_pod, events, node_of, scheduling_message},
    until_decides,
};
use cluster::ControlPlane;
use sampan_api::{
    Key, Operation, Write,
    plugin::{Mode, RESOURCE},
    rpc::PluginRequest,
};
use serde_json::json;

/// Starts a control plane whose scheduler sends every pod to the first node, which has capacity for `pods` pods.
pub async fn careless(pods: u32) -> ControlPlane {
    let plane = control_plane().await;
    plane.node("n1", pods).await;
    plane.node("n2", 500).await;
    until_decides(&plane, "scheduler").await;
    activate_careless(&plane).await;
    until_decides(&plane, "careless").await;
    plane
}

async fn activate_careless(plane: &ControlPlane) {
    let bytes = sampan_builtin::component(test_plugins::HOSTILE, "hostile-careless").expect("a hostile plugin");
    plane.activate_scheduler("careless", bytes, json!({})).await;
}

/// Returns the spec of a pod with a CPU request, which selects how the scheduler fails.
pub fn requesting(cpu: &str) -> serde_json::Value {
    json!({"containers": [{"name": "c", "image": "i", "resources": {"requests": {"cpu": cpu}}}]})
}

/// A pod whose CPU request makes the scheduler trap.
fn poison() -> serde_json::Value {
    requesting("113m")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_a_fresh_instance_places_is_not_blamed_and_the_trap_is_counted() {
    let plane = careless(500).await;
    create_pod(&plane, "healthy", json!({}), requesting("115m")).await;
    let is_blamed = |plane: &ControlPlane| !events(plane, "healthy", "FailedScheduling").is_empty();
    let is_decided = |plane: &ControlPlane| is_blamed(plane) || node_of(plane, "healthy") == "n1";
    plane.until("the pod is bound or blamed", is_decided).await;
    assert!(!is_blamed(&plane));
    assert_eq!(plane.plugin("careless").0.mode, Mode::Active);
    let request = PluginRequest {
        name: "careless".to_owned(),
    };
    let described = plane.plugins().describe(request).await.unwrap().into_inner();
    assert_eq!(described.traps, 1);
    plane.server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_poisons_the_policy_is_put_aside_and_the_others_go_on() {
    let plane = careless(500).await;
    // First one such pod alone, then one among many others.
    create_pod(&plane, "poison", json!({}), poison()).await;
    plane
        .until("the pod has an event", |plane| {
            !events(plane, "poison", "FailedScheduling").is_empty()
        })
        .await;
    let message = events(&plane, "poison", "FailedScheduling").join("; ");
    assert!(
        message.contains("the plugin careless fails on this pod: it trapped"),
        "{message}"
    );
    plane.pods("many", 100).await;
    create_pod(&plane, "venom", json!({"other": "class"}), poison()).await;
    plane.pods("more", 100).await;
    plane.until_bound("many").await;
    plane.until_bound("more").await;
    plane
        .until("the second one has an event", |plane| {
            !events(plane, "venom", "FailedScheduling").is_empty()
        })
        .await;
    assert_eq!(node_of(&plane, "poison") + &node_of(&plane, "venom"), "");
    assert_eq!(
        plane.plugin("careless").0.mode,
        Mode::Active,
        "the scheduler stays active for the other pods"
    );
    // Another scheduler binds them.
    let mode = |name: &str, mode: Mode| {
        let patch = Operation::Merge(json!({"spec": {"mode": mode}}));
        Write::new(Key::new(RESOURCE, "", name), patch)
    };
    plane
        .commit(vec![mode("careless", Mode::LastGood), mode("scheduler", Mode::Active)])
        .await;
    plane.until_bound("poison").await;
    plane.until_bound("venom").await;
    plane.server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_binding_is_reported_and_retried() {
    let plane = careless(500).await;
    let cordon = |on: bool| {
        let patch = Operation::Merge(json!({"spec": {"unschedulable": on}}));
        Write::new(Key::new("nodes", "", "n1"), patch)
    };
    plane.commit(vec![cordon(true)]).await;
    create_pod(&plane, "stubborn", json!({}), json!({})).await;
    plane
        .until("the pod has an event", |plane| {
            !events(plane, "stubborn", "FailedScheduling").is_empty()
        })
        .await;
    let message = events(&plane, "stubborn", "FailedScheduling").join("; ");
    assert!(message.contains("the node is cordoned"), "{message}");
    assert_eq!(node_of(&plane, "stubborn"), "");
    assert_eq!(plane.plugin("careless").0.mode, Mode::Active);
    plane.commit(vec![cordon(false)]).await;
    plane
        .until("the pod is bound", |plane| node_of(plane, "stubborn") == "n1")
        .await;
    plane.server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduler_that_keeps_choosing_a_full_node_is_rolled_back() {
    let plane = careless(5).await;
    plane.pods("many", 10).await;
    plane.until_bound("many").await;
    let (spec, status) = plane.plugin("careless");
    assert_eq!(
        (spec.mode, &status["phase"]),
        (Mode::Standby, &json!("Failed")),
        "{status}"
    );
    let message = status["message"].as_str().unwrap_or_default();
    assert!(
        message.contains("it chose the node n1") && message.contains("had been told: Insufficient cpu"),
        "{message}"
    );
    assert!(status["refusedBindings"].as_u64() >= Some(3), "{status}");
    assert_eq!(plane.plugin("scheduler").0.mode, Mode::Active);
    let request = PluginRequest {
        name: "careless".to_owned(),
    };
    let described = plane.plugins().describe(request).await.unwrap().into_inner();
    let history = described.history.join("\n");
    assert!(history.contains("bindings refused for reasons"), "{history}");
    plane.server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_a_scheduler_refused_is_tried_at_once_by_the_next_one() {
    let plane = control_plane().await;
    plane.node("n1", 500).await;
    until_decides(&plane, "scheduler").await;
    create_pod(&plane, "choosy", json!({}), json!({"nodeSelector": {"disk": "ssd"}})).await;
    plane
        .until("the pod is refused", |plane| {
            scheduling_message(plane, "choosy").contains("node affinity/selector")
        })
        .await;
    // This one ignores node selectors. Nothing else changes that the pod waits for.
    activate_careless(&plane).await;
    plane.until_bound("choosy").await;
    plane.server.shutdown().await;
}
