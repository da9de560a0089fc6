//! The status of a BackupRepository: the backups that should exist, and the work that runs or is due.
use crate::views::BackupRepository;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The newest backups that are remembered. The ids of all of them fit into one termination message.
pub const MAX_REMEMBERED: usize = 300;

/// Returns the delay after some failures in a row: a minute, doubled with each further one up to an hour.
pub fn retry_delay_ms(failures: u32) -> u64 {
    (60_000 << failures.saturating_sub(1).min(16)).min(3_600_000)
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Memory {
    /// The oldest first.
    pub backups: Vec<Saved>,
    /// The repository had backups before these, as of a namespace that was deleted.
    pub has_earlier_backups: bool,
    /// The tags that describe the claim at its last backup.
    pub claim_tags: Vec<String>,
    /// The ids that the next cleanup removes. They are noted first, so that a cleanup which is killed causes no report of a loss.
    pub expired: Vec<String>,
    /// The namespace in which restic has named these. Only a login of that namespace removes them.
    pub expired_in: String,
    /// The tag of the saves since the last that has succeeded. A save that was killed may have left a snapshot.
    pub attempt: String,
    /// The node of the last save, on which cleanups and checks run too.
    pub node: String,
    pub task: Option<Task>,
    /// The number of all tasks so far.
    pub tasks: u64,
    /// What the task does now.
    pub progress: String,
    pub cleanup: Upkeep,
    pub check: Upkeep,
}

/// A backup that was reported as good.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Saved {
    pub id: String,
    pub time: String,
    pub schedule: String,
    pub claim_uid: String,
    pub series: String,
    pub kibibytes: u64,
    /// The owner, group and mode of the top directory.
    pub root: String,
    pub is_live: bool,
    /// The volume has been empty since.
    pub is_emptied: bool,
}

/// One run of restic.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Task {
    pub kind: TaskKind,
    pub stage: Stage,
    /// The beginning of the stage.
    pub time: String,
    /// The BackupSchedule whose login the task uses.
    pub schedule: String,
    /// The VolumeBackup of a save.
    pub backup: String,
    /// The namespace of the Job.
    pub namespace: String,
    /// Empty lets the scheduler choose.
    pub node: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub enum TaskKind {
    Save,
    Prune,
    #[default]
    Check,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub enum Stage {
    /// The Job was created.
    Running,
    /// The node has room for the Job.
    Starting,
    #[default]
    Queued,
}

/// The state of the cleanups, or of the checks.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Upkeep {
    /// Empty stands for now.
    pub next_time: String,
    pub successes: u64,
    pub success_time: Option<String>,
    /// The failures since the last success, and the cause of the last.
    pub failures: u32,
    pub message: String,
}

impl Memory {
    /// Reads the status of a BackupRepository. A new one knows the backups that its spec names.
    ///
    /// # Errors
    /// If a field has the wrong type.
    pub fn of(repository: &Value) -> Result<Self, serde_json::Error> {
        let repository = BackupRepository::new(repository);
        if !repository.status().is_null() {
            return Memory::deserialize(repository.status());
        }
        let known = Option::deserialize(repository.spec().known_backups())?;
        Ok(Memory {
            backups: known.unwrap_or_default(),
            ..Memory::default()
        })
    }

    /// Returns the last backup that a schedule has taken of the claim with this uid.
    pub fn last(&self, schedule: &str, claim_uid: &str) -> Option<&Saved> {
        let mut all = self.backups.iter();
        all.rfind(|saved| saved.schedule == schedule && saved.claim_uid == claim_uid)
    }
}
