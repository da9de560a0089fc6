//! Tests of the controller on a fake cluster, in which the tests play the nodes and the other controllers.
use crate::{
    VolumeBackup,
    steps::{CLAIMS, JOBS, SNAPSHOTS, VOLUMES},
};
use backup_model::{API_VERSION, BACKUPS, RESTORES, SCHEDULES};
use sampan_sdk::{
    Value,
    controller::{Controller, FakeSnapshot, Key, Object, Operation, Plan, Query, Snapshot},
    serde_json::json,
    time,
};

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;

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
        for name in claims {
            cluster.add(CLAIMS, name, json!({"spec": {"storageClassName": driver}}));
            cluster.bind(name, driver);
        }
        cluster
    }

    fn add(&mut self, resource: &str, name: &str, mut object: Value) {
        let mut plan = Plan::default();
        object["metadata"]["name"] = name.into();
        plan.create(resource, if resource == VOLUMES { "" } else { "shop" }, object);
        self.commit(plan);
    }

    fn bind(&mut self, claim: &str, driver: &str) {
        let (uid, name) = (self.get(CLAIMS, claim).uid().to_owned(), format!("of-{claim}"));
        let spec = json!({"csi": {"driver": driver}, "persistentVolumeReclaimPolicy": "Delete",
            "claimRef": {"namespace": "shop", "name": claim, "uid": uid}});
        self.add(VOLUMES, &name, json!({ "spec": spec }));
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
        let namespace = if resource == VOLUMES { "" } else { "shop" };
        self.state.get(&Key::new(resource, namespace, name)).unwrap()
    }

    fn all(&self, resource: &str) -> Vec<Object> {
        self.state.list(&Query::all(resource))
    }

    fn patch(&mut self, resource: &str, name: &str, patch: Value) {
        let mut plan = Plan::default();
        plan.patch(&self.get(resource, name), patch);
        self.commit(plan);
    }

    fn schedule(&mut self, mut spec: Value) {
        (spec["schedule"], spec["timeoutSeconds"]) = (json!("@hourly"), json!(7200));
        spec["repository"] = json!({"url": "s3:host/bucket/", "secretName": "restic", "image": "restic"});
        let schedule =
            json!({"apiVersion": API_VERSION, "kind": "BackupSchedule", "metadata": {"generation": 1}, "spec": spec});
        self.add(SCHEDULES, "nightly", schedule);
        self.settle();
    }

    /// Reconciles until no plan has a write. As the garbage collector, it deletes the Jobs of deleted backups.
    fn settle(&mut self) {
        for round in 0..50 {
            let mut is_quiet = true;
            for object in [SCHEDULES, BACKUPS, RESTORES]
                .map(|resource| self.all(resource))
                .concat()
            {
                let plan = VolumeBackup.reconcile(&object.key, &self.state, self.now_ms).unwrap();
                is_quiet &= plan.writes.is_empty();
                assert!(
                    round < 40 || is_quiet,
                    "the controller writes for ever: {}",
                    plan.to_json()
                );
                self.commit(plan);
            }
            let (owners, mut plan) = ([self.all(BACKUPS), self.all(RESTORES)].concat(), Plan::default());
            let is_orphan = |job: &&Object| !owners.iter().any(|owner| job.controller() == Some(owner.uid()));
            self.all(JOBS).iter().filter(is_orphan).for_each(|job| plan.delete(job));
            self.commit(plan);
            if is_quiet {
                return;
            }
        }
    }

    fn pass(&mut self, span_ms: u64) {
        self.now_ms += span_ms;
        self.settle();
    }

    /// Ends the container of the last Job, and returns the spec of its pod.
    fn end_job(&mut self, code: i32, message: &str) -> Value {
        let job = self.all(JOBS).pop().unwrap();
        let state = json!({"terminated": {"exitCode": code, "reason": "Error", "message": message}});
        let pod = json!({"metadata": {"ownerReferences": [job.controller_owner_ref()]},
            "status": {"containerStatuses": [{"name": "main", "state": state}]}});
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

#[test]
fn a_claim_is_saved_at_once_and_then_at_each_time() {
    let mut cluster = Cluster::new(&["data", "other"], "local");
    cluster.add_user("data");
    cluster.schedule(json!({"claimNames": ["data"], "keep": {"daily": 7}}));
    let pod = cluster.end_job(0, "ab12\n");
    let variables = pod["containers"][0]["env"].to_string();
    assert!(variables.contains("s3:host/bucket/shop/data") && variables.contains("--keep-daily=7"));
    assert_eq!(
        (
            &pod["nodeName"],
            &pod["volumes"][1]["persistentVolumeClaim"]["readOnly"]
        ),
        (&json!("n2"), &json!(true))
    );
    let last = cluster.get(CLAIMS, "data");
    assert_eq!(last.annotation("backup.sampan.dev/last"), Some("2027-01-01T00:30:00Z"));
    assert_eq!(
        cluster.get(SCHEDULES, "nightly").status()["overdue"]["time"],
        "2027-01-01T02:00:00Z"
    );
    cluster.pass(29 * MINUTE);
    assert!(cluster.all(JOBS).is_empty());
    cluster.pass(MINUTE);
    assert_eq!(cluster.all(JOBS).len(), 1);
}

#[test]
fn a_failure_is_reported_and_repeated_after_a_delay() {
    let mut cluster = Cluster::new(&["data"], "local");
    cluster.schedule(json!({"selector": {}}));
    cluster.end_job(1, "Fatal: wrong password or no key found");
    assert!(
        cluster
            .problem()
            .starts_with("claim data: restic has failed: Fatal: wrong password")
    );
    assert_eq!(cluster.get(CLAIMS, "data").annotation("backup.sampan.dev/last"), None);
    assert!(cluster.all(JOBS).is_empty());
    cluster.pass(MINUTE);
    cluster.end_job(0, "ab12\nrestic forget has failed\nFatal: Access Denied");
    assert!(
        cluster
            .problem()
            .ends_with("older ones were not removed: Fatal: Access Denied")
    );
    assert!(
        cluster
            .get(CLAIMS, "data")
            .annotation("backup.sampan.dev/last")
            .is_some()
    );
    cluster.pass(2 * MINUTE);
    cluster.pass(11 * MINUTE);
    assert!(
        cluster
            .problem()
            .ends_with("has not started (the Job has no pod), for 10 minutes")
    );
}

#[test]
fn the_command_runs_before_the_snapshot_and_restic_reads_the_copy() {
    let mut cluster = Cluster::new(&["data"], "image");
    cluster.add_user("data");
    cluster.schedule(json!({"selector": {}, "before": {"command": "dump -h $POD_IP"}}));
    assert!(cluster.all(SNAPSHOTS).is_empty());
    let container = cluster.end_job(0, "")["containers"][0].take();
    assert_eq!(
        (&container["image"], &container["env"][0]["value"]),
        (&json!("postgres"), &json!("10.42.1.7"))
    );
    let taken = cluster.all(SNAPSHOTS).remove(0);
    cluster.patch(SNAPSHOTS, taken.name(), json!({"status": {"readyToUse": true}}));
    cluster.settle();
    let copy = cluster.all(CLAIMS).pop().unwrap();
    cluster.bind(copy.name(), "image");
    let volume = format!("of-{}", copy.name());
    cluster.patch(
        VOLUMES,
        &volume,
        json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}}),
    );
    cluster.settle();
    assert_eq!(cluster.all(BACKUPS).len(), 1, "the copy is not selected");
    let pod = cluster.end_job(0, "ab12\n");
    assert_eq!(pod["volumes"][1]["persistentVolumeClaim"]["claimName"], copy.name());
    assert_eq!(
        cluster.get(VOLUMES, &volume).spec()["persistentVolumeReclaimPolicy"],
        "Delete"
    );
}

#[test]
fn few_backups_run_at_a_time_and_each_claim_gets_its_turn() {
    let mut cluster = Cluster::new(&["a", "b", "c", "d", "e"], "local");
    cluster.schedule(json!({"selector": {}}));
    for _ in 0..5 {
        assert_eq!(cluster.all(JOBS).len(), 3);
        cluster.now_ms += HOUR;
        let mut plan = Plan::default();
        let first = cluster.all(BACKUPS).into_iter().min_by_key(Object::created_ms).unwrap();
        plan.patch_status(&first, json!({"phase": "Succeeded", "backup": "ab12"}));
        for other in cluster.all(BACKUPS).iter().filter(|other| other.key != first.key) {
            plan.patch(
                other,
                json!({"spec": {"timeoutSeconds": 1_000_000}, "status": {"stepTime": null}}),
            );
        }
        cluster.commit(plan);
        cluster.settle();
    }
    let is_saved = |claim: &Object| claim.annotation("backup.sampan.dev/last").is_some();
    assert!(cluster.all(CLAIMS).iter().all(is_saved));
}

#[test]
fn a_missing_claim_is_a_problem() {
    let mut cluster = Cluster::new(&["data"], "local");
    cluster.schedule(json!({"claimNames": ["dtaa"]}));
    assert_eq!(cluster.problem(), "the claim dtaa does not exist");
}

#[test]
fn a_new_claim_gets_its_volume_only_when_that_is_complete() {
    let mut cluster = Cluster::new(&[], "local");
    cluster.restore("");
    assert_eq!(
        cluster.get(CLAIMS, "data").spec()["dataSourceRef"]["kind"],
        "VolumeRestore"
    );
    let volume = cluster.bind_filled();
    cluster.settle();
    assert_ne!(cluster.get(VOLUMES, &volume).spec()["claimRef"]["name"], "data");
    cluster.end_job(0, "");
    assert_eq!(
        cluster.get(VOLUMES, &volume).spec()["claimRef"],
        json!({"namespace": "shop", "name": "data"})
    );
}

#[test]
fn a_claim_with_data_is_replaced_only_on_request_and_keeps_its_old_volume() {
    let mut cluster = Cluster::new(&["data"], "local");
    cluster.restore("");
    assert_eq!(cluster.get(RESTORES, "data").phase(), "Failed");

    let mut cluster = Cluster::new(&["data"], "local");
    let uid = cluster.get(CLAIMS, "data").uid().to_owned();
    cluster.restore(&uid);
    cluster.bind_filled();
    cluster.end_job(1, "Fatal: no space left");
    assert_eq!(cluster.get(CLAIMS, "data").uid(), uid);

    let mut cluster = Cluster::new(&["data"], "local");
    cluster.restore(&uid);
    let volume = cluster.bind_filled();
    cluster.end_job(0, "");
    assert_eq!(cluster.get(CLAIMS, "data").spec()["volumeName"], volume);
    assert_eq!(
        cluster.get(VOLUMES, "of-data").spec()["persistentVolumeReclaimPolicy"],
        "Retain"
    );
}

#[test]
fn an_empty_volume_shows_no_backup() {
    let mut cluster = Cluster::new(&["data"], "local");
    cluster.schedule(json!({"claimNames": ["data"]}));
    cluster.end_job(0, "empty");
    assert_eq!(cluster.get(CLAIMS, "data").annotation("backup.sampan.dev/last"), None);
    assert_eq!(cluster.problem(), "");
}
