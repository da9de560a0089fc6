//! ResourceQuotas and LimitRanges.
use crate::rules::fixture::{World, asking, create, key, pod_with, refused};
use sampan_api::{Operation, Reason, plan::Deletion};
use serde_json::{Value, json};

fn manifest(kind: &str, spec: Value) -> Value {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "a", "namespace": "default"}, "spec": spec})
}

fn with_resources(name: &str, resources: Value) -> Value {
    pod_with(name, json!({"containers": [{"name": "c", "resources": resources}]}))
}

fn used(world: &World) -> Value {
    world.get(&key("resourcequotas", "a")).unwrap().field_value("status")["used"].take()
}

#[test]
fn one_of_two_writers_gets_the_last_of_a_quota() {
    let mut world = World::at_level(8);
    world.create(asking("earlier", "500m"));
    world.create(manifest(
        "ResourceQuota",
        json!({"hard": {"cpu": "1", "count/pods": "9"}}),
    ));
    let plans = ["a", "b"].map(|name| create(asking(name, "300m")).into());
    let mut results = world.plans(plans.into()).results;
    let words = "exceeded quota: a, requested: cpu=300m, used: cpu=800m, limited: cpu=1";
    refused(results.remove(1), Reason::Forbidden, words);
    refused(
        world.try_create(with_resources("c", json!({}))),
        Reason::Forbidden,
        "must specify cpu for: c",
    );

    let mut writes = Vec::from(["d", "e", "f"].map(|name| create(asking(name, "100m"))));
    refused(world.plan(writes.clone()), Reason::Forbidden, "exceeded quota");
    assert_eq!(used(&world), json!({"cpu": "800m", "count/pods": "2"}));
    assert!(sampan_state::remove_excess_creations(&world.store.snapshot(), &mut writes, 0).is_some());
    world.plan(writes).unwrap();
    assert_eq!(used(&world), json!({"cpu": "1", "count/pods": "4"}));

    // Below its usage, a quota lets pods end and go. Its status cannot be overwritten.
    for (key, operation) in [
        (
            key("resourcequotas", "a"),
            Operation::Merge(json!({"spec": {"hard": {"cpu": "0"}}})),
        ),
        (
            key("resourcequotas", "a"),
            Operation::MergeStatus(json!({"status": {"used": null}})),
        ),
        (
            key("pods", "a"),
            Operation::MergeStatus(json!({"status": {"phase": "Failed"}})),
        ),
        (key("pods", "earlier"), Operation::Delete(Deletion::default())),
    ] {
        world.write(&key, operation).unwrap();
    }
    assert_eq!(used(&world), json!({"cpu": "200m", "count/pods": "3"}));
}

#[test]
fn an_overdue_pod_holds_no_quota_from_level_10_on() {
    for (level, expected) in [(9, "1"), (10, "0")] {
        let mut world = World::at_level(level);
        world.create(manifest("ResourceQuota", json!({"hard": {"pods": "9"}})));
        world.create(asking("a", "1"));
        let overdue = json!({"type": sampan_api::pod_model::conditions::OVERDUE, "status": "True"});
        for operation in [
            Operation::Merge(json!({"metadata": {"finalizers": ["example.com/hold"]}})),
            Operation::Delete(Deletion::default()),
            Operation::MergeStatus(json!({"status": {"conditions": [overdue]}})),
        ] {
            world.write(&key("pods", "a"), operation).unwrap();
        }
        assert_eq!(used(&world), json!({"pods": expected}));
    }
}

#[test]
fn a_scope_selects_the_pods_that_count() {
    let class = json!({"scopeName": "PriorityClass", "operator": "In", "values": ["system-node-critical"]});
    let affinity = json!({"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"namespaces": ["b"]}]}});
    for (mut quota, counted) in [
        (json!({"scopes": ["BestEffort"]}), json!({})),
        (json!({"scopes": ["Terminating"]}), json!({"activeDeadlineSeconds": 5})),
        (
            json!({"scopes": ["CrossNamespacePodAffinity"]}),
            json!({"affinity": affinity}),
        ),
        (
            json!({"scopeSelector": {"matchExpressions": [class]}}),
            json!({"priorityClassName": "system-node-critical"}),
        ),
    ] {
        let mut world = World::at_level(8);
        quota["hard"] = json!({"pods": "0"});
        world.create(manifest("ResourceQuota", quota));
        world.create(asking("outside", "1"));
        refused(
            world.try_create(pod_with("inside", counted)),
            Reason::Forbidden,
            "used: pods=0,",
        );
    }
}

#[test]
fn a_claim_grows_only_within_its_limits() {
    let mut world = World::at_level(8);
    let size = |size: &str| json!({"resources": {"requests": {"storage": size}}});
    world.create(manifest("ResourceQuota", json!({"hard": {"requests.storage": "2Gi"}})));
    let item = json!({"type": "PersistentVolumeClaim", "max": {"storage": "3Gi"}});
    world.create(manifest("LimitRange", json!({"limits": [item]})));
    world.create(manifest("PersistentVolumeClaim", size("1Gi")));
    let mut grow = |to: &str| {
        world.write(
            &key("persistentvolumeclaims", "a"),
            Operation::Merge(json!({"spec": size(to)})),
        )
    };
    refused(grow("4Gi"), Reason::Forbidden, "is 3Gi, but request is 4Gi");
    refused(grow("3Gi"), Reason::Forbidden, "requested: requests.storage=2Gi");
    grow("1536Mi").unwrap();
    assert_eq!(used(&world), json!({"requests.storage": "1536Mi"}));
}

#[test]
fn a_limit_range_completes_and_bounds_new_pods() {
    let mut world = World::at_level(8);
    let cpu = |amount: &str| json!({"cpu": amount});
    let container = json!({"type": "Container", "min": cpu("100m"), "defaultRequest": cpu("500m"), "default": cpu("1"),
        "max": cpu("3"), "maxLimitRequestRatio": cpu("4")});
    world.create(manifest(
        "LimitRange",
        json!({"limits": [container, {"type": "Pod", "max": cpu("2")}]}),
    ));
    let both = |request: &str, limit: &str| json!({"requests": cpu(request), "limits": cpu(limit)});
    let spec = world.create(with_resources("plain", json!({}))).field_value("spec");
    assert_eq!(spec["containers"][0]["resources"], both("500m", "1"));
    for (resources, words) in [
        (
            both("50m", "100m"),
            "minimum cpu usage per Container is 100m, but request is 50m",
        ),
        (both("1", "4"), "maximum cpu usage per Container is 3, but limit is 4"),
        (both("1", "3"), "per Pod is 2"),
        (both("200m", "1"), "ratio per Container is 4"),
        (json!({"requests": cpu("2")}), "than the default limit"),
    ] {
        refused(
            world.try_create(with_resources("p", resources)),
            Reason::Forbidden,
            words,
        );
    }
}

#[test]
fn a_refusal_names_every_limit_that_is_broken() {
    let mut world = World::at_level(8);
    let both = |cpu: &str, memory: &str| json!({"cpu": cpu, "memory": memory});
    let asking = |amounts: Value| with_resources("p", json!({"requests": amounts, "limits": amounts}));
    world.create(manifest("ResourceQuota", json!({"hard": both("1", "1Gi")})));
    let lacking = with_resources("p", json!({}));
    refused(
        world.try_create(lacking),
        Reason::Forbidden,
        "must specify cpu for: c; memory for: c",
    );
    let item = json!({"type": "Container", "max": both("2", "2Gi")});
    world.create(manifest("LimitRange", json!({"limits": [item]})));
    for (amounts, words) in [
        (
            both("2", "2Gi"),
            "requested: cpu=2,memory=2Gi, used: cpu=0,memory=0, limited: cpu=1,memory=1Gi",
        ),
        (
            both("3", "1Gi"),
            "forbidden: maximum cpu usage per Container is 2, but limit is 3",
        ),
        (
            both("3", "3Gi"),
            "but limit is 3 (LimitRange a), maximum memory usage per Container is 2Gi, but limit is 3Gi",
        ),
    ] {
        refused(world.try_create(asking(amounts)), Reason::Forbidden, words);
    }
}

#[test]
fn a_claim_counts_for_the_attributes_class_that_it_requests_or_has() {
    let mut world = World::at_level(11);
    let gold = json!({"scopeName": "VolumeAttributesClass", "operator": "In", "values": ["gold"]});
    let quota = json!({"hard": {"persistentvolumeclaims": "1"}, "scopeSelector": {"matchExpressions": [gold]}});
    world.create(manifest("ResourceQuota", quota));
    world.create(manifest("PersistentVolumeClaim", json!({})));
    let request = |class: &str| Operation::Merge(json!({"spec": {"volumeAttributesClassName": class}}));
    let have = |class: &str| Operation::MergeStatus(json!({"status": {"currentVolumeAttributesClassName": class}}));
    for (operation, count) in [
        (request("gold"), "1"),
        (have("gold"), "1"),
        (request("silver"), "1"),
        (have("silver"), "0"),
    ] {
        world.write(&key("persistentvolumeclaims", "a"), operation).unwrap();
        assert_eq!(used(&world), json!({"persistentvolumeclaims": count}));
    }
}
