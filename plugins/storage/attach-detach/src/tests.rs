//! Tests that follow one volume from node to node.
use crate::{
    AttachDetach,
    objects::{ATTACHMENTS, VOLUMES, node_of},
};
use sampan_sdk::controller::{Controller, FakeSnapshot, Key, Object, Plan, Query, Snapshot};
use serde_json::{Value, json};

const UNIQUE_NAME: &str = "kubernetes.io/csi/disk.example.com^disk-1";

/// Returns a volume with a pod on each of the nodes n1 and n2.
fn cluster(mode: &str, is_required: bool) -> FakeSnapshot {
    let node = |name: &str| json!({"kind": "Node", "metadata": {"name": name}});
    let pod = |node: &str| {
        json!({"kind": "Pod", "metadata": {"namespace": "shop", "name": node},
            "spec": {"nodeName": node, "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]}})
    };
    let claim = json!({"kind": "PersistentVolumeClaim", "metadata": {"namespace": "shop", "name": "data", "uid": "u1"},
        "spec": {"volumeName": "disk"}});
    let volume = json!({"kind": "PersistentVolume", "metadata": {"name": "disk"},
        "spec": {"accessModes": [mode], "claimRef": claim["metadata"],
            "csi": {"driver": "disk.example.com", "volumeHandle": "disk-1"}}});
    let driver = json!({"kind": "CSIDriver", "metadata": {"name": "disk.example.com"},
        "spec": {"attachRequired": is_required}});
    FakeSnapshot::from_json(&json!([
        node("n1"),
        node("n2"),
        pod("n1"),
        pod("n2"),
        claim,
        volume,
        driver
    ]))
}

fn reconcile(state: &mut FakeSnapshot, key: &Key, now_ms: u64) -> Plan {
    let plan = AttachDetach.reconcile(key, &*state, now_ms).unwrap();
    state.apply(&plan);
    plan
}

/// Reconciles the volume, and returns the nodes of its attachments.
fn nodes_at(state: &mut FakeSnapshot, minute: u64) -> Vec<String> {
    reconcile(state, &Key::new(VOLUMES, "", "disk"), minute * 60_000);
    let attachments = state.list(&Query::all(ATTACHMENTS));
    attachments.iter().map(|one| node_of(one).to_owned()).collect()
}

fn first(state: &FakeSnapshot, resource: &str) -> Object {
    state.list(&Query::all(resource)).remove(0)
}

fn patch_first(state: &mut FakeSnapshot, resource: &str, patch: Value) {
    let mut plan = Plan::default();
    plan.patch(&first(state, resource), patch);
    state.apply(&plan);
}

#[test]
fn a_node_whose_volumes_cannot_be_read_keeps_its_attachment() {
    let mut state = still_mounted("True");
    patch_first(&mut state, "nodes", json!({"status": {"volumesInUse": UNIQUE_NAME}}));
    assert_eq!(nodes_at(&mut state, 1), ["n1"]);
}

/// Returns a cluster in which n1 has the volume mounted, although its pod has ended.
fn still_mounted(ready: &str) -> FakeSnapshot {
    let mut state = cluster("ReadWriteOnce", true);
    assert_eq!(nodes_at(&mut state, 0), ["n1"]);
    let status = json!({"volumesInUse": [UNIQUE_NAME], "conditions": [{"type": "Ready", "status": ready}]});
    patch_first(&mut state, "nodes", json!({"status": status}));
    patch_first(&mut state, "pods", json!({"status": {"phase": "Failed"}}));
    assert_eq!(nodes_at(&mut state, 1), ["n1"]);
    state
}

#[test]
fn access_modes_and_the_driver_decide_the_number_of_attachments() {
    assert_eq!(nodes_at(&mut cluster("ReadWriteMany", true), 0).len(), 2);
    assert!(nodes_at(&mut cluster("ReadWriteMany", false), 0).is_empty());
    let mut state = cluster("ReadWriteOnce", true);
    let plan = reconcile(&mut state, &Key::new(VOLUMES, "", "disk"), 0);
    assert!(plan.events[0].message.starts_with("Multi-Attach error"));
    assert_eq!(nodes_at(&mut state, 0), ["n1"]);
    let name = "csi-bee164d294bb0f6b898de003c6b94ab946d68f4f4dd5c8fb3cc86ce921342b09";
    assert_eq!(first(&state, ATTACHMENTS).name(), name);
}

#[test]
fn a_node_lists_a_volume_while_it_is_attached() {
    let mut state = still_mounted("True");
    let key = first(&state, ATTACHMENTS).key;
    patch_first(&mut state, ATTACHMENTS, json!({"status": {"attached": true}}));
    reconcile(&mut state, &key, 0);
    assert_eq!(
        first(&state, "nodes").status()["volumesAttached"][0]["name"],
        UNIQUE_NAME
    );
    assert_eq!(nodes_at(&mut state, 60), ["n1"]);
    patch_first(&mut state, "nodes", json!({"status": {"volumesInUse": null}}));
    assert!(nodes_at(&mut state, 60).is_empty());
    let plan = reconcile(&mut state, &key, 0);
    assert!(plan.writes.is_empty(), "all deletions share one pass over the nodes");
    reconcile(&mut state, &plan.wake_ups[0].0, 0);
    assert!(first(&state, "nodes").status()["volumesAttached"].is_null());
    assert_eq!(nodes_at(&mut state, 60), ["n2"]);
}

#[test]
fn a_node_that_is_not_ready_loses_the_volume_after_six_minutes() {
    let mut state = still_mounted("Unknown");
    assert_eq!(nodes_at(&mut state, 6), ["n1"]);
    assert!(nodes_at(&mut state, 7).is_empty());
}

#[test]
fn a_node_that_is_out_of_service_loses_the_volume_at_once() {
    let mut state = still_mounted("Unknown");
    let taint = json!({"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"});
    patch_first(&mut state, "nodes", json!({"spec": {"taints": [taint]}}));
    assert!(nodes_at(&mut state, 1).is_empty());
}
