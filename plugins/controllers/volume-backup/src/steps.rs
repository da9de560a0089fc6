//! The steps of a VolumeBackup or a VolumeRestore, and their record in its status.
//!
//! A step is recorded in a plan before the one that creates its objects. So if a quota or a policy refuses these, the step's time
//! still runs, and the failure is reported.
use crate::jobs::{self, CREATION_TIMEOUT_MS, JOBS, START_TIMEOUT_MS, TICK_MS};
use backup_model::{
    POD_LABEL, derived_name,
    views::{StepStatus, VolumeBackupSpec},
};
use sampan_sdk::{
    Value,
    controller::{Condition, Key, Object, Plan, Query, Snapshot},
    serde_json::json,
    time,
    views::{AnyObject, PersistentVolumeClaimSpec, PersistentVolumeSpec, PodSpec},
};

pub const CLAIMS: &str = "persistentvolumeclaims";
pub const VOLUMES: &str = "persistentvolumes";
pub const SNAPSHOTS: &str = "volumesnapshots.snapshot.storage.k8s.io";
pub const SNAPSHOT_CLASSES: &str = "volumesnapshotclasses.snapshot.storage.k8s.io";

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

        step.status["phase"] = phase.into();
        step.status["message"] = message.into();
        step.plan.patch_status(object, step.status);
        step.plan
    }

    /// Returns the name of the current step; empty before the first.
    pub fn name(&self) -> &'a str {
        StepStatus::new(self.object.status()).step()
    }

    fn elapsed_ms(&self) -> u64 {
        let start_ms = time::parse(StepStatus::new(self.object.status()).step_time());
        self.now_ms.saturating_sub(start_ms.unwrap_or(self.now_ms))
    }

    /// Returns the name of an object that belongs to this one.
    pub fn child(&self, role: &str) -> String {
        child(self.object, role)
    }

    /// Returns an object of the same namespace.
    pub fn get(&self, resource: &str, name: &str) -> Option<Object> {
        self.snapshot.get(&Key::new(resource, &self.object.key.namespace, name))
    }

    /// Creates an object that goes with `owner`, in the namespace of that.
    pub fn create(&mut self, owner: &Object, manifest: Value) -> Result<Progress, String> {
        let created = AnyObject::new(&manifest);
        let what = format!("the {} {}", created.kind(), created.metadata().name());
        if self.elapsed_ms() > CREATION_TIMEOUT_MS {
            return Err(jobs::refused(&what, &owner.key.namespace));
        }
        self.plan.apply(self.snapshot, owner.owning(manifest))?;
        Ok(Stays(format!("creating {what}")))
    }

    /// Waits for something that should pass soon.
    pub fn wait(&self, cause: String) -> Result<Progress, String> {
        if self.elapsed_ms() > START_TIMEOUT_MS {
            return Err(format!("{cause}, for {} minutes", START_TIMEOUT_MS / 60_000));
        }
        Ok(Stays(cause))
    }

    /// Runs a pod in the Job of the current step, which goes with `owner`. `Done` has the termination message of its container.
    pub fn run(
        &mut self,
        what: &str,
        owner: &Object,
        pod: impl FnOnce(&Self) -> Result<Value, String>,
    ) -> Result<Progress, String> {
        let key = Key::new(JOBS, &owner.key.namespace, &self.child(self.name()));
        let Some(job) = self
            .snapshot
            .get(&key)
            .filter(|job| job.controller() == Some(owner.uid()))
        else {
            let job = jobs::manifest(&key, self.name(), pod(self)?, self.snapshot);
            return self.create(owner, job);
        };
        Ok(match jobs::observe(&job, what, self.elapsed_ms(), self.snapshot)? {
            jobs::Outcome::Pending(message) => Stays(message),
            jobs::Outcome::Succeeded(message) => Done(message),
        })
    }
}

/// Returns the name of an object that belongs to a backup or a restore.
pub fn child(parent: &Object, role: &str) -> String {
    // Both kinds name their claim in the same field.
    let base = VolumeBackupSpec::new(parent.spec()).claim_name();
    format!("{}-{role}", derived_name(base, parent.uid()))
}

/// Returns the name of a claim's volume; empty if it has none.
pub fn volume_name(claim: &Object) -> &str {
    PersistentVolumeClaimSpec::new(claim.spec()).volume_name()
}

/// Returns the volume that is bound to a claim.
pub fn volume_of(claim: &Object, snapshot: &dyn Snapshot) -> Option<Object> {
    let name = Some(volume_name(claim)).filter(|name| !name.is_empty())?;
    let volume = snapshot.get(&Key::new(VOLUMES, "", name));
    volume.filter(|volume| PersistentVolumeSpec::new(volume.spec()).claim_ref().uid() == claim.uid())
}

/// Returns the pods of applications that name a claim.
pub fn claimants(namespace: &str, claim: &str, snapshot: &dyn Snapshot) -> Vec<Object> {
    let naming =
        Query::in_namespace("pods", namespace).with_field("spec.volumes.persistentVolumeClaim.claimName", claim);
    let mut pods = snapshot.list(&naming);
    pods.retain(|pod| !pod.labels().contains_key(POD_LABEL));
    pods
}

/// Returns the pods of applications that have a node, and use a claim.
pub fn users(claim: &Object, snapshot: &dyn Snapshot) -> Vec<Object> {
    let mut pods = claimants(&claim.key.namespace, claim.name(), snapshot);
    pods.retain(|pod| !PodSpec::new(pod.spec()).node_name().is_empty());
    pods
}

/// Sets the condition `Ready`, with the reason and the message of a problem, or else with the reason `usual`.
pub fn set_ready(object: &Object, problem: Option<(&str, String)>, usual: &str, now_ms: u64, plan: &mut Plan) {
    let (reason, message) = problem
        .as_ref()
        .map_or((usual, ""), |(reason, message)| (reason, message));
    let ready = Condition {
        kind: "Ready",
        holds: problem.is_none(),
        reason,
        message,
    };
    plan.set_condition(object, ready, now_ms);
}

pub fn has_ended(object: &Object) -> bool {
    ["Succeeded", "Failed"].contains(&object.phase())
}

/// Reads the spec of an object.
pub fn spec<'a, T: serde::Deserialize<'a>>(object: &'a Object) -> Result<T, String> {
    json_view::read(object.spec()).map_err(|error| format!("spec: {error}"))
}
