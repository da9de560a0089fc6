//! The progress of one object in one member, from its manifest and the worker's report.
use crate::problem::Problem;
use federation_model::{pod_template, replicas, views::ObjectReport};
use sampan_sdk::{
    metadata_of,
    pod_model::conditions,
    views::{
        Condition, DaemonSetStatus, Deployment, DeploymentStatus, Field, JobStatus, StatefulSet, api_version_of,
        kind_of,
    },
};
use serde_json::Value;

pub const DEADLINE_EXCEEDED: &str = "ProgressDeadlineExceeded";

pub struct Rollout<'a> {
    pub member: &'a str,
    /// Null if the Work lacks the object.
    pub manifest: &'a Value,
    /// The object's entry in the status of the Work. It is not set if there is none, or it may be stale.
    pub report: ObjectReport<'a>,
    /// The member's controller has seen this manifest.
    pub is_current: bool,
}

/// The pods of a workload. Other objects have none.
#[derive(Default)]
pub struct Pods {
    pub wanted: u64,
    pub ready: u64,
    /// Those that have been ready for `minReadySeconds`.
    pub available: u64,
    /// Those of former templates.
    old: u64,
}

impl Rollout<'_> {
    /// Returns a count of the object's status in the member.
    pub fn count<Status, T>(&self, field: Field<Status, T>) -> u64 {
        self.report.status()[field].as_u64().unwrap_or(0)
    }

    /// Returns the pods of a workload. A StatefulSet has these counts in the same fields as a Deployment.
    pub fn pods(&self) -> Pods {
        let waits = Deployment::new(self.manifest).spec().min_ready_seconds() > 0;
        match (api_version_of(self.manifest), kind_of(self.manifest)) {
            ("apps/v1", "Deployment" | "StatefulSet") => {
                let ready = self.count(DeploymentStatus::READY_REPLICAS);
                let available = self.count(DeploymentStatus::AVAILABLE_REPLICAS);
                let updated = self.count(DeploymentStatus::UPDATED_REPLICAS);
                Pods {
                    wanted: replicas(self.manifest).unwrap_or(1),
                    ready,
                    available: if waits { available } else { ready },
                    old: self.count(DeploymentStatus::REPLICAS).saturating_sub(updated),
                }
            }
            ("apps/v1", "DaemonSet") => {
                let ready = self.count(DaemonSetStatus::NUMBER_READY);
                let available = self.count(DaemonSetStatus::NUMBER_AVAILABLE);
                let scheduled = self.count(DaemonSetStatus::CURRENT_NUMBER_SCHEDULED);
                Pods {
                    wanted: self.count(DaemonSetStatus::DESIRED_NUMBER_SCHEDULED),
                    ready,
                    available: if waits { available } else { ready },
                    old: scheduled.saturating_sub(self.count(DaemonSetStatus::UPDATED_NUMBER_SCHEDULED)),
                }
            }
            _ => Pods::default(),
        }
    }

    /// Returns whether the object can stand in for a copy in another member.
    pub fn is_ready(&self) -> bool {
        let pods = self.pods();
        self.is_current && pods.available >= pods.wanted
    }

    /// Returns whether this is a DaemonSet that is known to match no node. It is ready, but replaces no pod.
    pub fn has_no_nodes(&self) -> bool {
        self.is_daemon_set() && self.is_current && self.pods().wanted == 0
    }

    /// Returns whether this is a DaemonSet that has pods by its last report, or has no report.
    pub fn may_have_daemons(&self) -> bool {
        self.is_daemon_set() && (self.report.status().is_null() || self.pods().wanted > 0)
    }

    fn is_daemon_set(&self) -> bool {
        api_version_of(self.manifest) == "apps/v1" && kind_of(self.manifest) == "DaemonSet"
    }

    /// Returns whether pods may run, or be started, from another template than that of `next`. A StatefulSet can start a missing
    /// pod from its former template, and a running Job of a CronJob may have any.
    pub fn may_have_old_pods(&self, next: &Value) -> bool {
        let counts = [
            self.pods().old,
            self.count(DeploymentStatus::TERMINATING_REPLICAS),
            self.count(JobStatus::ACTIVE),
        ];
        pod_template(self.manifest) != pod_template(next) || !self.is_ready() || counts != [0; 3]
    }

    /// Returns the cause for which the member cannot create pods.
    pub fn replica_failure(&self) -> Option<Problem> {
        self.cause("ReplicaFailure", |condition| condition.status() == "True")
    }

    pub fn missed_deadline(&self) -> Option<Problem> {
        self.cause("Progressing", |condition| condition.reason() == DEADLINE_EXCEEDED)
    }

    /// Returns `None` if all pods are available, and updated except for those of a partition.
    pub fn why_incomplete(&self) -> Option<Problem> {
        let Pods {
            wanted,
            ready,
            available,
            old,
        } = self.pods();
        let is_paused = Deployment::new(self.manifest).spec().paused();
        let strategy = StatefulSet::new(self.manifest).spec().update_strategy();
        let partition = u64::try_from(strategy.rolling_update().partition()).unwrap_or(0);
        let message = if !self.is_current {
            "the member has not acted on the last change yet".to_owned()
        } else if ready < wanted {
            format!("{ready} of {wanted} pods are ready")
        } else if available < wanted {
            format!("{available} of {wanted} pods have been ready for minReadySeconds")
        } else if old > 0 && is_paused {
            format!("{old} pods are not updated, because it is paused")
        } else if old > 0 && strategy.type_() == "OnDelete" {
            format!("{old} pods are not updated until they are deleted, because its strategy is OnDelete")
        } else if old > partition {
            format!("{old} pods are not updated yet")
        } else {
            return self.missed_deadline();
        };

        let cause = self.replica_failure().or_else(|| self.missed_deadline());
        cause.or_else(|| Some(self.problem("NotReady", &message)))
    }

    fn cause(&self, kind: &str, holds: fn(Condition<'_>) -> bool) -> Option<Problem> {
        let condition = Condition::new(conditions::find(self.report.json(), kind)?);
        (self.is_current && holds(condition)).then(|| self.problem(condition.reason(), condition.message()))
    }

    fn problem(&self, reason: &str, message: &str) -> Problem {
        let kind = kind_of(self.manifest);
        let name = metadata_of(self.manifest).name();
        Problem::new(reason, &format!("{}: {kind} {name}: {message}", self.member))
    }
}
