//! Binding: the checks of the state machine.
use crate::rules::fixture::{World, asking, key, node, object, pod_with, refused};
use sampan_api::{
    Operation, Reason, Write,
    plan::{Binding, POLICY_ANNOTATION, policy_of},
};
use serde_json::{json, value::RawValue};

fn to(node: &str) -> Operation {
    Operation::Bind(Binding {
        node: node.into(),
        policy: "sha256:abc".into(),
    })
}

/// A state machine with a node of 2 CPUs and room for 3 pods.
fn with_node(spec: serde_json::Value) -> World {
    let mut world = World::new();
    world.create(node("n", spec, "2", "3"));
    world
}

#[test]
fn a_binding_sets_the_node_and_names_the_scheduler() {
    let mut world = with_node(json!({}));
    world.create(asking("p", "1500m"));
    let bound = world.write(&key("pods", "p"), to("n")).unwrap().objects[0]
        .clone()
        .unwrap();
    assert_eq!(bound.field_value("spec")["nodeName"], "n");
    assert_eq!(
        bound.field_value("spec")["containers"][0]["image"],
        "i",
        "the rest of the spec stays"
    );
    assert_eq!(bound.metadata.annotations[POLICY_ANNOTATION], "sha256:abc");
    let condition = &bound.field_value("status")["conditions"][0];
    assert_eq!(
        (&condition["type"], &condition["status"]),
        (&json!("PodScheduled"), &json!("True"))
    );
    let usage = world.store.snapshot().usage("n");
    assert_eq!((usage.milli_cpu, usage.pods), (1500, 1));
}

#[test]
fn an_earlier_condition_of_the_same_type_is_replaced_and_others_stay() {
    let mut world = with_node(json!({}));
    let mut manifest = asking("p", "1");
    manifest["status"] =
        json!({"conditions": [{"type": "PodScheduled", "status": "False"}, {"type": "Ready", "status": "False"}]});
    world.create(manifest);
    let bound = world.write(&key("pods", "p"), to("n")).unwrap().objects[0]
        .clone()
        .unwrap();
    let status = bound.field_value("status");
    let conditions = status["conditions"].as_array().unwrap();
    assert_eq!(conditions.len(), 2);
    assert!(
        conditions
            .iter()
            .any(|c| c["type"] == "PodScheduled" && c["status"] == "True")
    );
    assert!(conditions.iter().any(|c| c["type"] == "Ready"));
}

#[test]
fn bound_ending_and_missing_pods_are_refused() {
    let mut world = with_node(json!({}));
    world.create(asking("p", "1"));
    refused(
        world.write(&key("pods", "q"), to("n")),
        Reason::NotFound,
        "pods \"q\" not found",
    );
    refused(
        world.write(&key("pods", "p"), to("m")),
        Reason::Conflict,
        "no such node",
    );
    refused(world.write(&key("nodes", "n"), to("n")), Reason::Conflict, "not a pod");
    world.write(&key("pods", "p"), to("n")).unwrap();
    refused(world.write(&key("pods", "p"), to("n")), Reason::Conflict, "bound to n");
    let mut ending = asking("e", "1");
    ending["metadata"]["finalizers"] = json!(["one"]);
    world.create(ending);
    world
        .write(&key("pods", "e"), Operation::Delete(Default::default()))
        .unwrap();
    refused(world.write(&key("pods", "e"), to("n")), Reason::Conflict, "terminating");
}

#[test]
fn a_bound_pod_stays_on_its_node() {
    let mut world = with_node(json!({}));
    world.create(asking("p", "1"));
    world.write(&key("pods", "p"), to("n")).unwrap();
    let moved = Operation::Merge(json!({"spec": {"nodeName": "m"}}));
    refused(world.write(&key("pods", "p"), moved), Reason::Invalid, "nodeName");
    let freed = Operation::Merge(json!({"spec": {"nodeName": null}}));
    refused(world.write(&key("pods", "p"), freed), Reason::Invalid, "nodeName");
    assert_eq!(world.store.snapshot().usage("n").pods, 1);
}

#[test]
fn a_binding_replaces_an_empty_node_name_in_any_spelling() {
    let mut world = World::at_level(11);
    world.create(node("n", json!({}), "2", "3"));
    let mut stored = object(&asking("p", "1"));
    let spec = r#"{"node\u004eame":"","containers":[{"name":"c","image":"i"}]}"#;
    stored
        .fields
        .set("spec", RawValue::from_string(spec.to_owned()).unwrap());
    world.write(&key("pods", "p"), Operation::Create(stored)).unwrap();
    world.write(&key("pods", "p"), to("n")).unwrap();
    assert_eq!(
        world.get(&key("pods", "p")).unwrap().field_value("spec")["nodeName"],
        "n"
    );
}

#[test]
fn cordoned_nodes_are_refused() {
    let mut world = with_node(json!({"unschedulable": true}));
    world.create(asking("p", "1"));
    refused(world.write(&key("pods", "p"), to("n")), Reason::Conflict, "cordoned");
}

#[test]
fn taints_are_kept() {
    let cases = [
        (json!([]), "NoSchedule", false),
        (json!([]), "NoExecute", false),
        (json!([]), "PreferNoSchedule", true),
        (json!([{"operator": "Exists"}]), "NoExecute", true),
        (json!([{"key": "gpu", "operator": "Exists"}]), "NoSchedule", true),
        (json!([{"key": "gpu", "value": "yes"}]), "NoSchedule", true),
        (
            json!([{"key": "gpu", "operator": "Equal", "value": "no"}]),
            "NoSchedule",
            false,
        ),
        (
            json!([{"key": "gpu", "value": "yes", "effect": "NoSchedule"}]),
            "NoSchedule",
            true,
        ),
        (
            json!([{"key": "gpu", "value": "yes", "effect": "NoSchedule"}]),
            "NoExecute",
            false,
        ),
        (json!([{"key": "disk", "operator": "Exists"}]), "NoSchedule", false),
    ];
    for (tolerations, effect, accepted) in cases {
        let mut world = with_node(json!({"taints": [{"key": "gpu", "value": "yes", "effect": effect}]}));
        world.create(pod_with("p", json!({"containers": [], "tolerations": tolerations})));
        let result = world.write(&key("pods", "p"), to("n"));
        if accepted {
            assert!(result.is_ok(), "{tolerations} against {effect}: {result:?}")
        } else {
            refused(result, Reason::Conflict, "taint gpu")
        }
    }
}

#[test]
fn a_full_node_is_refused_and_freed_room_is_used_again() {
    let mut world = with_node(json!({}));
    for name in ["a", "b", "c", "d"] {
        world.create(asking(name, "800m"));
    }
    world.write(&key("pods", "a"), to("n")).unwrap();
    world.write(&key("pods", "b"), to("n")).unwrap();
    refused(world.write(&key("pods", "c"), to("n")), Reason::Conflict, "full");
    world
        .write(
            &key("pods", "a"),
            Operation::MergeStatus(json!({"status": {"phase": "Failed"}})),
        )
        .unwrap();
    world.write(&key("pods", "c"), to("n")).unwrap();
    assert_eq!(world.store.snapshot().usage("n").milli_cpu, 1600);
}

#[test]
fn pods_are_counted_too() {
    let mut world = with_node(json!({}));
    for name in ["a", "b", "c", "d"] {
        world.create(asking(name, "0"));
    }
    for name in ["a", "b", "c"] {
        world.write(&key("pods", name), to("n")).unwrap();
    }
    refused(world.write(&key("pods", "d"), to("n")), Reason::Conflict, "full");
}

#[test]
fn the_bindings_of_one_plan_count_together() {
    let mut world = with_node(json!({}));
    for name in ["a", "b", "c"] {
        world.create(asking(name, "800m"));
    }
    let writes = ["a", "b", "c"].map(|name| Write::new(key("pods", name), to("n")));
    refused(world.plan(writes.to_vec()), Reason::Conflict, "full");
    assert_eq!(world.store.snapshot().usage("n").pods, 0, "whole or not at all");
    world.plan(writes[..2].to_vec()).unwrap();
    assert_eq!(world.store.snapshot().usage("n").milli_cpu, 1600);
}

#[test]
fn a_pod_bound_before_counts_once_when_it_changes_in_a_plan_that_binds_another() {
    let mut world = with_node(json!({}));
    world.create(asking("a", "1"));
    world.create(asking("b", "1"));
    world.write(&key("pods", "a"), to("n")).unwrap();
    let label = Write::new(
        key("pods", "a"),
        Operation::Merge(json!({"metadata": {"labels": {"x": "y"}}})),
    );
    world.plan(vec![label, Write::new(key("pods", "b"), to("n"))]).unwrap();
    assert_eq!(world.store.snapshot().usage("n").milli_cpu, 2000);
}

#[test]
fn sidecars_init_containers_limits_and_overhead_count_as_in_kubernetes() {
    let mut world = World::new();
    world.create(node("n", json!({}), "100", "110"));
    let container = |kind: &str, cpu: &str| json!({"name": "c", "image": "i", "resources": {kind: {"cpu": cpu}}});
    let mut sidecar = container("requests", "10m");
    sidecar["restartPolicy"] = "Always".into();
    let spec = json!({
        "containers": [container("requests", "100m"), container("limits", "200m")],
        "initContainers": [container("requests", "250m"), sidecar],
        "overhead": {"cpu": "5m", "memory": "1Mi"},
    });
    world.create(pod_with("p", spec));
    world.write(&key("pods", "p"), to("n")).unwrap();
    let usage = world.store.snapshot().usage("n");
    let typed: k8s_openapi::api::core::v1::PodSpec = world.get(&key("pods", "p")).unwrap().field("spec").unwrap();
    assert_eq!(usage, sampan_api::quantity::pod_requests(&typed).unwrap());
}

#[test]
fn sidecars_count_as_in_kubernetes_once_all_servers_can() {
    let container = |cpu: &str, policy: serde_json::Value| {
        let resources = json!({"requests": {"cpu": cpu}});
        json!({"name": "c", "image": "i", "restartPolicy": policy, "resources": resources})
    };
    let spec = json!({
        "containers": [container("100m", json!(null))],
        "initContainers": [container("300m", json!(null)), container("50m", json!("Always"))],
    });
    let mut world = World::at_level(6);
    world.create(node("n", json!({}), "320m", "9"));
    world.create(pod_with("p", spec.clone()));
    refused(world.write(&key("pods", "p"), to("n")), Reason::Conflict, "full");
    world.create(node("large", json!({}), "1", "9"));
    world.write(&key("pods", "p"), to("large")).unwrap();
    assert_eq!(world.store.snapshot().usage("large").milli_cpu, 350);
    let raised = Operation::MergeStatus(json!({"status": {"level": 7}}));
    world.write(&key("clusters.sampan.dev", "cluster"), raised).unwrap();
    assert_eq!(world.store.snapshot().usage("large").milli_cpu, 300);
    world.create(pod_with("q", spec));
    world.write(&key("pods", "q"), to("n")).unwrap();
    assert_eq!(world.store.snapshot().usage("n").milli_cpu, 300);
}

/// A pod that requests an extended resource.
fn with_gpus(name: &str, amount: &str) -> serde_json::Value {
    let demands = json!({"limits": {"example.com/gpu": amount}});
    pod_with(
        name,
        json!({"containers": [{"name": "c", "image": "i", "resources": demands}]}),
    )
}

/// A state machine with a node that has four of them.
fn with_gpu_node(level: u64) -> World {
    let mut world = World::at_level(level);
    let mut manifest = node("n", json!({}), "2", "9");
    manifest["status"]["allocatable"]["example.com/gpu"] = json!("4");
    world.create(manifest);
    world
}

#[test]
fn extended_resources_are_counted() {
    let mut world = with_gpu_node(4);
    for (name, amount) in [("a", "3"), ("b", "2"), ("c", "1"), ("d", "0"), ("bad", "x")] {
        world.create(with_gpus(name, amount));
    }
    world.write(&key("pods", "a"), to("n")).unwrap();
    let words = "the node is full: the pod requests 2 of example.com/gpu, and 1 are free";
    refused(world.write(&key("pods", "b"), to("n")), Reason::Conflict, words);
    refused(
        world.write(&key("pods", "bad"), to("n")),
        Reason::Conflict,
        "not a quantity",
    );
    // The bindings of a plan count together; a request of 0 always fits.
    let both = ["c", "b"].map(|name| Write::new(key("pods", name), to("n")));
    refused(world.plan(both.to_vec()), Reason::Conflict, "and 0 are free");
    world.write(&key("pods", "c"), to("n")).unwrap();
    world.write(&key("pods", "d"), to("n")).unwrap();
    // Released resources can be used again.
    let ended = Operation::MergeStatus(json!({"status": {"phase": "Succeeded"}}));
    world.write(&key("pods", "a"), ended).unwrap();
    world.write(&key("pods", "b"), to("n")).unwrap();
    // A node without the resource has none free.
    world.create(node("plain", json!({}), "2", "9"));
    world.create(with_gpus("e", "1"));
    refused(
        world.write(&key("pods", "e"), to("plain")),
        Reason::Conflict,
        "and 0 are free",
    );
}

#[test]
fn below_the_feature_level_extended_resources_are_not_counted() {
    let mut world = with_gpu_node(3);
    for (name, amount) in [("a", "3"), ("b", "9"), ("bad", "x")] {
        world.create(with_gpus(name, amount));
        world.write(&key("pods", name), to("n")).unwrap();
    }
}

#[test]
fn a_pod_that_tolerates_a_cordon_is_bound_once_all_servers_agree() {
    for (level, is_bound) in [(7, false), (8, true)] {
        let mut world = World::at_level(level);
        world.create(node("n", json!({"unschedulable": true}), "1", "10"));
        let toleration = json!({"key": "node.kubernetes.io/unschedulable", "operator": "Exists"});
        world.create(pod_with("p", json!({"tolerations": [toleration]})));
        assert_eq!(world.write(&key("pods", "p"), to("n")).is_ok(), is_bound);
    }
}

#[test]
fn from_level_11_on_a_binding_adds_no_annotation() {
    for (level, annotations) in [(10, 1), (11, 0)] {
        let mut world = World::at_level(level);
        world.create(node("n", json!({}), "2", "3"));
        world.create(asking("p", "1"));
        let bound = world.write(&key("pods", "p"), to("n")).unwrap().objects[0]
            .clone()
            .unwrap();
        assert_eq!(bound.metadata.annotations.len(), annotations);
        assert_eq!(policy_of(&bound).as_deref(), Some("sha256:abc"));
    }
}

#[test]
fn a_pod_gets_the_zone_of_its_node_from_level_11_on() {
    const ZONE: &str = "topology.kubernetes.io/zone";
    for (level, expected) in [(10, None), (11, Some("a"))] {
        let mut world = World::at_level(level);
        let mut zoned = node("n", json!({}), "2", "3");
        zoned["metadata"]["labels"] = json!({ZONE: "a"});
        world.create(zoned);
        world.create(asking("bound", "1"));
        world.write(&key("pods", "bound"), to("n")).unwrap();
        world.create(pod_with("placed", json!({"nodeName": "n"})));
        for name in ["bound", "placed"] {
            let pod = world.get(&key("pods", name)).unwrap();
            assert_eq!(pod.metadata.labels.get(ZONE).map(String::as_str), expected);
        }
    }
}
