//! The problems of the backups and restores of volumes, and the losses that need a restore.
use super::Problem;
use sampan_api::storage::{NO_DATA, NODE_LABEL};
use sampan_manifests::doc::{Doc, condition, text};
use serde_json::Value;

/// Returns the failure that the controller reports for a BackupSchedule, a BackupRepository or a VolumeRestore.
pub fn failure(object: &Value) -> Option<Problem> {
    let ready = condition(object, "Ready");
    match text(object, "/kind") {
        _ if object["apiVersion"] != backup_model::API_VERSION => None,
        "BackupSchedule" | "BackupRepository" if ready["status"] == "False" => Some(Problem::of_condition(ready)),
        "VolumeRestore" if text(object, "/status/phase") == "Failed" => {
            Some(Problem::wrong("RestoreFailed", text(object, "/status/message")))
        }
        _ => None,
    }
}

/// Returns the problem that a BackupSchedule has from the time in its `since`. That needs no controller, which may be the cause.
pub fn overdue(object: &Value) -> Option<Problem> {
    if object["apiVersion"] != backup_model::API_VERSION || object["kind"] != "BackupSchedule" {
        return None;
    }
    let (namespace, name) = (text(object, "/metadata/namespace"), text(object, "/metadata/name"));
    let (message, since) = match &object["status"]["overdue"] {
        _ if object["status"].is_null() => (
            format!("no controller has taken up the schedule: run `sampan volume backup now {name} -n {namespace}`"),
            text(object, "/metadata/creationTimestamp"),
        ),
        Value::Null => return None,
        overdue => (
            format!(
                "the claim {} lacks a backup that is due: see `sampan get volumebackups -n {namespace}` and `sampan plugin describe volume-backup`",
                text(overdue, "/claimName")
            ),
            text(overdue, "/time"),
        ),
    };
    Some(Problem::new(super::Level::Wrong, "BackupOverdue", &message, since))
}

/// The volume of a claim, with its data on one node.
pub struct NodeVolume {
    pub node: String,
    namespace: String,
    claim: String,
    has_lost_data: bool,
}

impl NodeVolume {
    pub fn of(volume: &Doc) -> Option<Self> {
        let is_on_node = volume.text("/status/phase") == "Bound" && volume.at("/status/data/remote") != true;
        let node = volume.at("/metadata/labels")[NODE_LABEL]
            .as_str()
            .filter(|_| is_on_node)?;
        Some(NodeVolume {
            node: node.to_owned(),
            namespace: volume.text("/spec/claimRef/namespace").to_owned(),
            claim: volume.text("/spec/claimRef/name").to_owned(),
            has_lost_data: volume.text("/status/data/error").starts_with(NO_DATA),
        })
    }

    /// Returns the problem of a volume whose node or data is gone. Only a namespace's own volumes count in its report.
    pub fn loss(&self, has_node: bool, scope: &str) -> Option<Problem> {
        let NodeVolume {
            node, namespace, claim, ..
        } = self;
        let message = if !scope.is_empty() && scope != namespace {
            return None;
        } else if !has_node {
            format!(
                "the data of the claim {namespace}/{claim} was on the node {node}, which has left the cluster: join it again, or \
                 bring all its volumes back from their backups with `sampan volume restore --lost-node {node}`"
            )
        } else if self.has_lost_data {
            format!(
                "the node {node} has lost the data of the claim {namespace}/{claim}: bring it back from its backup with \
                 `sampan volume restore {claim} -n {namespace} --replace`"
            )
        } else {
            return None;
        };
        Some(Problem::wrong("VolumeLost", &message))
    }
}
