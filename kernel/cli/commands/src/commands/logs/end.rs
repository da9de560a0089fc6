//! Decides when `logs -f -l` ends: all its pods have finished, and no workload is about to replace them.
use super::{LogsArgs, containers};
use crate::{
    any_object::{TEMPLATE_PATH, below, kind_of, metadata_of, to_text_map},
    remote,
};
use anyhow::Result;
use sampan_api::{
    LabelSelector, rpc,
    views::{
        ContainerStateTerminated, ContainerStatus, DaemonSet, Deployment, Job, ObjectMeta, Pod, PodTemplateSpec,
        ReplicaSet, ReplicationController, StatefulSet,
    },
};
use sampan_manifests::doc::{Doc, is_true};
use sampan_session::{Session, WatchEvent, failure};
use serde_json::Value;
use std::{
    collections::{BTreeMap, HashSet},
    time::Duration,
};

/// Delays between two looks at the workloads. A Job is marked as complete a moment after its last pod.
const MIN_DELAY: Duration = Duration::from_millis(20);
const MAX_DELAY: Duration = Duration::from_secs(2);

/// The kinds of owners that [`WORKLOADS`] covers.
const KNOWN_OWNERS: [&str; 5] = ["ReplicaSet", "StatefulSet", "DaemonSet", "ReplicationController", "Job"];

/// Returns the number of pods that a workload wants.
type Wanted = fn(&Value) -> i64;

/// The workloads that replace their pods.
const WORKLOADS: [(&str, Wanted); 6] = [
    ("deployments.apps", |one| Deployment::new(one).spec().replicas()),
    ("statefulsets.apps", |one| StatefulSet::new(one).spec().replicas()),
    ("daemonsets.apps", |one| {
        DaemonSet::new(one).status().desired_number_scheduled()
    }),
    ("replicasets.apps", |one| ReplicaSet::new(one).spec().replicas()),
    ("replicationcontrollers", |one| {
        ReplicationController::new(one).spec().replicas()
    }),
    ("jobs.batch", |one| Job::new(one).spec().parallelism().unwrap_or(0)),
];

/// The selected pods.
#[derive(Default)]
pub struct Pods {
    /// UIDs of those that may still log.
    unfinished: HashSet<String>,
    /// True if one has had an owner.
    may_be_replaced: bool,
    /// True if one has had an owner, such as an operator's object, whose wishes are unknown.
    has_other_owner: bool,
    /// True while a restarted watch repeats the pods.
    is_incomplete: bool,
}

impl Pods {
    pub fn insert(&mut self, pod: &Doc, args: &LogsArgs) {
        for owner in metadata_of(&pod.value).owner_references() {
            self.may_be_replaced = true;
            self.has_other_owner |= !KNOWN_OWNERS.contains(&owner.kind());
        }
        if has_finished(pod, args) {
            self.unfinished.remove(pod.uid());
        } else {
            self.unfinished.insert(pod.uid().to_owned());
        }
    }

    pub fn apply(&mut self, event: &WatchEvent, args: &LogsArgs) {
        match event {
            WatchEvent::Added(pod) | WatchEvent::Modified(pod) => self.insert(pod, args),
            WatchEvent::Deleted(pod) => {
                self.unfinished.remove(pod.uid());
            }
            WatchEvent::Restarted => (self.unfinished, self.is_incomplete) = (HashSet::new(), true),
            WatchEvent::Synced(_) => self.is_incomplete = false,
        }
    }

    /// Returns once no further log is to be expected; never while a pod is unfinished.
    pub async fn ended(&self, selection: &rpc::Selection, session: &Session) -> Result<()> {
        if self.is_incomplete || !self.unfinished.is_empty() {
            return std::future::pending().await;
        }
        if !self.may_be_replaced {
            return Ok(());
        }
        // A rollout may have no pod for a while: with the strategy `Recreate`, or in a StatefulSet of one.
        let mut delay = MIN_DELAY;
        loop {
            match are_wanted(selection, session).await? {
                Some(true) => tokio::time::sleep(delay).await,
                Some(false) if !self.has_other_owner => break,
                // Nothing tells whether a pod will come, so only a short gap is bridged.
                _ => {
                    tokio::time::sleep(MAX_DELAY).await;
                    break;
                }
            }
            delay = MAX_DELAY.min(2 * delay);
        }
        Ok(())
    }
}

/// Returns whether the followed containers of a pod have ended for good. Others may run on.
fn has_finished(pod: &Doc, args: &LogsArgs) -> bool {
    let view = Pod::new(&pod.value);
    let has_ended = |container: &String| {
        let end = ContainerStatus::new(remote::pods::status(pod, container))
            .state()
            .terminated();
        match view.spec().restart_policy() {
            "Never" => end.is_set(),
            policy => policy == "OnFailure" && end.has(ContainerStateTerminated::EXIT_CODE) && end.exit_code() == 0,
        }
    };
    matches!(view.status().phase(), "Succeeded" | "Failed")
        || containers(args, pod, true).is_ok_and(|names| names.iter().all(has_ended))
}

/// Returns whether a workload wants pods with the selected labels; `None` if the user may not list all that could.
async fn are_wanted(pods: &rpc::Selection, session: &Session) -> Result<Option<bool>> {
    let selector = LabelSelector::parse(&pods.label_selector)?;
    let mut wanted = Some(false);
    for (resource, replicas) in WORKLOADS {
        match session.list(&rpc::Selection::within(resource, &pods.namespace)).await {
            Err(error) if failure::is_forbidden(&error) => wanted = None,
            listed => {
                if listed?.objects.iter().any(|one| wants_pods(one, replicas, &selector)) {
                    return Ok(Some(true));
                }
            }
        }
    }
    Ok(wanted)
}

fn wants_pods(workload: &Doc, replicas: Wanted, selector: &LabelSelector) -> bool {
    let is_over = ["Complete", "Failed", "Suspended"]
        .iter()
        .any(|name| is_true(&workload.value, name));
    !is_over
        && replicas(&workload.value) > 0
        && !metadata_of(&workload.value).has(ObjectMeta::DELETION_TIMESTAMP)
        && selector.matches(&pod_labels(workload))
}

/// Returns the labels of a workload's pods. The Job controller adds some that are not in the template.
fn pod_labels(workload: &Doc) -> BTreeMap<String, String> {
    let template = PodTemplateSpec::new(below(&workload.value, TEMPLATE_PATH));
    let mut labels = to_text_map(template.metadata().labels());
    if kind_of(&workload.value) == "Job" {
        for (label, value) in [("job-name", workload.name()), ("controller-uid", workload.uid())] {
            for prefix in ["", "batch.kubernetes.io/"] {
                labels.insert(format!("{prefix}{label}"), value.to_owned());
            }
        }
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_job_is_followed_until_it_is_over() {
        let &(_, field) = WORKLOADS
            .iter()
            .find(|(resource, _)| *resource == "jobs.batch")
            .unwrap();
        for (status, wants) in [("False", true), ("True", false)] {
            let job = Doc::new(json!({"apiVersion": "batch/v1", "kind": "Job",
                "metadata": {"name": "a"}, "spec": {"parallelism": 1, "template": {"metadata": {"labels": {"app": "b"}}}},
                "status": {"conditions": [{"type": "Complete", "status": status}]}}));
            let job = job.unwrap();
            let follows = |selector| wants_pods(&job, field, &LabelSelector::parse(selector).unwrap());
            assert_eq!(["job-name=a", "app=b", "app=c"].map(follows), [wants, wants, false]);
        }
    }
}
