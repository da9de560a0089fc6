//! The names and the Jobs on which `sampan volume backup`, `sampan volume restore` and the controller `volume-backup` agree.
use object_views::{ObjectMeta, metadata_of};

pub mod job;
pub mod memory;
pub mod tags;
pub mod views;

pub const GROUP: &str = "backup.sampan";
pub const API_VERSION: &str = "backup.sampan/v1";

pub const SCHEDULES: &str = "backupschedules.backup.sampan";
pub const CLUSTER_SCHEDULES: &str = "clusterbackupschedules.backup.sampan";
pub const REPOSITORIES: &str = "backuprepositories.backup.sampan";
pub const BACKUPS: &str = "volumebackups.backup.sampan";
pub const RESTORES: &str = "volumerestores.backup.sampan";

/// The name of the controller, and of its slot.
pub const PLUGIN: &str = "volume-backup";

/// The label of all pods that back up or restore, by which a NetworkPolicy can select them.
pub const POD_LABEL: &str = pod_model::well_known::BACKUP_STEP;

/// The namespace with the logins of administrators, in which restic runs with these.
pub const NAMESPACE: &str = pod_model::claims::BACKUP_NAMESPACE;

/// With the value `true`, this annotation of a claim accepts backups that mix several moments.
pub const LIVE: &str = "backup.sampan.dev/live";

/// The annotation of a BackupRepository that reports a loss. Its removal acknowledges that.
pub const LOST: &str = "backup.sampan.dev/lost";

/// The annotation of a restore's ConfigMap in [`NAMESPACE`], with the `NAMESPACE/NAME` of the VolumeRestore.
pub const PERMITS: &str = "backup.sampan.dev/permits";

/// Returns the name of the BackupRepository of a claim.
pub fn repository_name(url: &str, claim: &str) -> String {
    derived_name(claim, url.trim_end_matches('/'))
}

/// Returns the ConfigMap that lets a VolumeRestore run in [`NAMESPACE`], and owns its objects there. No tenant can create it.
pub fn permit(namespace: &str, name: &str, uid: &str) -> serde_json::Value {
    serde_json::json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {
        "namespace": NAMESPACE, "name": permit_name(uid), "annotations": {PERMITS: format!("{namespace}/{name}")}}})
}

pub fn permit_name(uid: &str) -> String {
    format!("restore-{uid}")
}

/// Returns the spec of the BackupSchedule that stands for a ClusterBackupSchedule in a namespace.
pub fn delegating_spec(cluster_schedule: &serde_json::Value) -> serde_json::Value {
    let metadata = metadata_of(cluster_schedule).json();
    let times = views::BackupSchedule::new(cluster_schedule).spec().schedule();
    serde_json::json!({"clusterSchedule": metadata[ObjectMeta::NAME], "clusterGeneration": metadata[ObjectMeta::GENERATION],
        "schedule": times})
}

/// The part of a derived name that is taken from its base. With the rest it fits into the 63 bytes of a label.
const MAX_BASE: usize = 36;

/// Returns a name that begins like `base`, and differs for each `distinction`.
pub fn derived_name(base: &str, distinction: &str) -> String {
    // FNV-1a
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    let hash = base
        .bytes()
        .chain(distinction.bytes())
        .fold(0xcbf2_9ce4_8422_2325, step);
    let start: String = base.chars().take(MAX_BASE).collect();
    let start = start.replace('.', "-");
    format!("{}-{:010x}", start.trim_end_matches('-'), hash >> 24)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_stay_distinct_and_fit_into_a_label() {
        let long = "data.".repeat(40);
        let [one, other] = ["a", "b"].map(|end| derived_name(&format!("{long}{end}"), "1"));
        assert_ne!(one, other);
        assert_ne!(one, derived_name(&format!("{long}a"), "2"));
        assert!(one.len() + "-command".len() <= 63 && !one.contains('.'), "{one}");
    }
}
