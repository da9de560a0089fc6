//! The controller `volume-backup`: runs restic in Jobs, to back up claims and to restore them.
//!
//! A BackupSchedule creates a VolumeBackup whenever a claim is due, and records its result. A VolumeBackup and a VolumeRestore each
//! go through a few steps, and own the Jobs and claims of these. The controller reads no Secret: only its pods get a password.
mod backup;
mod command;
mod restore;
mod schedule;
mod steps;
#[cfg(test)]
mod tests;

use backup_model::{BACKUPS, PLUGIN, RESTORES, SCHEDULES};
use sampan_sdk::controller::{Access, Controller, Description, Key, Plan, Snapshot, Watch, description};
use steps::{CLAIMS, CLASSES, JOBS, SNAPSHOT_CLASSES, SNAPSHOTS, Step, VOLUMES};

#[derive(Default)]
pub struct VolumeBackup;

impl Controller for VolumeBackup {
    fn describe() -> Description {
        description(
            PLUGIN,
            env!("CARGO_PKG_VERSION"),
            "Backs up and restores claims with restic.",
        )
    }

    fn watches() -> Vec<Watch> {
        vec![Watch::For(SCHEDULES), Watch::For(BACKUPS), Watch::For(RESTORES)]
    }

    fn access() -> Option<Access> {
        const ATTRIBUTES: &str = "volumeattributesclasses.storage.k8s.io";
        Some(Access {
            reads: &[
                "pods",
                JOBS,
                CLAIMS,
                VOLUMES,
                CLASSES,
                SNAPSHOTS,
                SNAPSHOT_CLASSES,
                ATTRIBUTES,
            ],
            writes: &[
                SCHEDULES, BACKUPS, RESTORES, JOBS, CLAIMS, VOLUMES, SNAPSHOTS, ATTRIBUTES,
            ],
        })
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        let Some(object) = snapshot.get(key).filter(|object| !object.is_deleting()) else {
            return Ok(Plan::default());
        };
        match key.resource.as_str() {
            SCHEDULES => schedule::reconcile(&object, snapshot, now_ms),
            BACKUPS => Ok(Step::reconcile(&object, snapshot, now_ms, backup::advance)),
            _ => Ok(Step::reconcile(&object, snapshot, now_ms, restore::advance)),
        }
    }
}

sampan_sdk::export_controller!(VolumeBackup);
