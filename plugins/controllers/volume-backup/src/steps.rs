//! The steps of a VolumeBackup or a VolumeRestore, and their record in its status.
//!
//! A step is recorded in a plan before the one that creates its objects. So if a quota or a policy refuses these, the step's time
//! still runs, and the failure is reported.
use backup_model::{POD_LABEL, derived_name, job};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Plan, Query, Snapshot},
    serde_json::json,
    time,
};

pub const JOBS: &str = "jobs.batch";
pub const CLAIMS: &str = "persistentvolumeclaims";
pub const VOLUMES: &str = "persistentvolumes";
pub const CLASSES: &str = "storageclasses.storage.k8s.io";
pub const SNAPSHOTS: &str = "volumesnapshots.snapshot.storage.k8s.io";
pub const SNAPSHOT_CLASSES: &str = "volumesnapshotclasses.snapshot.storage.k8s.io";

/// The time in which the cluster must accept the object of a step.
const CREATION_TIMEOUT_MS: u64 = 60_000;

/// The time in which a Job's container must start, or a copy must get over an error.
const START_TIMEOUT_MS: u64 = 600_000;

/// The interval in which the timeouts are checked.
const TICK_MS: u64 = 30_000;

/// The result of a step that has not failed.
pub enum Progress {
    /// The step goes on, with this message.
    Stays(String),
    Next(&'static str),
    /// All steps are done, with this message.
    Done(String),
}

pub use Progress::{Done, Next, Stays};

/// One reconciliation of an object that goes through steps.
pub struct Step<'a> {
    pub object: &'a Object,
    pub snapshot: &'a dyn Snapshot,
    pub plan: Plan,
    /// The patch of the object's status.
    pub status: Value,
    pub now_ms: u64,
}

impl<'a> Step<'a> {
    /// Advances an object that has not ended. An error of `advance` ends it as `Failed`.
    pub fn reconcile(
        object: &'a Object,
        snapshot: &'a dyn Snapshot,
        now_ms: u64,
        advance: fn(&mut Step<'a>) -> Result<Progress, String>,
    ) -> Plan {
        if has_ended(object) {
            return Plan::default();
        }
        let mut step = Step {
            object,
            snapshot,
            plan: Plan::default(),
            status: json!({}),
            now_ms,
        };
        let (phase, message) = match advance(&mut step) {
            Ok(Stays(message)) => {
                step.plan.requeue_after(&object.key, TICK_MS);
                ("Running", message)
            }
            Ok(Next(name)) => {
                step.status["step"] = name.into();
                step.status["stepTime"] = time::format(now_ms).into();
                ("Running", String::new())
            }
            Ok(Done(message)) => ("Succeeded", message),
            Err(message) => ("Failed", message),
        };
        (step.status["phase"], step.status["message"]) = (phase.into(), message.into());
        step.plan.patch_status(object, step.status);
        step.plan
    }

    /// Returns the name of the current step; empty before the first.
    pub fn name(&self) -> &'a str {
        text(&self.object.status()["step"])
    }

    fn has_lasted(&self, limit_ms: u64) -> bool {
        let start_ms = time::parse(text(&self.object.status()["stepTime"]));
        start_ms.is_some_and(|start_ms| self.now_ms > start_ms + limit_ms)
    }

    /// Returns the name of an object that belongs to this one.
    pub fn child(&self, role: &str) -> String {
        let base = text(&self.object.spec()["claimName"]);
        format!("{}-{role}", derived_name(base, self.object.uid()))
    }

    /// Returns an object of the same namespace.
    pub fn get(&self, resource: &str, name: &str) -> Option<Object> {
        self.snapshot.get(&Key::new(resource, &self.object.key.namespace, name))
    }

    /// Returns the volume that is bound to a claim.
    pub fn volume_of(&self, claim: &Object) -> Option<Object> {
        let name = claim.spec()["volumeName"].as_str()?;
        let volume = self.snapshot.get(&Key::new(VOLUMES, "", name));
        volume.filter(|volume| volume.spec()["claimRef"]["uid"] == claim.uid())
    }

    /// Returns the pods of applications that have a node, and use a claim.
    pub fn users(&self, claim: &str) -> Vec<Object> {
        let naming = Query::in_namespace("pods", &self.object.key.namespace);
        let naming = naming.with_field("spec.volumes.persistentVolumeClaim.claimName", claim);
        let mut pods = self.snapshot.list(&naming);
        pods.retain(|pod| !text(&pod.spec()["nodeName"]).is_empty() && !pod.labels().contains_key(POD_LABEL));
        pods
    }

    /// Creates an object that belongs to this one.
    pub fn create(&mut self, manifest: Value) -> Result<Progress, String> {
        let what = format!(
            "the {} {}",
            text(&manifest["kind"]),
            text(&manifest["metadata"]["name"])
        );
        if self.has_lasted(CREATION_TIMEOUT_MS) {
            return Err(format!("{what} was refused or deleted: see `sampan events`"));
        }
        self.plan.apply(self.snapshot, self.object.owning(manifest))?;
        Ok(Stays(format!("creating {what}")))
    }

    /// Waits for something that should pass soon.
    pub fn wait(&self, cause: String) -> Result<Progress, String> {
        if self.has_lasted(START_TIMEOUT_MS) {
            return Err(format!("{cause}, for {} minutes", START_TIMEOUT_MS / 60_000));
        }
        Ok(Stays(cause))
    }

    /// Runs a pod in the Job of the current step. `Done` has the termination message of its container.
    pub fn run(&mut self, what: &str, pod: impl FnOnce(&Self) -> Result<Value, String>) -> Result<Progress, String> {
        let name = self.child(self.name());
        let Some(job) = self
            .get(JOBS, &name)
            .filter(|job| job.controller() == Some(self.object.uid()))
        else {
            let job = job::once(&name, self.name(), pod(self)?);
            return self.create(job);
        };
        let pods = self.snapshot.list(&Query::owned("pods", &job));
        match job::state(&job.json, pods.first().map(|pod| &pod.json)) {
            job::State::Waiting(cause) if cause.is_empty() => self.wait(format!("the Job {name} has not started")),
            job::State::Waiting(cause) => self.wait(format!("the Job {name} has not started ({cause})")),
            job::State::Running => {
                self.status["runningStep"] = self.name().into();
                Ok(Stays(format!("{what} runs in the Job {name}")))
            }
            job::State::Succeeded(message) => Ok(Done(message)),
            job::State::Failed(cause) => Err(format!("{what} has failed: {cause}")),
        }
    }
}

pub fn has_ended(object: &Object) -> bool {
    ["Succeeded", "Failed"].contains(&object.phase())
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Reads the spec of an object.
pub fn spec<'a, T: serde::Deserialize<'a>>(object: &'a Object) -> Result<T, String> {
    json_view::read(object.spec()).map_err(|error| format!("spec: {error}"))
}
