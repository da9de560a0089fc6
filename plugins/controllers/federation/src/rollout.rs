//! The progress of one object in one member, from its manifest and the worker's report.
use crate::status::Problem;
use federation_model::{pod_template, text};
use sampan_sdk::pod_model::conditions;
use serde_json::Value;

pub const DEADLINE_EXCEEDED: &str = "ProgressDeadlineExceeded";

pub struct Rollout<'a> {
    pub member: &'a str,
    /// Null if the Work lacks the object.
    pub manifest: &'a Value,
    /// The object's entry in the status of the Work; null if there is none, or it may be stale.
    pub report: &'a Value,
    /// The member's controller has seen this manifest.
    pub is_current: bool,
}

/// The pods of a workload. Other objects have none.
#[derive(Default)]
pub struct Pods {
    pub wanted: u64,
    ready: u64,
    /// Those of former templates.
    old: u64,
}

impl Rollout<'_> {
    pub fn count(&self, name: &str) -> u64 {
        self.report["status"][name].as_u64().unwrap_or(0)
    }

    pub fn pods(&self) -> Pods {
        match (text(&self.manifest["apiVersion"]), text(&self.manifest["kind"])) {
            ("apps/v1", "Deployment" | "StatefulSet") => Pods {
                wanted: self.manifest["spec"]["replicas"].as_u64().unwrap_or(1),
                ready: self.count("readyReplicas"),
                old: self.count("replicas").saturating_sub(self.count("updatedReplicas")),
            },
            ("apps/v1", "DaemonSet") => Pods {
                wanted: self.count("desiredNumberScheduled"),
                ready: self.count("numberReady"),
                old: self
                    .count("currentNumberScheduled")
                    .saturating_sub(self.count("updatedNumberScheduled")),
            },
            _ => Pods::default(),
        }
    }

    /// Returns whether the object can stand in for a copy in another member.
    pub fn is_ready(&self) -> bool {
        let pods = self.pods();
        self.is_current && pods.ready >= pods.wanted
    }

    /// Returns whether pods may run, or be started, from another template than that of `next`. A StatefulSet can start a missing
    /// pod from its former template, and a running Job of a CronJob may have any.
    pub fn may_have_old_pods(&self, next: &Value) -> bool {
        let counts = [self.pods().old, self.count("terminatingReplicas"), self.count("active")];
        pod_template(self.manifest) != pod_template(next) || !self.is_ready() || counts != [0; 3]
    }

    /// Returns the cause for which the member cannot create pods.
    pub fn replica_failure(&self) -> Option<Problem> {
        self.cause("ReplicaFailure", |condition| condition["status"] == "True")
    }

    pub fn missed_deadline(&self) -> Option<Problem> {
        self.cause("Progressing", |condition| condition["reason"] == DEADLINE_EXCEEDED)
    }

    /// Returns `None` if all pods are ready, and as many are updated as the strategy updates by itself.
    pub fn why_incomplete(&self) -> Option<Problem> {
        let (Pods { wanted, ready, old }, spec) = (self.pods(), &self.manifest["spec"]);
        let is_manual = spec["paused"] == true || spec["updateStrategy"]["type"] == "OnDelete";
        let partition = spec["updateStrategy"]["rollingUpdate"]["partition"]
            .as_u64()
            .unwrap_or(0);
        let message = if !self.is_current {
            "the member has not acted on the last change yet".to_owned()
        } else if ready < wanted {
            format!("{ready} of {wanted} pods are ready")
        } else if old > partition && !is_manual {
            format!("{old} pods are not updated yet")
        } else {
            return self.missed_deadline();
        };
        let cause = self.replica_failure().or_else(|| self.missed_deadline());
        cause.or_else(|| Some(self.problem("NotReady", &message)))
    }

    fn cause(&self, kind: &str, holds: fn(&Value) -> bool) -> Option<Problem> {
        let condition = conditions::find(self.report, kind).filter(|one| self.is_current && holds(one))?;
        Some(self.problem(text(&condition["reason"]), text(&condition["message"])))
    }

    fn problem(&self, reason: &str, message: &str) -> Problem {
        let (kind, name) = (text(&self.manifest["kind"]), text(&self.manifest["metadata"]["name"]));
        Problem::new(reason, &format!("{}: {kind} {name}: {message}", self.member))
    }
}
