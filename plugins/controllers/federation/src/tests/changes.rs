//! Tests of changes of policies and of rollouts. A key is reconciled only if its object has changed or a plan has requeued it.
use super::*;
use std::collections::BTreeSet;

const WEB: &str = "Deployment/web";
const ALL: [&str; 3] = ["ConfigMap/used", WEB, "Service/web"];

impl Hub {
    /// Commits a plan and all that follow from it. No object may vanish from a member and come back meanwhile.
    fn commit(&mut self, mut plan: Plan) {
        let (mut queue, mut vanished) = (BTreeSet::new(), Vec::new());
        for _ in 0..500 {
            let before = NAMES.map(|name| self.objects(name));
            self.state.apply(&plan);
            for (name, before) in NAMES.into_iter().zip(before) {
                let after = self.objects(name);
                assert!(
                    !after.iter().any(|id| vanished.contains(&(name, id.clone()))),
                    "{vanished:?}"
                );
                vanished.extend(before.into_iter().filter(|id| !after.contains(id)).map(|id| (name, id)));
            }
            queue.extend(plan.writes.into_iter().map(|write| write.key));
            queue.extend(plan.wake_ups.into_iter().filter(|(_, ms)| *ms == 0).map(|(key, _)| key));
            let Some(key) = queue.pop_last() else { return };
            plan = Federation.reconcile(&key, &self.state, self.now_ms).unwrap();
        }
        panic!("the controller never rests");
    }

    pub fn change(&mut self, key: &Key, patch: Value) {
        let mut plan = Plan::default();
        plan.patch(&self.get(key), patch);
        self.commit(plan);
    }

    pub fn create(&mut self, resource: &str, object: Value) {
        let mut plan = Plan::default();
        plan.create(
            resource,
            object["metadata"]["namespace"].as_str().unwrap_or("shop"),
            object.clone(),
        );
        self.commit(plan);
    }

    pub fn delete(&mut self, key: &Key) {
        let mut plan = Plan::default();
        plan.delete(&self.get(key));
        self.commit(plan);
    }

    pub fn place(&mut self, placement: Value) {
        self.change(&policy_key(), json!({"spec": {"placement": placement}}));
    }

    fn change_pod(&mut self, spec: Value) {
        self.change(&deployment_key(), json!({"spec": {"template": {"spec": spec}}}));
    }

    pub fn add_policy(&mut self, placement: Value) {
        let mut spec = json!({"resourceSelectors": [{"apiVersion": "apps/v1", "kind": "Deployment"}]});
        spec["placement"] = placement;
        self.create(POLICIES, json!({"metadata": {"name": "new"}, "spec": spec}));
    }

    fn works(&self, member: &str) -> Vec<Object> {
        let mut works = self.state.list(&Query::all(crate::WORKS));
        works.retain(|work| work.name().starts_with(member) && !work.is_deleting());
        works
    }

    fn manifests(&self, member: &str) -> Vec<Value> {
        self.works(member)
            .iter()
            .flat_map(|work| items(&work.spec()["manifests"]).to_vec())
            .collect()
    }

    fn objects(&self, member: &str) -> Vec<String> {
        let id = |one: &Value| format!("{}/{}", text(&one["kind"]), text(&one["metadata"]["name"]));
        BTreeSet::from_iter(self.manifests(member).iter().map(id))
            .into_iter()
            .collect()
    }

    pub fn has(&self, id: &str) -> [bool; 3] {
        NAMES.map(|name| self.objects(name).iter().any(|other| other == id))
    }

    pub fn replicas(&self) -> [u64; 3] {
        NAMES.map(|name| {
            self.manifests(name)
                .iter()
                .filter_map(|one| one["spec"]["replicas"].as_u64())
                .sum()
        })
    }

    /// Lets members report complete rollouts, as far as `spoil` leaves the entries of workloads so.
    pub fn answer(&mut self, members: &[&str], spoil: impl Fn(&mut Value)) {
        let entry = |manifest: &Value| {
            let (mut entry, all) = (manifest.clone(), &manifest["spec"]["replicas"]);
            entry["current"] = json!(true);
            entry["status"] =
                json!({"replicas": all, "readyReplicas": all, "updatedReplicas": all, "availableReplicas": all});
            if entry["apiVersion"] != "v1" {
                spoil(&mut entry);
            }
            entry
        };
        // A report can change the Works, which need another then.
        for member in members.repeat(3) {
            for work in self.works(member) {
                let manifests: Value = items(&work.spec()["manifests"]).iter().map(entry).collect();
                let conditions = json!([{"type": "Applied", "status": "True"}]);
                let status =
                    json!({"observedGeneration": work.generation(), "manifests": manifests, "conditions": conditions});
                self.change(&work.key, json!({"status": status}));
            }
        }
    }

    pub fn finish(&mut self, members: &[&str]) {
        self.answer(members, |_| {});
    }
}

fn object(kind: &str, name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}})
}

pub fn only(name: &str) -> Value {
    json!({"clusterAffinity": {"clusterNames": [name]}})
}

pub fn unready(entry: &mut Value) {
    entry["status"] = json!({});
}

fn stuck(entry: &mut Value) {
    entry["status"]["updatedReplicas"] = json!(1);
    entry["conditions"] = json!([{"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded"}]);
}

#[test]
fn another_policy_takes_over_without_a_gap() {
    let divided = |list| json!({"replicaScheduling": {"replicaSchedulingType": "Divided", "weightPreference": {"staticWeightList": list}}});
    for (placement, during, after) in [
        (divided(json!([])), [3, 3, 3], [3, 3, 3]),
        (
            divided(json!([{"targetCluster": {"clusterNames": ["a"]}, "weight": 1}])),
            [9, 3, 3],
            [9, 0, 0],
        ),
        (only("b"), [3, 9, 3], [0, 9, 0]),
    ] {
        let mut hub = Hub::new();
        hub.add_policy(placement);
        hub.delete(&policy_key());
        assert_eq!(hub.replicas(), during);
        assert_eq!(hub.objects("c"), ALL);
        hub.finish(&NAMES);
        assert_eq!(hub.replicas(), after);
        assert!(NAMES.iter().all(|name| hub.work(name).unwrap().is_deleting()));
        assert!(
            hub.get(&Key::new(POLICIES, "shop", "new"))
                .has_condition("Ready", "True")
        );
    }
}

#[test]
fn a_typing_error_removes_nothing_but_a_deletion_in_the_hub_does() {
    let selecting = |kind, name| json!({"resourceSelectors": [{"apiVersion": "apps/v1", "kind": kind, "name": name}]});
    for (spec, reason) in [
        (json!({"placement": only("typo")}), "NoClusterFit"),
        (selecting("Deployment", "typo"), "NothingSelected"),
        (selecting("Typo", "web"), "KindMissing"),
    ] {
        let mut hub = Hub::new();
        hub.change(&policy_key(), json!({"spec": spec}));
        hub.finish(&NAMES);
        assert_eq!((hub.replicas(), hub.reason("Ready")), ([3, 3, 3], json!(reason)));
        assert_eq!(hub.objects("a"), ALL);
        hub.delete(&deployment_key());
        assert!(hub.objects("a").is_empty());
    }
}

#[test]
fn a_relabelled_member_keeps_its_copy_unchanged_until_another_is_ready() {
    let mut hub = Hub::new();
    let label = |region| json!({"metadata": {"labels": {"region": region}}});
    let in_eu = json!({"labelSelector": {"matchLabels": {"region": "eu"}}});
    let rule = json!({
        "targetCluster": in_eu, "resourceSelectors": [{"apiVersion": "v1", "kind": "ConfigMap"}],
        "overriders": {"plaintext": [{"operator": "add", "path": "/data", "value": {"region": "eu"}}]},
    });
    hub.change(&policy_key(), json!({"spec": {"overrideRules": [rule]}}));
    for name in ["a", "b"] {
        hub.change(&cluster_key(name), label("eu"));
    }
    hub.place(json!({"clusterAffinity": in_eu, "replicaScheduling": null}));
    assert_eq!(hub.replicas(), [9, 9, 3]);
    let before = hub.manifests("a");
    hub.change(&cluster_key("a"), label("us"));
    hub.answer(&["b"], unready);
    assert_eq!(hub.manifests("a"), before);
    hub.finish(&["b"]);
    assert_eq!(hub.replicas(), [0, 9, 0]);
    assert!(hub.objects("a").is_empty());
}

#[test]
fn silence_on_either_side_of_a_move_removes_nothing() {
    for (silent, replicas) in [("a", [3, 3, 3]), ("b", [9, 3, 3])] {
        let mut hub = Hub::new();
        hub.set_ready(silent, false);
        hub.place(only("a"));
        assert_eq!(hub.replicas(), replicas);
    }
}

#[test]
fn a_workload_stays_until_the_one_that_is_selected_instead_is_ready() {
    let mut hub = Hub::new();
    let mut next = hub.get(&deployment_key()).json;
    next["metadata"]["name"] = json!("next");
    hub.create("deployments.apps", next);
    let selector = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "next"});
    hub.change(&policy_key(), json!({"spec": {"resourceSelectors": [selector]}}));
    assert_eq!(hub.has(WEB), [true; 3]);
    hub.finish(&NAMES);
    assert_eq!(hub.has(WEB), [false; 3]);
    assert_eq!(hub.get(&deployment_key()).status()["readyReplicas"], 0);
}

#[test]
fn a_deleted_policy_takes_its_objects_and_their_counts_unless_it_orphans_them() {
    let mut hub = Hub::new();
    hub.delete(&policy_key());
    assert!(hub.objects("a").is_empty());
    assert_eq!(hub.get(&deployment_key()).status()["readyReplicas"], 0);
    assert!(hub.get(&deployment_key()).has_condition("Available", "False"));

    let mut hub = Hub::new();
    let binding = Key::new("policybindings.federation.sampan", "shop", "web");
    hub.patch(&binding, json!({"metadata": {"ownerReferences": []}}));
    hub.delete(&policy_key());
    assert_eq!(hub.objects("a"), ALL);
    assert_eq!(hub.get(&deployment_key()).status()["readyReplicas"], 9);
    hub.delete(&binding);
    assert!(hub.objects("a").is_empty());
}

#[test]
fn a_workload_that_is_deleted_without_its_dependents_runs_on() {
    let mut hub = Hub::new();
    let labels = json!({"app": "web"});
    hub.change(
        &deployment_key(),
        json!({"spec": {"selector": {"matchLabels": labels}}}),
    );
    hub.create(
        "replicasets.apps",
        json!({"metadata": {"name": "web-1", "labels": labels}}),
    );
    hub.delete(&deployment_key());
    assert_eq!(hub.objects("a"), ALL);
}

#[test]
fn the_dependencies_of_old_pods_stay_until_their_member_has_rolled_out_even_under_another_policy() {
    let mut hub = Hub::new();
    let mut account = object("ServiceAccount", "app");
    account["imagePullSecrets"] = json!([{"name": "registry"}]);
    hub.create("serviceaccounts", account);
    hub.create("secrets", object("Secret", "registry"));
    hub.change_pod(json!({"serviceAccountName": "app"}));
    hub.finish(&NAMES);
    hub.change_pod(json!({"serviceAccountName": null, "volumes": [{"configMap": {"name": "unused"}}]}));
    let old = |hub: &Hub| ["ConfigMap/used", "ServiceAccount/app", "Secret/registry"].map(|id| hub.has(id));
    hub.answer(&NAMES, stuck);
    hub.finish(&["a"]);
    assert_eq!(old(&hub), [[false, true, true]; 3]);
    hub.add_policy(Value::Null);
    hub.delete(&policy_key());
    hub.answer(&["c"], stuck);
    hub.finish(&["b"]);
    assert_eq!(old(&hub), [[false, false, true]; 3]);
}

#[test]
fn an_object_stays_while_the_pods_of_another_policy_use_it() {
    let mut hub = Hub::new();
    let spec = json!({"resourceSelectors": [{"apiVersion": "v1", "kind": "PersistentVolumeClaim"}]});
    hub.create("persistentvolumeclaims", object("PersistentVolumeClaim", "data"));
    hub.create(POLICIES, json!({"metadata": {"name": "claims"}, "spec": spec}));
    hub.change_pod(json!({"volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]}));
    hub.delete(&Key::new(POLICIES, "shop", "claims"));
    hub.finish(&NAMES);
    assert_eq!(hub.has("PersistentVolumeClaim/data"), [true; 3]);
    hub.delete(&policy_key());
    assert!(hub.objects("a").is_empty());
}

#[test]
fn a_dependency_that_an_override_names_goes_to_its_member() {
    let mut hub = Hub::new();
    let path = "/spec/template/spec/volumes/0/configMap/name";
    let rule = json!({
        "targetCluster": {"clusterNames": ["b"]}, "resourceSelectors": [{"apiVersion": "apps/v1", "kind": "Deployment"}],
        "overriders": {"plaintext": [{"operator": "replace", "path": path, "value": "unused"}]},
    });
    hub.change(&policy_key(), json!({"spec": {"overrideRules": [rule]}}));
    assert_eq!(hub.has("ConfigMap/unused"), [false, true, false]);
}

#[test]
fn replicas_that_overrides_move_wait_for_their_replacements() {
    let mut hub = Hub::new();
    hub.place(json!({"replicaScheduling": null}));
    for (emptied, during, after) in [("a", [9, 9, 9], [0, 9, 9]), ("b", [9, 9, 9], [9, 0, 9])] {
        let rule = json!({
            "targetCluster": {"clusterNames": [emptied]}, "resourceSelectors": [{"apiVersion": "apps/v1", "kind": "Deployment"}],
            "overriders": {"plaintext": [{"operator": "replace", "path": "/spec/replicas", "value": 0}]},
        });
        hub.change(&policy_key(), json!({"spec": {"overrideRules": [rule]}}));
        assert_eq!(hub.replicas(), during);
        hub.finish(&NAMES);
        assert_eq!(hub.replicas(), after);
    }
}

#[test]
fn a_hidden_variable_is_left_out_unless_another_refers_to_it() {
    let mut hub = Hub::new();
    let env =
        [("A", "a"), ("A", "b"), ("B", "c"), ("B", "$(B)")].map(|(name, value)| json!({"name": name, "value": value}));
    hub.change_pod(json!({"containers": [{"env": env}]}));
    assert_eq!(
        hub.manifests("a")[2]["spec"]["template"]["spec"]["containers"][0]["env"],
        json!(env[1..])
    );
}

#[test]
fn the_cause_of_a_stuck_rollout_reaches_the_policy_and_the_deployment() {
    let mut hub = Hub::new();
    hub.finish(&NAMES);
    hub.answer(&["b"], stuck);
    for (key, kind) in [(policy_key(), "Ready"), (deployment_key(), "Progressing")] {
        let condition = hub.get(&key).condition(kind).unwrap().clone();
        assert_eq!(condition["reason"], "ProgressDeadlineExceeded");
        assert!(text(&condition["message"]).starts_with("b: Deployment web"));
    }
    assert!(hub.get(&deployment_key()).has_condition("Available", "True"));
    hub.answer(&["b"], |entry| {
        unready(entry);
        entry["conditions"] = json!([{"type": "ReplicaFailure", "status": "True", "reason": "FailedCreate"}]);
    });
    assert_eq!(hub.reason("Ready"), "FailedCreate");
    hub.finish(&["b"]);
    assert_eq!(hub.reason("Ready"), "Ready");
    assert!(hub.get(&deployment_key()).condition("ReplicaFailure").is_none());
}

#[test]
fn one_member_does_not_complete_the_rollout_of_all() {
    let mut hub = Hub::new();
    hub.place(json!({"replicaScheduling": null}));
    hub.change_pod(json!({"hostname": "next"}));
    hub.answer(&NAMES, unready);
    for (members, is_observed) in [(&NAMES[..1], false), (&NAMES[..], true)] {
        hub.finish(members);
        let deployment = hub.get(&deployment_key());
        assert_eq!(
            deployment.status()["observedGeneration"] == deployment.generation(),
            is_observed
        );
    }
}

#[test]
fn a_policy_is_not_ready_without_daemons_a_worker_or_room_for_its_objects() {
    let cases: [fn(&mut Hub); 3] = [
        |hub| {
            let selector = json!({"apiVersion": "apps/v1", "kind": "DaemonSet"});
            hub.create(
                "daemonsets.apps",
                json!({"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "logs"}}),
            );
            hub.change(&policy_key(), json!({"spec": {"resourceSelectors": [selector]}}));
            hub.answer(&NAMES, |entry| entry["status"]["desiredNumberScheduled"] = json!(2));
        },
        |hub| {
            hub.create(
                "deployments.apps",
                json!({"metadata": {"name": "worker-a", "namespace": "sampan-federation"}}),
            )
        },
        |hub| hub.change_pod(json!({"hostname": "a".repeat(1_600_000)})),
    ];
    for (case, cause) in cases
        .into_iter()
        .zip(["0 of 2 pods", "its worker does not run", "over 1.5 MB"])
    {
        let mut hub = Hub::new();
        case(&mut hub);
        let ready = hub.get(&policy_key()).condition("Ready").unwrap().clone();
        assert!(text(&ready["message"]).contains(cause), "{ready}");
    }
}
