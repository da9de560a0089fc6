//! Tests of the controller on a fake cluster, in which the tests play the nodes and the other controllers.
mod backups;
mod restores;
mod tenants;

use crate::{
    VolumeBackup,
    jobs::JOBS,
    steps::{CLAIMS, SNAPSHOT_CLASSES, SNAPSHOTS, VOLUMES},
};
use backup_model::{API_VERSION, BACKUPS, CLUSTER_SCHEDULES, NAMESPACE, REPOSITORIES, RESTORES, SCHEDULES};
use sampan_sdk::{
    Value,
    controller::{Controller, FakeSnapshot, Key, Object, Operation, Plan, Query, Snapshot},
    serde_json::json,
    time,
};

const MINUTE: u64 = 60_000;

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the namespace that the tests use for a resource.
fn namespace_of(resource: &str) -> &'static str {
    let has_none = [VOLUMES, SNAPSHOT_CLASSES, CLUSTER_SCHEDULES, "nodes"].contains(&resource);
    if has_none { "" } else { "shop" }
}

fn variable<'a>(pod: &'a Value, name: &str) -> &'a str {
    let mut all = pod["containers"][0]["env"].as_array().unwrap().iter();
    text(&all.find(|variable| variable["name"] == name).unwrap()["value"])
}

struct Cluster {
    state: FakeSnapshot,
    now_ms: u64,
}

impl Cluster {
    /// Returns a cluster whose claims have volumes of a driver.
    fn new(claims: &[&str], driver: &str) -> Self {
        let mut cluster = Cluster {
            state: FakeSnapshot::new(Vec::new()),
            now_ms: time::parse("2027-01-01T00:30:00Z").unwrap(),
        };
        for node in ["n1", "n2"] {
            cluster.add(
                "nodes",
                node,
                json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}}),
            );
        }
        for name in claims {
            cluster.add(CLAIMS, name, json!({"spec": {"storageClassName": driver}}));
            cluster.bind(name, driver);
        }
        cluster
    }

    fn add(&mut self, resource: &str, name: &str, mut object: Value) {
        let mut plan = Plan::default();
        object["metadata"]["name"] = name.into();
        let namespace = object["metadata"]["namespace"]
            .as_str()
            .unwrap_or(namespace_of(resource))
            .to_owned();
        plan.create(resource, &namespace, object);
        self.commit(plan);
    }

    fn bind(&mut self, claim: &str, driver: &str) {
        let (uid, name) = (self.get(CLAIMS, claim).uid().to_owned(), format!("of-{claim}"));
        let spec = json!({"csi": {"driver": driver}, "persistentVolumeReclaimPolicy": "Delete",
            "claimRef": {"namespace": "shop", "name": claim, "uid": uid}});
        let labels = (driver == "local").then(|| json!({"storage.sampan.dev/node": "n2"}));
        self.add(VOLUMES, &name, json!({"metadata": {"labels": labels}, "spec": spec}));
        self.patch(
            CLAIMS,
            claim,
            json!({"spec": {"volumeName": name}, "status": {"phase": "Bound"}}),
        );
    }

    fn commit(&mut self, mut plan: Plan) {
        self.state.apply(&plan);
        plan.writes
            .retain(|write| matches!(write.operation, Operation::Create(_)));
        for write in &mut plan.writes {
            write.operation = Operation::Patch(json!({"metadata": {"creationTimestamp": time::format(self.now_ms)}}));
        }
        self.state.apply(&plan);
    }

    fn get(&self, resource: &str, name: &str) -> Object {
        self.state
            .get(&Key::new(resource, namespace_of(resource), name))
            .unwrap()
    }

    fn all(&self, resource: &str) -> Vec<Object> {
        self.state.list(&Query::all(resource))
    }

    fn patch(&mut self, resource: &str, name: &str, patch: Value) {
        let mut plan = Plan::default();
        plan.patch(&self.get(resource, name), patch);
        self.commit(plan);
    }

    fn schedule(&mut self, spec: Value) {
        self.add_schedule(SCHEDULES, "nightly", spec);
    }

    fn add_schedule(&mut self, resource: &str, name: &str, mut spec: Value) {
        (spec["schedule"], spec["timeoutSeconds"]) = (json!("@hourly"), json!(7200));
        spec["repository"] = json!({"url": "s3:host/bucket/", "secretName": "restic", "image": "restic"});
        let kind = if resource == SCHEDULES {
            "BackupSchedule"
        } else {
            "ClusterBackupSchedule"
        };
        self.add(
            resource,
            name,
            json!({"apiVersion": API_VERSION, "kind": kind, "metadata": {"generation": 1}, "spec": spec}),
        );
        self.settle();
    }

    /// Reconciles until no plan has a write. As the garbage collector, it deletes the Jobs of deleted backups.
    fn settle(&mut self) {
        for round in 0..60 {
            let objects =
                [CLUSTER_SCHEDULES, SCHEDULES, BACKUPS, REPOSITORIES, RESTORES].map(|resource| self.all(resource));
            let mut keys = Vec::from_iter(objects.concat().into_iter().map(|object| object.key));
            let mut is_quiet = true;
            while let Some(key) = keys.pop() {
                let plan = VolumeBackup.reconcile(&key, &self.state, self.now_ms).unwrap();
                is_quiet &= plan.writes.is_empty();
                assert!(
                    round < 50 || is_quiet,
                    "the controller writes for ever: {}",
                    plan.to_json()
                );
                keys.extend(
                    plan.wake_ups
                        .iter()
                        .filter(|(other, _)| *other != key)
                        .map(|(other, _)| other.clone()),
                );
                self.commit(plan);
            }

            let owners = [BACKUPS, RESTORES, "configmaps"]
                .map(|resource| self.all(resource))
                .concat();
            let is_orphan = |job: &&Object| {
                job.controller()
                    .is_some_and(|uid| owners.iter().all(|owner| owner.uid() != uid))
            };
            let mut plan = Plan::default();
            self.all(JOBS).iter().filter(is_orphan).for_each(|job| plan.delete(job));
            self.commit(plan);
            if is_quiet {
                return;
            }
        }
    }

    /// Returns the steps of the Jobs that exist.
    fn jobs(&self) -> Vec<String> {
        let step = |job: &Object| job.name().rsplit('-').next().unwrap().to_owned();
        self.all(JOBS).iter().map(step).collect()
    }

    /// Ends a save with a report, and the repository's first check.
    fn save_first(&mut self, report: &str) -> Value {
        let pod = self.end_job(0, report);
        assert_eq!(self.jobs(), ["check"]);
        self.end_job(0, "lost");
        pod
    }

    /// Returns the reason and the message of the only repository.
    fn health(&self) -> String {
        let repository = self.all(REPOSITORIES).remove(0);
        let ready = repository.condition("Ready").unwrap();
        format!("{}: {}", text(&ready["reason"]), text(&ready["message"]))
    }

    fn pass(&mut self, span_ms: u64) {
        self.now_ms += span_ms;
        self.settle();
    }

    /// Ends the container of the last Job, and returns the spec of its pod.
    fn end_job(&mut self, code: i32, message: &str) -> Value {
        let job = self.all(JOBS).pop().unwrap();
        let state = json!({"terminated": {"exitCode": code, "reason": "Error", "message": message}});
        let pod = json!({"metadata": {"namespace": job.key.namespace, "ownerReferences": [job.controller_owner_ref()]},
            "status": {"phase": "Succeeded", "containerStatuses": [{"name": "main", "state": state}]}});
        self.add("pods", job.name(), pod);
        self.settle();
        job.spec()["template"]["spec"].clone()
    }

    fn add_user(&mut self, claim: &str) {
        let container =
            json!({"name": "db", "image": "postgres", "volumeMounts": [{"name": "d", "mountPath": "/var/db"}]});
        let spec = json!({"nodeName": "n2", "containers": [{"name": "proxy"}, container],
            "volumes": [{"name": "d", "persistentVolumeClaim": {"claimName": claim}}]});
        self.add(
            "pods",
            "db-0",
            json!({"spec": spec, "status": {"phase": "Running", "podIP": "10.42.1.7"}}),
        );
    }

    fn problem(&self) -> String {
        let schedule = self.get(SCHEDULES, "nightly");
        schedule.condition("Ready").unwrap()["message"]
            .as_str()
            .unwrap()
            .to_owned()
    }

    fn restore(&mut self, replaces: &str) {
        let spec = json!({"claimName": "data", "replacesUid": replaces, "source": "old/data", "backup": "ab12",
            "claimTemplate": {"metadata": {"labels": {"app": "db"}}, "spec": {"storageClassName": "local"}}});
        self.add(
            RESTORES,
            "data",
            json!({"apiVersion": API_VERSION, "kind": "VolumeRestore", "spec": spec}),
        );
        self.settle();
    }

    /// Gives the claim that restic fills its volume, and returns the name of that.
    fn bind_filled(&mut self) -> String {
        let filled = self
            .all(CLAIMS)
            .into_iter()
            .find(|claim| claim.name() != "data")
            .unwrap();
        self.bind(filled.name(), "local");
        format!("of-{}", filled.name())
    }
}
