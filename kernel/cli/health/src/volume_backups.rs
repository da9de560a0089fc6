//! The problems of the backups and restores of volumes, and the losses that need a restore.
use super::Problem;
use backup_model::views::{BackupScheduleStatus, VolumeRestoreStatus};
use sampan_api::{
    storage::{NO_DATA, NODE_LABEL},
    time::Timestamp,
    views::PersistentVolume,
};
use sampan_manifests::doc::AnyObject;

/// The time that the controller has for a new schedule. With the first schedule, it has yet to be loaded.
const TAKEN_UP_WITHIN_MS: u64 = 120_000;

/// Returns the failure that the controller reports for a BackupSchedule, a BackupRepository or a VolumeRestore.
///
/// - Problem of storage: A backup, its check or a restore (`RestoreFailed`) has failed, or backups are lost. See
///   docs/operations/volume-backups.md.
pub fn failure(object: AnyObject<'_>) -> Option<Problem> {
    if object.api_version() != backup_model::API_VERSION {
        return None;
    }

    let ready = object.condition("Ready");
    let restore = VolumeRestoreStatus::new(object.status());
    match object.kind() {
        "BackupSchedule" | "BackupRepository" if ready.status() == "False" => Some(Problem::of_condition(ready)),
        "VolumeRestore" if restore.phase() == "Failed" => Some(Problem::wrong("RestoreFailed", restore.message())),
        _ => None,
    }
}

/// Returns the problem that a BackupSchedule has from the time in its `since`. That needs no controller, which may be the cause.
///
/// - Problem of storage: A backup is due and missing, or no controller has taken up its schedule for two minutes (`BackupOverdue`).
pub fn overdue(object: AnyObject<'_>) -> Option<Problem> {
    if object.api_version() != backup_model::API_VERSION || object.kind() != "BackupSchedule" {
        return None;
    }

    let namespace = object.metadata().namespace();
    let name = object.metadata().name();
    let status = BackupScheduleStatus::new(object.status());
    let overdue = status.overdue();
    let (message, since) = if !status.is_set() {
        let message =
            format!("no controller has taken up the schedule: run `sampan volume backup now {name} -n {namespace}`");
        let created: Timestamp = object.created().parse().ok()?;
        let due = Timestamp::from_millis(created.as_millis() + TAKEN_UP_WITHIN_MS);
        (message, due.to_string())
    } else if overdue.is_set() {
        let message = format!(
            "the claim {} lacks a backup that is due: see `sampan get volumebackups -n {namespace}` and `sampan plugin describe volume-backup`",
            overdue.claim_name()
        );
        (message, overdue.time().to_owned())
    } else {
        return None;
    };
    Some(Problem::new(super::Severity::Wrong, "BackupOverdue", &message, &since))
}

/// The volume of a claim, with its data on one node.
pub struct NodeVolume {
    pub node: String,
    namespace: String,
    claim: String,
    has_lost_data: bool,
}

impl NodeVolume {
    pub fn of(volume: PersistentVolume<'_>) -> Option<Self> {
        let data = volume.status().data();
        if volume.status().phase() != "Bound" || data.remote() == Some(true) {
            return None;
        }

        let claim = volume.spec().claim_ref();
        Some(NodeVolume {
            node: volume.metadata().labels().get(NODE_LABEL)?.to_owned(),
            namespace: claim.namespace().to_owned(),
            claim: claim.name().to_owned(),
            has_lost_data: data.error().starts_with(NO_DATA),
        })
    }

    /// Returns the problem of a volume whose node or data is gone. Only a namespace's own volumes count in its report.
    ///
    /// - Problem of storage: The node of a volume has left the cluster, or has lost the volume's data (`VolumeLost`).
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
