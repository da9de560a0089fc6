//! Tests of the admission of plans.
use super::*;
use sampan_api::Plan;
use sampan_state::features;
use serde_json::json;

/// Returns the state of a new cluster with the namespace `default`.
fn cluster() -> Snapshot {
    let cluster = Object::new(kinds::of_resource(features::RESOURCE).unwrap(), "", features::NAME)
        .with_field("status", &json!({"level": features::LEVEL, "defaults": true}));
    let namespace = sampan_kinds::namespace::new("default");
    let writes = vec![
        Write::new(features::key(), Operation::Create(cluster)),
        Write::new(namespace.key().unwrap(), Operation::Create(namespace)),
    ];
    Snapshot::default().after(&Plan { writes }, 0).unwrap()
}

/// Admits a write of an object, and returns the state after it.
fn commit(state: &Snapshot, operation: Operation, key: &Key, json: &[u8]) -> Result<Snapshot, ApiError> {
    let mut planned = Write::new(key.clone(), operation);
    PlanAdmission::new(&[], state).write(&mut planned, Some(json))?;
    state.after(&Plan::from(planned), 0)
}

/// Creates a pod with a spec in this text, and returns it.
fn created(state: &Snapshot, metadata: &str, spec: &str) -> Result<Value, ApiError> {
    let pod = format!(r#"{{"apiVersion":"v1","kind":"Pod","metadata":{metadata},"spec":{spec}}}"#);
    let create = Operation::Create(Object::from_json(pod.as_bytes())?);
    let key = Key::new("pods", "default", "p");
    let after = commit(state, create, &key, pod.as_bytes())?;
    Ok(after.get(&key).unwrap().to_value())
}

#[test]
fn pods_are_created_from_templates_that_are_older_than_a_rule() {
    let spec = r#"{"containers":[{"name":"c","image":"i","volumeMounts":[{"name":"v","mountPath":"/v"}]}]}"#;
    let pod = format!(r#"{{"apiVersion":"v1","kind":"Pod","metadata":{{"name":"p"}},"spec":{spec}}}"#);
    assert!(validate::manifest(pod.as_bytes()).is_err());
    created(&cluster(), "{}", spec).unwrap();
}

#[test]
fn equal_specs_become_equal_pods_and_every_pod_is_checked() {
    let state = cluster();
    let spec = r#"{"containers":[{"name":"c","image":"c:1"}]}"#;
    let first = created(&state, "{}", spec).unwrap();
    assert_eq!(first["spec"]["restartPolicy"], "Always");
    assert_eq!(created(&state, "{}", spec).unwrap()["spec"], first["spec"]);
    let wrong = created(&state, r#"{"namespace":"?"}"#, spec).unwrap_err();
    assert_eq!(wrong.causes[0].field, "metadata.namespace");
    let without_image = r#"{"containers":[{"name":"c"}]}"#;
    for _ in 0..2 {
        let wrong = created(&state, "{}", without_image).unwrap_err();
        assert_eq!(wrong.causes[0].field, "spec.containers[0].image");
    }
}

#[test]
fn the_status_of_one_of_our_own_kinds_keeps_its_types() {
    let check = |status: Value| {
        let merge = Operation::MergeStatus(json!({ "status": status }));
        check_write(&mut Write::new(features::key(), merge), &cluster())
    };

    check(json!({"defaults": null})).unwrap();
    let wrong = check(json!({"defaults": "yes"})).unwrap_err();
    assert_eq!(wrong.causes[0].field, "status.defaults");
}

#[test]
fn a_merged_object_is_complete() {
    let state = cluster();
    let spec = json!({"selector": {"matchLabels": {"app": "a"}}, "template": {"metadata": {"labels": {"app": "a"}},
        "spec": {"containers": [{"name": "c", "image": "c:1"}]}}});
    let deployment =
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "a"}, "spec": spec}).to_string();
    let key = Key::new("deployments.apps", "default", "a");
    let create = Operation::Create(Object::from_json(deployment.as_bytes()).unwrap());
    let state = commit(&state, create, &key, deployment.as_bytes()).unwrap();
    let containers = json!([{"name": "d", "image": "d:1"}]);
    let patch = json!({"spec": {"replicas": null, "template": {"spec": {"containers": containers}}}});
    let state = commit(&state, Operation::Merge(patch), &key, b"").unwrap();
    let spec = state.get(&key).unwrap().field_value("spec");
    assert_eq!(spec["replicas"], 1);
    let container = &spec["template"]["spec"]["containers"][0];
    assert_eq!(
        (&container["name"], &container["imagePullPolicy"]),
        (&json!("d"), &json!("IfNotPresent"))
    );
}

fn create(object: &Value) -> Write {
    let object = Object::from_value(object).unwrap();
    Write::new(object.key().unwrap(), Operation::Create(object))
}

/// Stores an object as it is, as older servers and controllers did.
fn store(state: &Snapshot, object: &Value) -> Snapshot {
    state.after(&Plan::from(create(object)), 0).unwrap()
}

/// Admits a controller's plan, and returns the state after it.
fn decide(state: &Snapshot, mut writes: Vec<Write>) -> Result<Snapshot, ApiError> {
    admit_controller_plan(&mut writes, state)?;
    state.after(&Plan { writes }, 0)
}

#[test]
fn pods_of_controllers_have_their_defaults_or_are_refused() {
    let state = cluster();
    let pod = |image: Value| {
        let metadata = json!({"generateName": "web-", "namespace": "default"});
        let spec = json!({"containers": [{"name": "c", "image": image}]});
        create(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}))
    };
    let after = decide(&state, vec![pod(json!("c:1")), pod(json!("c:1"))]).unwrap();
    let pods = sampan_api::Selection::of("pods");
    let specs: Vec<Value> = after.list(&pods).map(|(_, pod)| pod.field_value("spec")).collect();
    assert!(specs.len() == 2 && specs[0] == specs[1], "{specs:?}");
    assert_eq!(
        (&specs[0]["restartPolicy"], &specs[0]["enableServiceLinks"]),
        (&json!("Always"), &json!(true))
    );
    let error = decide(&state, vec![pod(json!("c:1")), pod(json!(5))]).err().unwrap();
    let expected = "Pod \"web-\" is invalid: spec.containers[0].image: 5 is not a string: put it in quotes";
    assert!(error.to_string().starts_with(expected), "{error}");
}

/// Older servers did not check the labels in templates, which controllers copy.
#[test]
fn controllers_create_pods_and_replica_sets_with_the_labels_of_stored_templates() {
    let labels = json!({"app": "a", "note": "?"});
    let spec = json!({"containers": [{"name": "c", "image": "c:1"}]});
    let template = json!({"metadata": {"labels": labels}, "spec": spec});
    let metadata = json!({"name": "a", "namespace": "default", "labels": labels});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec});
    let set = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": metadata,
        "spec": {"selector": {"matchLabels": {"app": "a"}}, "template": template}});
    let after = decide(&cluster(), vec![create(&pod), create(&set)]).unwrap();
    for resource in ["pods", "replicasets.apps"] {
        let key = Key::new(resource, "default", "a");
        assert_eq!(after.get(&key).unwrap().metadata.labels["note"], "?");
        // They can be changed, and get no other wrong label.
        let patch = |labels: Value| {
            let merge = Operation::Merge(json!({"metadata": {"labels": labels}}));
            decide(&after, vec![Write::new(key.clone(), merge)])
        };
        assert!(patch(json!({"more": "b"})).is_ok(), "{resource}");
        assert!(patch(json!({"more": "!"})).is_err(), "{resource}");
    }
}

#[test]
fn an_update_may_keep_what_is_wrong_in_the_stored_object() {
    let taint = |key: &str| json!({"key": key, "effect": "NoSchedule"});
    let node = |taints: Value| {
        let spec = json!({ "taints": taints });
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}, "spec": spec})
    };
    let state = store(&cluster(), &node(json!([taint("a"), {"key": "b"}])));
    let key = Key::new("nodes", "", "n");
    let merge = |taints: Value| Operation::Merge(json!({"spec": {"taints": taints}}));
    let replace = |taints: Value| Operation::Replace(Object::from_value(&node(taints)).unwrap());
    let written = |operation: Operation| decide(&state, vec![Write::new(key.clone(), operation)]);
    // The taint without an effect is the first one now.
    for operation in [merge(json!([{"key": "b"}])), replace(json!([{"key": "b"}]))] {
        let after = written(operation).unwrap().get(&key).unwrap();
        assert_eq!(after.field_value("spec")["taints"], json!([{"key": "b"}]));
    }
    for operation in [
        merge(json!([{"key": "b"}, {"key": "c"}])),
        replace(json!([{"effect": "No"}])),
    ] {
        assert!(written(operation).is_err());
    }
}

#[test]
fn a_change_of_the_metadata_needs_no_sound_fields() {
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "s", "namespace": "default"},
        "spec": {"clusterIP": "192.0.2.1", "ports": [{"port": 80}]}});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p", "namespace": "default"}, "spec": {}});
    let state = store(&store(&cluster(), &service), &pod);
    for key in [Key::new("services", "default", "s"), Key::new("pods", "default", "p")] {
        let patch = |metadata: Value| {
            let merge = Operation::Merge(json!({ "metadata": metadata }));
            decide(&state, vec![Write::new(key.clone(), merge)])
        };
        let after = patch(json!({"finalizers": ["example.com/a"]}))
            .unwrap()
            .get(&key)
            .unwrap();
        assert_eq!(*after.metadata.finalizers, ["example.com/a"]);
        assert!(after.fields.same(&state.get(&key).unwrap().fields, |_| true));
        for (label, field) in [(json!("?"), "metadata.labels"), (json!(1), "metadata.labels.a")] {
            let error = patch(json!({"labels": {"a": label}})).err().unwrap();
            assert_eq!(error.causes[0].field, field, "{error}");
        }
    }
}

#[test]
fn a_write_is_checked_with_the_earlier_ones_of_its_plan() {
    let key = Key::new("configmaps", "default", "c");
    let plan = |data: Value| {
        let metadata = json!({"name": "c", "namespace": "default"});
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"a": "1"}});
        let merge = Operation::Merge(json!({ "data": data }));
        decide(&cluster(), vec![create(&map), Write::new(key.clone(), merge)])
    };
    let after = plan(json!({"b": "2"})).unwrap().get(&key).unwrap();
    assert_eq!(after.field_value("data"), json!({"a": "1", "b": "2"}));
    let error = plan(json!({"b": 2})).err().unwrap();
    assert_eq!(error.causes[0].field, "data.b", "{error}");
}

/// Otherwise the controller of the Deployment would not recognise its ReplicaSet, and create another one each time.
#[test]
fn a_replica_set_has_the_template_of_its_deployment() {
    let object = |kind: &str, name: &str, owners: Value| {
        let labels = json!({"app": "a"});
        let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "c:1"}]}});
        let spec = json!({"selector": {"matchLabels": labels}, "template": template});
        let metadata = json!({"name": name, "namespace": "default", "ownerReferences": owners});
        json!({"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec})
    };
    let template = |state: &Snapshot, resource: &str, name: &str| {
        let object = state.get(&Key::new(resource, "default", name)).unwrap();
        object.field_value("spec")["template"].clone()
    };
    let given = object("Deployment", "old", json!([]));
    let state = decide(
        &store(&cluster(), &given),
        vec![create(&object("Deployment", "new", json!([])))],
    )
    .unwrap();
    for (name, policy) in [("old", Value::Null), ("new", json!("Always"))] {
        let owner =
            json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": name, "uid": name, "controller": true});
        let set = object("ReplicaSet", "set", json!([owner]));
        let after = decide(&state, vec![create(&set)]).unwrap();
        let made = template(&after, "replicasets.apps", "set");
        assert_eq!(made, template(&state, "deployments.apps", name));
        assert_eq!(made["spec"]["restartPolicy"], policy);
    }
}

/// Admits the write of a user's plan, and returns the object that it leaves.
fn submit(state: &Snapshot, mut write: Write) -> Result<Value, ApiError> {
    PlanAdmission::new(&[], state).of_client(true).write(&mut write, None)?;
    let key = write.key.clone();
    Ok(state.after(&Plan::from(write), 0)?.require(&key)?.to_value())
}

#[test]
fn the_plan_of_a_user_keeps_the_rules_of_calls() {
    let state = cluster();
    let patch = |metadata: Value| {
        let patch = Operation::Merge(json!({"metadata": metadata}));
        submit(&state, Write::new(Key::new("namespaces", "", "default"), patch))
    };
    let patched = patch(json!({"finalizers": null})).unwrap();
    assert_eq!(patched["metadata"]["finalizers"], json!(["kubernetes"]));
    let misspelt = patch(json!({"labels": {"pod-security.kubernetes.io/enforced": "restricted"}}));
    assert!(misspelt.unwrap_err().to_string().contains("would restrict nothing"));

    let labels = json!({"endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io"});
    let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4", "endpoints": [],
        "metadata": {"name": "forged", "namespace": "default", "labels": labels}});
    assert!(submit(&state, create(&slice)).unwrap()["metadata"]["labels"].is_null());
}
