//! Tests of what the controller leaves to external provisioners, resizers and snapshotters, and of how much it reads.
use crate::{
    Reconciliation, VolumeBinder,
    objects::{ATTRIBUTES_CLASSES, CLAIMS, KEEP_DELETED, NODE, PROVISIONED_BY, SELECTED_NODE, SNAPSHOTS, VOLUMES},
};
use sampan_sdk::controller::{Controller, FakeSnapshot, Key, Object, Operation, Plan, Query, Snapshot};
use serde_json::{Value, json};
use std::cell::{Cell, OnceCell};

const DRIVER: &str = "disk.example.com";

fn class(mode: &str) -> Value {
    json!({"kind": "StorageClass", "metadata": {"name": "disks"}, "provisioner": DRIVER, "volumeBindingMode": mode})
}

fn claim() -> Value {
    json!({"kind": "PersistentVolumeClaim",
        "metadata": {"namespace": "shop", "name": "a", "uid": "u1", "finalizers": ["kubernetes.io/pvc-protection"]},
        "spec": {"storageClassName": "disks", "resources": {"requests": {"storage": "1Gi"}}}})
}

fn bound_claim() -> Value {
    let mut claim = claim();
    claim["spec"]["volumeName"] = "a".into();
    claim["status"]["phase"] = "Bound".into();
    claim
}

fn volume() -> Value {
    json!({"kind": "PersistentVolume",
        "metadata": {"name": "a", "annotations": {PROVISIONED_BY: DRIVER},
            "finalizers": ["kubernetes.io/pv-protection", "external-provisioner.volume.kubernetes.io/finalizer"]},
        "spec": {"capacity": {"storage": "1Gi"}, "csi": {"driver": DRIVER, "volumeHandle": "disk-1"},
            "claimRef": {"namespace": "shop", "name": "a", "uid": "u1"}, "persistentVolumeReclaimPolicy": "Delete"}})
}

fn snapshot() -> Value {
    json!({"kind": "VolumeSnapshot", "metadata": {"namespace": "shop", "name": "a"},
        "spec": {"source": {"persistentVolumeClaimName": "a"}}})
}

/// Reconciles the object `a` of a resource, and returns the plan and the object after it.
fn reconcile(resource: &str, objects: &Value) -> (Plan, Value) {
    let key = Key::new(
        resource,
        if [VOLUMES, ATTRIBUTES_CLASSES].contains(&resource) {
            ""
        } else {
            "shop"
        },
        "a",
    );
    let mut state = FakeSnapshot::from_json(objects);
    let plan = VolumeBinder.reconcile(&key, &state, 0).unwrap();
    state.apply(&plan);
    (plan, state.get(&key).unwrap().json)
}

#[test]
fn a_claim_is_left_to_its_provisioner_and_bound_to_the_result() {
    let (plan, after) = reconcile(CLAIMS, &json!([class("Immediate"), claim()]));
    assert_eq!(plan.writes.len(), 1, "{plan:?}");
    for prefix in ["volume", "volume.beta"] {
        let name = format!("{prefix}.kubernetes.io/storage-provisioner");
        assert_eq!(after["metadata"]["annotations"][name], DRIVER);
    }
    let (_, after) = reconcile(CLAIMS, &json!([class("Immediate"), after, volume()]));
    assert_eq!(after["status"]["phase"], "Bound");
}

#[test]
fn a_copy_of_a_late_class_waits_for_its_node() {
    let (late, mut copy) = (class("WaitForFirstConsumer"), claim());
    copy["spec"]["dataSource"] = json!({"kind": "VolumeSnapshot", "name": "noon"});
    let (plan, _) = reconcile(CLAIMS, &json!([late, copy]));
    assert!(plan.writes.is_empty() && plan.events[0].reason == "WaitForFirstConsumer");
    copy["metadata"]["annotations"][SELECTED_NODE] = "n1".into();
    let node = json!({"kind": "Node", "metadata": {"name": "n1"}});
    let (plan, _) = reconcile(CLAIMS, &json!([late, copy, node]));
    assert_eq!(plan.events[0].reason, "ExternalProvisioning");
}

#[test]
fn the_class_of_an_inactive_plugin_is_not_external() {
    let plugin = json!({"kind": "Plugin", "metadata": {"name": "p"},
        "spec": {"world": "storage", "slot": DRIVER, "mode": "Standby"}});
    let (plan, _) = reconcile(CLAIMS, &json!([class("Immediate"), claim(), plugin]));
    assert_eq!(plan.events[0].reason, "ProvisioningFailed");
}

#[test]
fn a_volume_without_its_claim_is_released_for_its_provisioner() {
    let mut deleted = volume();
    deleted["metadata"]["deletionTimestamp"] = "2026-03-01T12:00:00Z".into();
    let mut manual = volume();
    manual["metadata"]["annotations"] = json!({});
    let mut failed = manual.clone();
    failed["status"]["phase"] = "Failed".into();
    for (volume, phase) in [
        (volume(), "Released"),
        (deleted, "Released"),
        (manual, "Released"),
        (failed, "Failed"),
    ] {
        let (_, after) = reconcile(VOLUMES, &json!([volume]));
        assert_eq!(after["status"]["phase"], phase);
        assert_eq!(
            after["metadata"]["deletionTimestamp"],
            volume["metadata"]["deletionTimestamp"]
        );
    }
}

#[test]
fn the_status_that_a_resizer_writes_stays() {
    let mut claim = bound_claim();
    claim["spec"]["resources"]["requests"]["storage"] = "2Gi".into();
    claim["status"]["modifyVolumeStatus"] = json!({"status": "InProgress"});
    let (plan, _) = reconcile(CLAIMS, &json!([claim, volume()]));
    assert!(plan.writes.is_empty() && plan.events[0].reason == "ExternalExpanding");
}

#[test]
fn the_snapshots_of_csi_drivers_are_not_written() {
    let mut deleted = snapshot();
    deleted["spec"]["volumeSnapshotClassName"] = "disks".into();
    deleted["metadata"]["deletionTimestamp"] = "2026-03-01T12:00:00Z".into();
    deleted["metadata"]["finalizers"] = json!(["snapshot.storage.kubernetes.io/volumesnapshot-bound-protection"]);
    for snapshot in [snapshot(), deleted] {
        let (plan, _) = reconcile(SNAPSHOTS, &json!([snapshot, bound_claim(), volume()]));
        assert!(plan.writes.is_empty(), "{plan:?}");
    }
}

#[test]
fn an_error_of_the_snapshot_controller_stays_until_a_plugin_has_the_claim() {
    let mut snapshot = snapshot();
    snapshot["status"]["error"] = json!({"message": "no class", "time": "2026-03-01T12:00:00Z"});
    assert!(reconcile(SNAPSHOTS, &json!([snapshot])).0.writes.is_empty());
    let mut own = volume();
    own["metadata"]["labels"][NODE] = "n1".into();
    let (_, after) = reconcile(SNAPSHOTS, &json!([snapshot, bound_claim(), own]));
    assert_eq!(after["metadata"]["labels"][NODE], "n1");
    assert!(after["status"]["error"].is_null());
}

/// Counts the objects that lists return.
struct Counting(FakeSnapshot, Cell<usize>);

impl Snapshot for Counting {
    fn get(&self, key: &Key) -> Option<Object> {
        self.0.get(key)
    }

    fn list(&self, query: &Query) -> Vec<Object> {
        let found = self.0.list(query);
        self.1.set(self.1.get() + found.len());
        found
    }

    fn count(&self, query: &Query) -> usize {
        self.0.count(query)
    }
}

#[test]
fn a_change_reads_no_unrelated_claims_volumes_or_pods() {
    let mut deleted = bound_claim();
    deleted["metadata"]["deletionTimestamp"] = "2026-03-01T12:00:00Z".into();
    let mut others = vec![class("Immediate")];
    for number in 0..20 {
        let (name, mut claim, mut volume) = (json!(format!("o{number}")), bound_claim(), volume());
        for field in ["/metadata/name", "/metadata/uid", "/spec/volumeName"] {
            *claim.pointer_mut(field).unwrap() = name.clone();
        }
        for field in ["/metadata/name", "/spec/claimRef/name", "/spec/claimRef/uid"] {
            *volume.pointer_mut(field).unwrap() = name.clone();
        }
        let pod = json!({"kind": "Pod", "metadata": {"namespace": "shop", "name": name},
            "spec": {"nodeName": "n1", "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": name}}]}});
        others.extend([claim, volume, pod]);
    }
    let of_claim = Key::new(CLAIMS, "shop", "a");
    for (key, own, read, requeued) in [
        (of_claim.clone(), vec![claim()], 0, 0),
        (of_claim.clone(), vec![deleted.clone(), volume()], 1, 1),
        (of_claim, vec![volume()], 1, 1),
        (Key::new(VOLUMES, "", "a"), vec![bound_claim()], 1, 1),
        (Key::new(VOLUMES, "", "pvc-u1"), vec![claim()], 1, 1),
        (Key::new("pods", "shop", "a"), vec![deleted], 1, 1),
    ] {
        let objects = json!([others.as_slice(), own.as_slice()].concat());
        let state = Counting(FakeSnapshot::from_json(&objects), Cell::new(0));
        let plan = VolumeBinder.reconcile(&key, &state, 0).unwrap();
        assert_eq!(
            (state.1.get(), plan.wake_ups.len()),
            (read, requeued),
            "{key:?} with {own:?}"
        );
    }
}

#[test]
fn a_pod_that_leaves_a_full_node_is_marked_as_evicted() {
    let mut volume = volume();
    volume["metadata"]["labels"] = json!({NODE: "full"});
    let room = json!({"storage.sampan.dev/room": r#"{"disks": {"bytes": 1}}"#});
    let state = FakeSnapshot::from_json(&json!([class("WaitForFirstConsumer"), claim(), volume,
        {"kind": "Node", "metadata": {"name": "full", "annotations": room}},
        {"kind": "Node", "metadata": {"name": "empty"}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}},
        {"kind": "Pod", "spec": {"nodeName": "full", "volumes": [{"persistentVolumeClaim": {"claimName": "a"}}]},
            "metadata": {"namespace": "shop", "name": "p", "annotations": {"sampan.dev/scheduled-by": "built-in"},
                "ownerReferences": [{"kind": "Job", "name": "j", "uid": "u2", "controller": true}]}},
    ]));
    let mut run = Reconciliation {
        state: &state,
        now: String::new(),
        plan: Plan::default(),
        unreadable: OnceCell::new(),
    };
    let (claim, volume) = (run.get_claim("shop", "a"), run.get_volume("a"));
    run.leave_full_node(&claim.unwrap(), &volume.unwrap());
    let operations = Vec::from_iter(run.plan.writes.iter().map(|write| &write.operation));
    let [Operation::PatchStatus(patch), Operation::Delete, ..] = operations[..] else {
        panic!("{operations:?}");
    };
    assert_eq!(patch["status"]["conditions"][0]["type"], "DisruptionTarget");
}

#[test]
fn a_class_of_attributes_stays_while_it_is_used() {
    let class = json!({"kind": "VolumeAttributesClass", "metadata": {"name": "a", "finalizers": ["other"]}});
    let (_, mut class) = reconcile(ATTRIBUTES_CLASSES, &json!([class]));
    class["metadata"]["deletionTimestamp"] = "2026-03-01T12:00:00Z".into();
    let mut user = volume();
    user["spec"]["volumeAttributesClassName"] = "a".into();
    for (volume, finalizers) in [
        (user, json!(["other", "kubernetes.io/vac-protection"])),
        (volume(), json!(["other"])),
    ] {
        let (_, after) = reconcile(ATTRIBUTES_CLASSES, &json!([class, volume]));
        assert_eq!(after["metadata"]["finalizers"], finalizers);
    }
}

#[test]
fn the_volume_of_an_unreadable_claim_is_not_released() {
    let mut claim = bound_claim();
    claim["spec"]["accessModes"] = "ReadWriteOnce".into();
    let (plan, _) = reconcile(VOLUMES, &json!([claim, volume()]));
    assert!(plan.writes.is_empty() && plan.events[0].reason == "Unreadable");
}

#[test]
fn an_unreadable_free_volume_holds_up_no_claim() {
    let free = json!({"kind": "PersistentVolume", "metadata": {"name": "b"},
        "spec": {"storageClassName": "disks", "csi": 1}});
    let (_, after) = reconcile(CLAIMS, &json!([class("Immediate"), claim(), free, volume()]));
    assert_eq!(after["status"]["phase"], "Bound");
}

#[test]
fn a_new_volume_is_kept_as_its_class_says_unless_its_claim_is_short_lived() {
    let driver = json!({"apiVersion": "sampan.dev/v1alpha1", "kind": "Plugin", "metadata": {"name": "local"},
        "spec": {"world": "storage", "slot": DRIVER, "mode": "Active"}});
    let node = json!({"kind": "Node", "metadata": {"name": "n1"},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
    let mut class = class("Immediate");
    class["metadata"]["annotations"][KEEP_DELETED] = "60".into();
    for (owner, seconds) in [("StatefulSet", "60"), ("Pod", "0"), ("VolumeBackup", "0")] {
        let mut claim = claim();
        claim["metadata"]["ownerReferences"] = json!([{"kind": owner, "name": "o", "uid": "o", "controller": true}]);
        let mut state = FakeSnapshot::from_json(&json!([driver, node, class, claim]));
        let plan = VolumeBinder
            .reconcile(&Key::new(CLAIMS, "shop", "a"), &state, 0)
            .unwrap();
        state.apply(&plan);
        let volume = state.get(&Key::new(VOLUMES, "", "pvc-u1")).unwrap();
        assert_eq!(volume.annotation(KEEP_DELETED), Some(seconds), "{owner}");
    }
}
