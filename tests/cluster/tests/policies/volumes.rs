//! Tests of the controller `volume-binder` together with scheduling, on nodes without agents.
use crate::policies::{control_plane, spread_over, until_decides};
use cluster::ControlPlane;
use sampan_api::{
    Key, Operation, Write,
    plan::Deletion,
    storage::{self, CLAIMS, VOLUMES},
};
use serde_json::{Value, json};

fn key(resource: &str, name: &str) -> Key {
    Key::new(
        resource,
        if [CLAIMS, storage::SNAPSHOTS, "pods"].contains(&resource) {
            "default"
        } else {
            ""
        },
        name,
    )
}

fn get(plane: &ControlPlane, resource: &str, name: &str) -> Value {
    let found = plane.server.replica().snapshot().get(&key(resource, name));
    found.map_or(Value::Null, |object| object.to_value())
}

async fn until_phase(plane: &ControlPlane, resource: &str, name: &str, phase: &str) -> Value {
    plane
        .until(&format!("{name} is {phase}"), |plane| {
            get(plane, resource, name)["status"]["phase"] == phase
        })
        .await;
    get(plane, resource, name)
}

async fn until_event(plane: &ControlPlane, words: &str) {
    let events = sampan_api::Selection::of("events");
    plane
        .until(words, |plane| {
            let state = plane.server.replica().snapshot();
            state
                .list(&events)
                .any(|(_, event)| event.field_value("message").to_string().contains(words))
        })
        .await;
}

/// With `final_`, regardless of finalizers.
async fn delete(plane: &ControlPlane, resource: &str, name: &str, final_: bool) {
    let deletion = Operation::Delete(Deletion {
        final_,
        ..Deletion::default()
    });
    plane.commit(vec![Write::new(key(resource, name), deletion)]).await;
}

fn volume(name: &str, class: &str, size: &str, node: &str) -> Value {
    let term = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]});
    json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name, "labels": {"name": name}},
        "spec": {"storageClassName": class, "capacity": {"storage": size}, "accessModes": ["ReadWriteOnce"],
            "local": {"path": "/data"}, "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}})
}

fn claim(name: &str, class: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name, "namespace": "default"},
        "spec": {"storageClassName": class, "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "2Gi"}}}})
}

/// Creates one pod for each claim, in one plan, so that the scheduler receives them together.
async fn pods(plane: &ControlPlane, prefix: &str, claims: &[&str], labels: Value) {
    let pod = |(number, claim)| {
        let name = format!("{prefix}-{number}");
        let pod = json!({"apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": name, "namespace": "default", "labels": labels},
            "spec": {"containers": [{"name": "c", "image": "i", "resources": {"requests": {"cpu": "1"}}}],
                "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": claim}}]}});
        Write::new(
            key("pods", &name),
            Operation::Create(sampan_api::Object::from_value(&pod).unwrap()),
        )
    };
    plane.commit(claims.iter().enumerate().map(pod).collect()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn claims_are_bound_and_pods_follow_their_volumes() {
    let plane = control_plane().await;
    for node in ["a", "b", "c"] {
        plane.node(node, 200).await;
    }
    until_decides(&plane, "scheduler").await;
    tokio::join!(
        static_volumes(&plane),
        late_binding(&plane),
        shared_claims(&plane),
        exclusive_claim(&plane),
        populator(&plane),
        csi_driver(&plane)
    );
    nominated_claimant(&plane).await;
    nomination(&plane).await;
    lost_node(&plane).await;
    plane.server.shutdown().await;
}

async fn static_volumes(plane: &ControlPlane) {
    for (name, size) in [("huge", "9Gi"), ("large", "5Gi"), ("right", "3Gi"), ("small", "2G")] {
        plane.create(volume(name, "manual", size, "c")).await;
    }
    pods(plane, "early", &["first"; 3], json!({})).await;
    let condition = |plane: &ControlPlane| get(plane, "pods", "early-0")["status"]["conditions"][0].to_string();
    plane
        .until("the pod says why it waits", |plane| {
            condition(plane).contains("not found")
        })
        .await;
    let mut selective = claim("selective", "manual");
    selective["spec"]["selector"] = json!({"matchLabels": {"name": "huge"}});
    for (name, claim, expected) in [
        ("selective", selective, "huge"),
        ("first", claim("first", "manual"), "right"),
    ] {
        plane.create(claim).await;
        assert_eq!(
            until_phase(plane, CLAIMS, name, "Bound").await["spec"]["volumeName"],
            expected
        );
    }
    plane.until_bound("early").await;
    assert_eq!(spread_over(plane, "early"), ["c".to_owned()].into());

    delete(plane, VOLUMES, "right", false).await;
    until_event(plane, "stays until the claim first is deleted").await;
    delete(plane, VOLUMES, "right", true).await;
    until_phase(plane, CLAIMS, "first", "Lost").await;
    plane.create(volume("right", "manual", "3Gi", "c")).await;
    until_phase(plane, CLAIMS, "first", "Bound").await;
    delete(plane, CLAIMS, "selective", false).await;
    until_phase(plane, VOLUMES, "huge", "Released").await;
}

/// Three pods compete for two volumes.
async fn late_binding(plane: &ControlPlane) {
    let class = json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "disks"},
        "provisioner": storage::NO_PROVISIONER, "volumeBindingMode": "WaitForFirstConsumer"});
    plane.create(class).await;
    let claims = ["late-0", "late-1", "late-2"];
    for name in claims {
        plane.create(claim(name, "disks")).await;
    }
    for node in ["a", "b"] {
        plane.create(volume(node, "disks", "2Gi", node)).await;
    }
    // The third claim is of a file system, and cannot have this one.
    let mut block = volume("block", "disks", "2Gi", "a");
    block["spec"]["volumeMode"] = "Block".into();
    plane.create(block).await;
    pods(plane, "late", &claims, json!({})).await;
    until_event(plane, "didn't find available persistent volumes").await;
    plane.create(volume("c", "disks", "2Gi", "c")).await;
    plane.until_bound("late").await;
    for (name, node, _) in plane.bindings("late") {
        assert_eq!(
            until_phase(plane, CLAIMS, &name, "Bound").await["spec"]["volumeName"],
            node
        );
    }
}

async fn shared_claims(plane: &ControlPlane) {
    let group = json!({"scheduling.x-k8s.io/pod-group": "g", "scheduling.x-k8s.io/min-member": "4"});
    for (name, labels) in [("shared", json!({})), ("grouped", group)] {
        plane.create(claim(name, "local")).await;
        pods(plane, name, &[name; 4], labels).await;
        plane.until_bound(name).await;
        assert_eq!(spread_over(plane, name).len(), 1, "{name}");
    }
}

async fn exclusive_claim(plane: &ControlPlane) {
    let mut exclusive = claim("only", "local");
    exclusive["spec"]["accessModes"] = json!(["ReadWriteOncePod"]);
    plane.create(exclusive).await;
    pods(plane, "only", &["only"; 2], json!({})).await;
    until_event(plane, "is ReadWriteOncePod").await;
    let mut bound = plane.bindings("only");
    bound.retain(|(_, node, _)| !node.is_empty());
    assert_eq!(bound.len(), 1);
    delete(plane, "pods", &bound[0].0, true).await;
    plane.until_bound("only").await;
    // A pod of a higher priority preempts the user, unless it must not, or would fit nowhere.
    for (name, value, policy) in [("polite", 5, "Never"), ("urgent", 9, "PreemptLowerPriority")] {
        let class = json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": name},
            "value": value, "preemptionPolicy": policy});
        plane.create(class).await;
    }
    let user = plane.bindings("only").remove(0).0;
    let is_ending = |plane: &ControlPlane| get(plane, "pods", &user)["metadata"]["deletionTimestamp"].is_string();
    waiting_pod(plane, "polite", "only", json!({"priorityClassName": "polite"})).await;
    waiting_pod(
        plane,
        "unfit",
        "only",
        json!({"priorityClassName": "urgent", "nodeSelector": {"no": "node"}}),
    )
    .await;
    assert!(!is_ending(plane));
    waiting_pod(plane, "urgent", "only", json!({"priorityClassName": "urgent"})).await;
    let status = until_status(plane, "urgent", "until it has terminated").await;
    assert!(is_ending(plane) && status["nominatedNodeName"].is_string());
    delete(plane, "pods", &user, true).await;
    plane.until_bound("urgent").await;
}

/// A free ReadWriteOncePod claim waits for the nominated pod. That pod has no scheduler, so only the test ends its nomination.
async fn nominated_claimant(plane: &ControlPlane) {
    let mut freed = claim("freed", "local");
    freed["spec"]["accessModes"] = json!(["ReadWriteOncePod"]);
    plane.create(freed).await;
    let spec = json!({"schedulerName": "absent", "containers": [{"name": "c", "image": "i"}],
        "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "freed"}}]});
    let metadata = json!({"name": "preemptor", "namespace": "default"});
    plane
        .create(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}))
        .await;
    let nominate = |node: Value| {
        let status = Operation::MergeStatus(json!({"status": {"nominatedNodeName": node}}));
        plane.commit(vec![Write::new(key("pods", "preemptor"), status)])
    };
    nominate("a".into()).await;
    pods(plane, "second", &["freed"], json!({})).await;
    until_status(plane, "second-0", "the nominated pod preemptor gets it first").await;
    nominate(Value::Null).await;
    plane.until_bound("second").await;
}

async fn until_status(plane: &ControlPlane, pod: &str, words: &str) -> Value {
    let status = |plane: &ControlPlane| get(plane, "pods", pod)["status"].clone();
    plane
        .until(words, |plane| status(plane).to_string().contains(words))
        .await;
    status(plane)
}

/// Creates a pod with a claim, and returns once the scheduler has left it waiting.
async fn waiting_pod(plane: &ControlPlane, name: &str, claim: &str, mut spec: Value) {
    spec["containers"] = json!([{"name": "c", "image": "i", "resources": {"requests": {"cpu": "1"}}}]);
    spec["volumes"] = json!([{"name": "v", "persistentVolumeClaim": {"claimName": claim}}]);
    let metadata = json!({"name": name, "namespace": "default"});
    plane
        .create(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}))
        .await;
    until_status(plane, name, "Unschedulable").await;
}

/// A pod holds room on its node for as long as it waits for a populator.
async fn nomination(plane: &ControlPlane) {
    plane.node("small", 10).await;
    let label = Operation::Merge(json!({"metadata": {"labels": {"size": "small"}}}));
    plane.commit(vec![Write::new(key("nodes", "small"), label)]).await;
    let (mut slow, spec) = (claim("slow", "local"), json!({"nodeSelector": {"size": "small"}}));
    slow["spec"]["dataSourceRef"] = json!({"apiGroup": "example.com", "kind": "Backup", "name": "noon"});
    plane.create(slow).await;
    waiting_pod(plane, "slow", "slow", spec.clone()).await;
    assert_eq!(
        until_status(plane, "slow", "or populator").await["nominatedNodeName"],
        "small"
    );
    plane.create(claim("rival", "local")).await;
    waiting_pod(plane, "rival", "rival", spec).await;
    until_status(plane, "rival", "Insufficient cpu").await;
    delete(plane, CLAIMS, "slow", true).await;
    plane.until_bound("rival").await;
}

/// The test stands in for a populator, and for the node. The volume is not on the selected node, as after a restore.
async fn populator(plane: &ControlPlane) {
    let mut filled = claim("filled", "local");
    filled["spec"]["dataSourceRef"] = json!({"apiGroup": "example.com", "kind": "Backup", "name": "noon"});
    plane.create(filled).await;
    pods(plane, "filled", &["filled"], json!({})).await;
    until_event(plane, "waiting for the populator").await;
    let metadata = get(plane, CLAIMS, "filled")["metadata"].take();
    let selected = metadata["annotations"][storage::SELECTED_NODE].as_str().unwrap();
    let (mut prime, node) = (claim("prime", "local"), if selected == "a" { "b" } else { "a" });
    prime["metadata"]["annotations"][storage::SELECTED_NODE] = node.into();
    plane.create(prime).await;
    let name = format!(
        "pvc-{}",
        get(plane, CLAIMS, "prime")["metadata"]["uid"].as_str().unwrap()
    );
    until_phase(plane, VOLUMES, &name, "Pending").await;
    let report = Operation::MergeStatus(json!({"status": {"data": {"bytes": 2_u64 << 30}}}));
    plane.commit(vec![Write::new(key(VOLUMES, &name), report)]).await;
    until_phase(plane, CLAIMS, "prime", "Bound").await;
    let rebind = Operation::Merge(json!({"spec": {"claimRef": {"name": "filled", "uid": metadata["uid"]}}}));
    plane.commit(vec![Write::new(key(VOLUMES, &name), rebind)]).await;
    until_phase(plane, CLAIMS, "prime", "Lost").await;
    delete(plane, CLAIMS, "prime", false).await;
    plane
        .until("the populator's claim is gone", |plane| {
            get(plane, CLAIMS, "prime").is_null()
        })
        .await;
    plane.until_bound("filled").await;
    assert_eq!(spread_over(plane, "filled"), [node.to_owned()].into());
    assert_eq!(get(plane, CLAIMS, "filled")["spec"]["volumeName"], name);
}

/// The test stands in for the provisioner. The driver has room on the node b alone, which can have one volume.
async fn csi_driver(plane: &ControlPlane) {
    const DRIVER: &str = "disk.example.com";
    let label = Operation::Merge(json!({"metadata": {"labels": {"rack": "1"}}}));
    plane.commit(vec![Write::new(key("nodes", "b"), label)]).await;
    let limited = json!({"name": DRIVER, "nodeID": "b", "allocatable": {"count": 1}});
    for mut object in [
        json!({"kind": "CSIDriver", "metadata": {"name": DRIVER}, "spec": {"storageCapacity": true}}),
        json!({"kind": "CSINode", "metadata": {"name": "b"}, "spec": {"drivers": [limited]}}),
        json!({"kind": "CSIStorageCapacity", "metadata": {"name": "rack", "namespace": "default"},
            "storageClassName": "csi", "capacity": "9Gi", "nodeTopology": {"matchLabels": {"rack": "1"}}}),
        json!({"kind": "StorageClass", "metadata": {"name": "csi"}, "provisioner": DRIVER,
            "volumeBindingMode": "WaitForFirstConsumer"}),
    ] {
        object["apiVersion"] = "storage.k8s.io/v1".into();
        plane.create(object).await;
    }
    plane.create(claim("disk", "csi")).await;
    pods(plane, "disk", &["disk"], json!({})).await;
    until_event(plane, "waits for the external provisioner").await;
    let metadata = get(plane, CLAIMS, "disk")["metadata"].take();
    assert_eq!(metadata["annotations"][storage::SELECTED_NODE], "b");
    assert!(plane.bindings("disk").iter().all(|(_, node, _)| node.is_empty()));
    let mut created = volume("disk", "csi", "2Gi", "b");
    created["spec"].as_object_mut().unwrap().remove("local");
    created["spec"]["csi"] = json!({"driver": DRIVER, "volumeHandle": "disk-1"});
    created["spec"]["claimRef"] = json!({"namespace": "default", "name": "disk", "uid": metadata["uid"]});
    plane.create(created).await;
    plane.until_bound("disk").await;
    let attachments = sampan_api::Selection::of(storage::ATTACHMENTS);
    let is_attaching = |plane: &ControlPlane| plane.server.replica().snapshot().count(&attachments) == 1;
    plane.until("the volume has an attachment", is_attaching).await;
    plane.create(claim("excess", "csi")).await;
    pods(plane, "excess", &["excess"], json!({})).await;
    until_event(plane, "exceed max volume count").await;
}

/// A class creates its volume within its topology, and the volume of a deleted node can be deleted, although the node has
/// not finished its snapshot.
async fn lost_node(plane: &ControlPlane) {
    plane.node("d", 1).await;
    let label = Operation::Merge(json!({"metadata": {"labels": {"zone": "far"}}}));
    plane.commit(vec![Write::new(key("nodes", "d"), label)]).await;
    let class = json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "far"},
        "provisioner": "local", "reclaimPolicy": "Delete",
        "allowedTopologies": [{"matchLabelExpressions": [{"key": "zone", "values": ["far"]}]}]});
    plane.create(class).await;
    plane.create(claim("far", "far")).await;
    let name = format!("pvc-{}", get(plane, CLAIMS, "far")["metadata"]["uid"].as_str().unwrap());
    let volume = until_phase(plane, VOLUMES, &name, "Pending").await;
    assert_eq!(volume["metadata"]["labels"][storage::NODE_LABEL], "d");
    let report = Operation::MergeStatus(json!({"status": {"data": {"bytes": 2_u64 << 30}}}));
    plane.commit(vec![Write::new(key(VOLUMES, &name), report)]).await;
    pods(plane, "far", &["far"], json!({})).await;
    until_event(plane, "Its volumes allow only the node(s) d.").await;
    let snapshot = json!({"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshot",
        "metadata": {"name": "far", "namespace": "default"}, "spec": {"source": {"persistentVolumeClaimName": "far"}}});
    plane.create(snapshot).await;
    plane
        .until("the snapshot has a node", |plane| {
            get(plane, storage::SNAPSHOTS, "far")["metadata"]["labels"][storage::NODE_LABEL] == "d"
        })
        .await;
    delete(plane, "nodes", "d", true).await;
    delete(plane, CLAIMS, "far", false).await;
    plane
        .until("the volume is gone", |plane| get(plane, VOLUMES, &name).is_null())
        .await;
}
