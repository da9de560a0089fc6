//! Creates the Jobs of backups and restores, and tells how far they are.
use crate::nodes;
use backup_model::job::{self, State};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Query, Snapshot},
    views::{Job, ObjectMeta, PodSpec},
};

pub const JOBS: &str = "jobs.batch";
pub const QUOTAS: &str = "resourcequotas";

/// The time in which the cluster must accept an object, or the pod of a Job.
pub const CREATION_TIMEOUT_MS: u64 = 60_000;

/// The time in which a Job's container must start, or a snapshot must get over an error.
pub const START_TIMEOUT_MS: u64 = 600_000;

/// The interval in which the timeouts are checked.
pub const TICK_MS: u64 = 30_000;

/// The state of a Job that has not failed.
pub enum Outcome {
    /// With what it does now.
    Pending(String),
    /// With the termination message of its container.
    Succeeded(String),
}

/// Returns a Job that runs a pod once. `step` is the value of the pod's label.
pub fn manifest(key: &Key, step: &str, mut pod: Value, snapshot: &dyn Snapshot) -> Value {
    let quotas = snapshot.list(&Query::in_namespace(QUOTAS, &key.namespace).only(&["spec"]));
    job::meet_quotas(&mut pod, quotas.iter().map(|quota| &quota.json));
    let mut job = job::once(&key.name, step, pod);
    job[Job::METADATA][ObjectMeta::NAMESPACE] = key.namespace.as_str().into();
    job
}

pub fn refused(what: &str, namespace: &str) -> String {
    format!("{what} was refused or deleted: see `sampan events -n {namespace}`")
}

fn pod_of(job: &Object, snapshot: &dyn Snapshot) -> Option<Object> {
    snapshot.list(&Query::owned("pods", job)).into_iter().next()
}

pub fn has_started(job: &Object, snapshot: &dyn Snapshot) -> bool {
    pod_of(job, snapshot).is_some_and(|pod| job::state(&job.json, Some(&pod.json)) == State::Running)
}

/// Returns the node of a pod, if that is not ready.
pub fn lost_node<'a>(pod: &'a Object, snapshot: &dyn Snapshot) -> Option<&'a str> {
    let node = PodSpec::new(pod.spec()).node_name();
    Some(node).filter(|node| !node.is_empty() && !nodes::is_ready(node, snapshot))
}

/// Returns the state of a Job that was due `elapsed_ms` ago. `what` is the subject of the messages.
pub fn observe(job: &Object, what: &str, elapsed_ms: u64, snapshot: &dyn Snapshot) -> Result<Outcome, String> {
    let Key { namespace, name, .. } = &job.key;
    let pod = pod_of(job, snapshot);
    let lost_node = pod.as_ref().and_then(|pod| lost_node(pod, snapshot));

    match (job::state(&job.json, pod.as_ref().map(|pod| &pod.json)), lost_node) {
        (State::Succeeded(message), _) => Ok(Outcome::Succeeded(message)),
        (State::Failed(cause), _) => Err(format!("{what} has failed: {cause}")),
        (_, Some(node)) => Err(format!("{what} has failed: its node {node} is not ready")),
        (State::Running, _) => Ok(Outcome::Pending(format!(
            "{what} runs: `sampan logs job/{name} -n {namespace}` shows how far it is"
        ))),
        _ if pod.is_none() && elapsed_ms > CREATION_TIMEOUT_MS => {
            Err(refused(&format!("the pod of the Job {name}"), namespace))
        }
        // The copy of a large volume may take any time.
        (State::Waiting(cause), _) if cause == "ContainerCreating" => Ok(Outcome::Pending(format!(
            "the node prepares the volume and the image for {what}"
        ))),
        (State::Waiting(cause), _) if elapsed_ms > START_TIMEOUT_MS => Err(format!(
            "{what} has not started for {} minutes ({cause})",
            START_TIMEOUT_MS / 60_000
        )),
        (State::Waiting(cause), _) if cause.is_empty() || pod.is_none() => {
            Ok(Outcome::Pending(format!("starting {what}")))
        }
        (State::Waiting(cause), _) => Ok(Outcome::Pending(format!("{what} has not started ({cause})"))),
    }
}
