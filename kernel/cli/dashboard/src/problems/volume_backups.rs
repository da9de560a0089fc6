//! The problems of the backups and restores of volumes.
use super::Problem;
use sampan_manifests::doc::{condition, text};
use serde_json::Value;

/// Returns the failure that the controller reports for a BackupSchedule or a VolumeRestore.
pub fn failure(object: &Value) -> Option<Problem> {
    let ready = condition(object, "Ready");
    match text(object, "/kind") {
        _ if object["apiVersion"] != backup_model::API_VERSION => None,
        "BackupSchedule" if ready["status"] == "False" => Some(Problem::of_condition(ready)),
        "VolumeRestore" if text(object, "/status/phase") == "Failed" => {
            Some(Problem::wrong("RestoreFailed", text(object, "/status/message")))
        }
        _ => None,
    }
}

/// Returns the problem that a BackupSchedule has from the time in its `since`. That needs no controller, which may be the cause.
pub fn overdue(object: &Value) -> Option<Problem> {
    const ADVICE: &str = "see `sampan get volumebackups` and `sampan plugin describe volume-backup`";
    if object["apiVersion"] != backup_model::API_VERSION || object["kind"] != "BackupSchedule" {
        return None;
    }
    let (message, since) = match &object["status"]["overdue"] {
        _ if object["status"].is_null() => (
            "no controller has taken up the schedule: run `sampan volume backup now` for it".to_owned(),
            text(object, "/metadata/creationTimestamp"),
        ),
        Value::Null => return None,
        overdue => (
            format!(
                "the claim {} lacks a backup that is due: {ADVICE}",
                text(overdue, "/claimName")
            ),
            text(overdue, "/time"),
        ),
    };
    Some(Problem::new(super::Level::Wrong, "BackupOverdue", &message, since))
}
