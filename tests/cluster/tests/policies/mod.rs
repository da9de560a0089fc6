//! Tests of schedulers in a real control plane: they bind pods, are swapped under load, and are rolled back when they
//! fail.
mod configuring;
mod disruption;
mod isolation;
mod limits;
mod names;
mod rules;
mod shadow_diff;
mod starvation;
mod swapping;
mod volumes;
mod workloads;

use cluster::{ControlPlane, TIMEOUT};
use sampan_api::{
    Key, Operation, Write,
    plugin::{Mode, RESOURCE},
};
use serde_json::json;
use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU32, Ordering},
    time::{Duration, Instant},
};

/// A counter for unique names of pods.
static PROBES: AtomicU32 = AtomicU32::new(0);

/// Starts a control plane. Tests share a cache of compiled plugins.
async fn control_plane() -> ControlPlane {
    ControlPlane::start(&harness::paths::cache()).await
}

/// Returns the nodes of the pods with this prefix.
fn spread_over(plane: &ControlPlane, prefix: &str) -> BTreeSet<String> {
    plane.bindings(prefix).into_iter().map(|(_, node, _)| node).collect()
}

/// Creates pods until one of them is bound by this scheduler.
async fn until_decides(plane: &ControlPlane, name: &str) {
    let digest = plane.plugin(name).0.digest;
    let started = Instant::now();
    while started.elapsed() < TIMEOUT {
        let prefix = format!("probe-{}", PROBES.fetch_add(1, Ordering::Relaxed));
        plane.pods(&prefix, 1).await;
        plane.until_bound(&prefix).await;
        if plane.bindings(&prefix)[0].2 == digest {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("{name} does not decide");
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_decide_and_are_swapped_without_losing_a_pod() {
    let plane = control_plane().await;
    for n in 0..10 {
        plane.node(&format!("n{n}"), 2000).await;
    }
    until_decides(&plane, "scheduler").await;
    plane.pods("spread", 20).await;
    plane.until_bound("spread").await;
    assert_eq!(spread_over(&plane, "spread").len(), 10, "twenty pods on ten nodes");

    // The scheduler is swapped back and forth while pods arrive.
    for round in 0..6 {
        let (to, from) = if round % 2 == 0 {
            ("binpack", "scheduler")
        } else {
            ("scheduler", "binpack")
        };
        plane.pods(&format!("round{round}"), 50).await;
        let mode = |name: &str, mode: Mode| {
            Write::new(
                Key::new(RESOURCE, "", name),
                Operation::Merge(json!({"spec": {"mode": mode}})),
            )
        };
        plane
            .commit(vec![mode(from, Mode::LastGood), mode(to, Mode::Active)])
            .await;
        plane.pods(&format!("after{round}"), 50).await;
    }
    plane.until_bound("round").await;
    plane.until_bound("after").await;
    let (all, known) = (
        plane.bindings(""),
        [plane.plugin("scheduler").0.digest, plane.plugin("binpack").0.digest],
    );
    assert!(all.len() >= 620, "no pod is lost");
    let unknown: Vec<_> = all
        .iter()
        .filter(|(_, _, policy)| !known.contains(policy) && policy != "built-in")
        .collect();
    assert!(unknown.is_empty(), "each binding names its policy: {unknown:?}");

    until_decides(&plane, "scheduler").await;
    plane.server.shutdown().await;
}

/// Checks that a failing scheduler is rolled back to the last good one, and that all pods are bound.
async fn is_rolled_back(how: &str, complaint: &str) {
    let plane = control_plane().await;
    plane.node("n", 20_000).await;
    until_decides(&plane, "scheduler").await;
    let bytes = sampan_builtin::component(test_plugins::HOSTILE, "hostile-scheduler").expect("a hostile plugin");
    plane.activate_scheduler("hostile", bytes, json!({"how": how})).await;
    // Creates pods until the scheduler has failed.
    let started = Instant::now();
    while plane.plugin("hostile").0.mode == Mode::Active && started.elapsed() < TIMEOUT {
        let prefix = format!("wave-{}", PROBES.fetch_add(1, Ordering::Relaxed));
        plane.pods(&prefix, 2).await;
        plane.until_bound(&prefix).await;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let (spec, status) = plane.plugin("hostile");
    assert_eq!(
        (spec.mode, status["phase"].as_str()),
        (Mode::Standby, Some("Failed")),
        "{status}"
    );
    let message = status["message"].as_str().unwrap_or_default();
    assert!(message.contains(complaint), "{message}");
    assert_eq!(plane.plugin("scheduler").0.mode, Mode::Active);
    plane.pods("end", 5).await;
    plane.until_bound("end").await;
    until_decides(&plane, "scheduler").await;
    plane.server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduler_that_loops_is_rolled_back() {
    is_rolled_back("loop", "did not end within").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduler_that_traps_is_rolled_back() {
    is_rolled_back("trap-with-hook", "as intended").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduler_that_uses_too_much_memory_is_rolled_back() {
    is_rolled_back("memory", "memory").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduler_that_names_unknown_nodes_is_rolled_back() {
    is_rolled_back("lie", "does not exist").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduler_that_returns_too_many_bindings_is_rolled_back() {
    is_rolled_back("flood", "it is too large: the limit is 16 MiB").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduler_that_traps_at_its_start_is_rolled_back() {
    is_rolled_back("trap-at-start", "start").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deployment_creates_pods_that_are_deleted_with_it() {
    let plane = control_plane().await;
    plane.node("n", 100).await;
    let template =
        json!({"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    let spec = json!({"replicas": 3, "selector": {"matchLabels": {"app": "web"}}, "template": template});
    let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": "web", "namespace": "default"}, "spec": spec});
    plane.create(deployment).await;
    plane
        .until("there are three pods", |plane| plane.bindings("web-").len() == 3)
        .await;
    plane.until_bound("web-").await;
    let key = Key::new("deployments.apps", "default", "web");
    plane
        .commit(vec![Write::new(key, Operation::Delete(Default::default()))])
        .await;
    // A bound pod is removed when its node confirms its end. There is no node agent here, so the pods stay marked for
    // deletion.
    let going = |plane: &ControlPlane| {
        let snapshot = plane.server.replica().snapshot();
        let pods = sampan_api::Selection::of("pods");
        snapshot
            .list(&pods)
            .all(|(_, pod)| pod.metadata.deletion_timestamp.is_some())
    };
    plane.until("the pods are marked for deletion", going).await;
    plane.server.shutdown().await;
}
