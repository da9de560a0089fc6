//! Views of the kinds of backups, with the fields that are read one by one. [`crate::memory`] has the status of a BackupRepository.
//!
//! `kernel/cli/commands/src/commands/volume/backup/definitions.yaml` has schemas for the specs that users write.
use object_views::List;
use serde_json::Value;

object_views::declare! {
    /// A BackupSchedule or a ClusterBackupSchedule.
    BackupSchedule {
        spec: BackupScheduleSpec<'a>;
        status: BackupScheduleStatus<'a>;
    }

    BackupScheduleSpec {
        /// The times, as in a CronJob.
        schedule: Option<&'a str>;
        claim_names: List<'a, &'a str> = "claimNames";
        repository: RepositorySettings<'a>;
        /// The ClusterBackupSchedule whose settings count in place of a BackupSchedule's own.
        cluster_schedule: Option<&'a str> = "clusterSchedule";
        /// The only namespace of a ClusterBackupSchedule.
        namespace: Option<&'a str>;
        /// The name of the BackupSchedule in that namespace.
        schedule_name: Option<&'a str> = "scheduleName";
    }

    /// The field `repository` of a schedule or a restore. [`crate::job::Repository`] makes pods from it.
    RepositorySettings {
        url: &'a str;
        secret_name: &'a str = "secretName";
        run_as_user: Option<i64> = "runAsUser";
    }

    BackupScheduleStatus {
        observed_generation: Option<i64> = "observedGeneration";
        /// The URL of the repositories that the records are about.
        url: Option<&'a str>;
        claims: List<'a, ClaimRecord<'a>>;
        overdue: Overdue<'a>;
    }

    /// What a schedule has recorded about one claim.
    ClaimRecord {
        name: &'a str;
        uid: &'a str;
        /// The generation of the schedule at the last attempt that has ended.
        generation: i64;
        /// The failures since the last success.
        failures: i64;
        message: &'a str;
        /// The id of the last backup that exists.
        last_backup: &'a str = "lastBackup";
        last_backup_time: &'a str = "lastBackupTime";
        /// Empty unless a backup, or the repository's work after it, is due or runs.
        progress: &'a str;
    }

    /// The claim whose backup is the first to be overdue, and when.
    Overdue {
        claim_name: &'a str = "claimName";
        time: &'a str;
    }
}

object_views::declare! {
    /// The repository of one claim.
    BackupRepository {
        spec: BackupRepositorySpec<'a>;
        status: &'a Value;
    }

    BackupRepositorySpec {
        url: &'a str;
        claim_name: &'a str = "claimName";
        /// The backups that the schedule knew of when it created the object.
        known_backups: &'a Value = "knownBackups";
    }
}

object_views::declare! {
    VolumeBackupSpec {
        claim_name: &'a str = "claimName";
        claim_uid: &'a str = "claimUid";
        repository_name: &'a str = "repositoryName";
        schedule_name: &'a str = "scheduleName";
        schedule_generation: i64 = "scheduleGeneration";
    }

    VolumeBackupStatus {
        step: &'a str;
        /// The step whose pod has started.
        running_step: &'a str = "runningStep";
        message: &'a str;
        node_name: &'a str = "nodeName";
        /// restic reads the files in use.
        live: bool;
        /// restic reads the snapshot of a CSI driver.
        from_snapshot: bool = "fromSnapshot";
        /// The schedule has a command, but no pod used the claim.
        command_skipped: bool = "commandSkipped";
        /// The id of the backup; null until it is saved, and for an empty volume.
        backup: &'a Value;
    }
}

object_views::declare! {
    /// Restores a backup into a new volume, and binds that to a claim.
    VolumeRestore {
        spec: VolumeRestoreSpec<'a>;
        status: VolumeRestoreStatus<'a>;
    }

    VolumeRestoreSpec {
        /// The `NAMESPACE/CLAIM` that was backed up.
        source: &'a str;
        backup: &'a str;
        /// The restore needs a [`crate::permit`] from an administrator.
        has_permit: bool = "hasPermit";
    }

    VolumeRestoreStatus {
        phase: &'a str;
        message: &'a str;
        /// The volume that restic has filled.
        volume_name: &'a str = "volumeName";
        /// The volume that the claim had before, which is kept.
        previous_volume_name: Option<&'a str> = "previousVolumeName";
        /// The owners whose files now belong to restic's user.
        changed_owners: &'a str = "changedOwners";
    }

    /// The fields with which the status of a VolumeBackup or a VolumeRestore records its current step.
    StepStatus {
        /// Empty before the first step.
        step: &'a str;
        step_time: &'a str = "stepTime";
    }
}
