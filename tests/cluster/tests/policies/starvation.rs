//! Test of a scheduler that leaves pods waiting which the last good one would place.
use crate::policies::{
    control_plane,
    isolation::{careless, requesting},
    rules::{create_pod, events, node_of, pod_key, scheduling_message},
    until_decides,
};
use cluster::ControlPlane;
use sampan_api::{
    Key, Object, Operation, Write, kinds,
    plugin::{HOLDS_PODS, Mode, PluginSpec, RESOURCE},
};
use serde_json::{Value, json};

/// Returns the write that creates a copy of a plugin in the slot `quota`, where it may hold pods back.
fn copy(plane: &ControlPlane, of: &str, name: &str) -> Write {
    let spec = PluginSpec {
        slot: "quota".to_owned(),
        ..plane.plugin(of).0
    };
    let mut object = Object::new(kinds::of_resource(RESOURCE).unwrap(), "", name).with_field("spec", &spec);
    object
        .metadata
        .annotations
        .insert(HOLDS_PODS.to_owned(), "true".to_owned());
    Write::new(Key::new(RESOURCE, "", name), Operation::Create(object))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduler_that_starves_a_pod_is_named_and_rolled_back_unless_it_may_hold_pods() {
    let plane = careless(500).await;
    let copies = vec![
        copy(&plane, "careless", "quota"),
        copy(&plane, "scheduler", "before-quota"),
    ];
    plane.commit(copies).await;
    let mut held = requesting("114m");
    held["schedulerName"] = json!("quota");
    create_pod(&plane, "held", json!({}), held).await;
    let is_refused = |plane: &ControlPlane| scheduling_message(plane, "held").contains("Insufficient cpu");
    plane.until("the first pod is refused", is_refused).await;

    // This pod comes later, so its slot is checked after the other one.
    create_pod(&plane, "starved", json!({}), requesting("114m")).await;
    plane.until_bound("starved").await;
    let (spec, status) = plane.plugin("careless");
    assert_eq!((spec.mode, &status["phase"]), (Mode::Standby, &json!("Failed")));
    let message = status["message"].as_str().unwrap_or_default();
    assert!(message.contains("starved") && message.contains(HOLDS_PODS), "{message}");
    assert_eq!(plane.plugin("scheduler").0.mode, Mode::Active);
    let is_told = |plane: &ControlPlane| !events(plane, "starved", "SchedulerRolledBack").is_empty();
    plane.until("the pod has the event of the rollback", is_told).await;
    let told = events(&plane, "starved", "FailedScheduling");
    let names_the_plugin = |message: &String| {
        message.contains("The plugin careless leaves this pod waiting") && !message.contains("add a node")
    };
    assert!(told.iter().any(names_the_plugin), "{told:?}");

    assert_eq!(plane.plugin("quota").0.mode, Mode::Active);
    assert_eq!(node_of(&plane, "held"), "");
    assert!(!scheduling_message(&plane, "held").contains("leaves this pod waiting"));
    plane.server.shutdown().await;
}

/// Checks that a scheduler which only nominates is rolled back, with or without a pod that never finishes ending.
async fn nominations_starve(labels: Value, has_ending_pod: bool) {
    let plane = control_plane().await;
    plane.node("n", 500).await;
    until_decides(&plane, "scheduler").await;
    if has_ending_pod {
        create_pod(&plane, "ending", json!({}), json!({"nodeName": "n"})).await;
        let deletion = Write::new(pod_key("ending"), Operation::Delete(Default::default()));
        plane.commit(vec![deletion]).await;
    }
    let bytes = sampan_builtin::component(test_plugins::HOSTILE, "hostile-scheduler").unwrap();
    plane.activate_scheduler("patient", bytes, json!("patient")).await;
    let is_ready = |plane: &ControlPlane| plane.plugin("patient").1["phase"] == "Ready";
    plane.until("the plugin decides", is_ready).await;
    for name in ["starved-1", "starved-2"] {
        create_pod(&plane, name, labels.clone(), json!({})).await;
    }
    plane.until_bound("starved").await;
    assert_eq!(plane.plugin("patient").1["phase"], "Failed");
    let told = events(&plane, "starved-1", "FailedScheduling").concat();
    assert_eq!(told.contains("terminating pods make room"), has_ending_pod, "{told}");
    plane.server.shutdown().await;
}

/// Checks that a scheduler is rolled back which insists on a node without a resource that its contract does not know.
async fn refused_bindings_starve() {
    let plane = careless(500).await;
    let devices = Operation::MergeStatus(json!({"status": {"allocatable": {"example.com/gpu": "1"}}}));
    plane
        .commit(vec![Write::new(Key::new("nodes", "", "n2"), devices)])
        .await;
    let mut spec = requesting("100m");
    spec["containers"][0]["resources"]["limits"] = json!({"example.com/gpu": "1"});
    create_pod(&plane, "starved", json!({}), spec).await;
    plane.until_bound("starved").await;
    assert_eq!(plane.plugin("careless").1["phase"], "Failed");
    plane.server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nominations_groups_and_refused_bindings_do_not_hide_starvation() {
    let group = json!({"scheduling.x-k8s.io/pod-group": "g", "scheduling.x-k8s.io/min-member": "2"});
    // Each case waits for two checks.
    tokio::join!(
        nominations_starve(json!({}), false),
        nominations_starve(json!({}), true),
        nominations_starve(group, false),
        refused_bindings_starve(),
    );
}
