//! Tests of the objects that controllers write: they are stored with their defaults, and refused if they are invalid.
use super::*;
use sampan_kinds::schema;

/// A server with the current feature level, on which controllers are active.
struct Fixture {
    replica: ReplicaHandle,
    policies: Policies,
    _dir: tempfile::TempDir,
}

/// Returns a workload with one replica and without defaults.
fn workload(kind: &str, name: &str, image: &Value) -> Object {
    let labels = json!({"app": name});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": image}]}});
    let spec = json!({"replicas": 1, "selector": {"matchLabels": labels}, "template": template});
    let metadata = json!({"name": name, "namespace": "default"});
    Object::from_value(&json!({"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec})).unwrap()
}

impl Fixture {
    fn start(controllers: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let replica = open(dir.path());
        commit(&replica, sampan_kinds::namespace::new("default"));
        let level = crate::cluster_object::first(&crate::cluster_object::Build::this(), &Default::default()).unwrap();
        commit_write(&replica, level);
        for name in controllers {
            install(&replica, name, World::Controller, name);
        }
        let policies = start(&replica, replica.leadership());
        Fixture {
            replica,
            policies,
            _dir: dir,
        }
    }

    /// Returns the specs of the objects that an object controls.
    fn controlled(&self, resource: &str, by: &str) -> Vec<Value> {
        let (snapshot, all) = (self.replica.snapshot(), Selection::of(resource));
        let is_its = |object: &Object| object.metadata.controller().is_some_and(|owner| owner.name == by);
        let found = snapshot.list(&all).filter(|(_, object)| is_its(object));
        found.map(|(_, object)| object.field_value("spec")).collect()
    }

    /// Returns the message of the event that says that a controller fails on an object.
    fn failure(&self, name: &str) -> Option<String> {
        let (snapshot, all) = (self.replica.snapshot(), Selection::of("events"));
        let is_it = |event: &Object| {
            event.field_value("involvedObject")["name"] == name && event.field_value("reason") == "ReconcileFailed"
        };
        let mut found = snapshot.list(&all).filter(|(_, event)| is_it(event));
        let message = found.next().map(|(_, event)| event.field_value("message"));
        message.map(|message| message.as_str().unwrap_or_default().to_owned())
    }
}

#[test]
fn a_pod_with_a_wrong_type_is_refused_and_other_controllers_get_complete_pods() {
    let bench = Fixture::start(&["replicaset"]);
    // So many failures in a row would roll the plugin back if they were its own.
    let names: Vec<String> = (0..6).map(|number| format!("wrong{number}")).collect();
    for name in &names {
        commit(&bench.replica, workload("ReplicaSet", name, &json!(5)));
    }
    until("each has an event", || {
        names.iter().all(|name| bench.failure(name).is_some())
    });
    let message = bench.failure("wrong0").unwrap();
    let expected = "Pod \"wrong0-\" is invalid: spec.containers[0].image: 5 is not a string";
    assert!(
        message.starts_with("the plugin replicaset fails on this object") && message.contains(expected),
        "{message}"
    );
    commit(&bench.replica, workload("ReplicaSet", "right", &json!("c:1")));
    let pods = |name: &str| bench.controlled("pods", name);
    until("the other has its pod", || pods("right").len() == 1);
    let spec = pods("right").remove(0);
    assert_eq!(
        (&spec["restartPolicy"], &spec["enableServiceLinks"]),
        (&json!("Always"), &json!(true))
    );
    assert_eq!(spec["containers"][0]["imagePullPolicy"], "IfNotPresent");
    assert_eq!(pods("wrong0"), Vec::<Value>::new());

    // Once it is corrected, the controller tries it again.
    let containers = json!([{"name": "c", "image": "c:1"}]);
    let patch = Operation::Merge(json!({"spec": {"template": {"spec": {"containers": containers}}}}));
    commit_write(
        &bench.replica,
        Write::new(Key::new("replicasets.apps", "default", "wrong0"), patch),
    );
    until("it has its pod, too", || pods("wrong0").len() == 1);
    bench.policies.shutdown();
}

/// The controller compares the templates of a Deployment and of its ReplicaSets, and would create another one each time.
#[test]
fn a_deployment_has_one_replica_set_whether_it_has_its_defaults_or_not() {
    let bench = Fixture::start(&["deployment", "replicaset"]);
    commit(&bench.replica, workload("Deployment", "old", &json!("c:1")));
    let mut complete = workload("Deployment", "new", &json!("c:1"));
    schema::complete(&mut complete);
    commit(&bench.replica, complete);
    let sets = |name: &str| bench.controlled("replicasets.apps", name);
    until("both have pods", || {
        bench.replica.snapshot().count(&Selection::of("pods")) == 2
    });
    // The controller handles changes in their order, so it has seen the first two ReplicaSets when this one has a pod.
    commit(&bench.replica, workload("Deployment", "sentinel", &json!("c:1")));
    until("the sentinel has a pod", || {
        bench.replica.snapshot().count(&Selection::of("pods")) >= 3
    });
    for (name, policy) in [("old", Value::Null), ("new", json!("Always"))] {
        let sets = sets(name);
        assert_eq!(sets.len(), 1, "{name}: {sets:?}");
        assert_eq!(sets[0]["template"]["spec"]["restartPolicy"], policy, "{name}");
    }
    bench.policies.shutdown();
}
