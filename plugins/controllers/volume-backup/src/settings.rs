//! The settings of a schedule, from its own spec or from its ClusterBackupSchedule.
//!
//! Tenants can write the objects of their namespace. So all that decides what runs beside an administrator's login, such as the
//! image and the URL, is read from the ClusterBackupSchedule each time.
use crate::{command::Before, steps};
use backup_model::{API_VERSION, CLUSTER_SCHEDULES, NAMESPACE, job::Repository, views::BackupScheduleSpec};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Query, Snapshot},
    serde_json::json,
    views::{LabelSelector, OwnerReference},
};
use serde::Deserialize;
use std::collections::BTreeMap;

/// With the usual settings, a liveness probe takes twice as long to fail.
const DEFAULT_MAX_PAUSE_SECONDS: u64 = 10;

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Settings {
    pub claim_names: Vec<String>,
    selector: Option<Value>,
    pub schedule: String,
    pub time_zone: Option<String>,
    pub repository: Repository,
    pub keep: BTreeMap<String, u32>,
    pub before: Option<Before>,
    pub use_snapshot: String,
    pub timeout_seconds: u64,
    pub max_pause_seconds: u64,
    /// The only namespace of a ClusterBackupSchedule.
    pub namespace: Option<String>,
    /// The name of a ClusterBackupSchedule's BackupSchedules, if it is not its own.
    pub schedule_name: Option<String>,
    /// The namespace that has the repository's Secret, and in which restic runs.
    #[serde(skip)]
    pub home: String,
}

impl Settings {
    /// Returns the settings of a BackupSchedule.
    pub fn of(schedule: &Object, snapshot: &dyn Snapshot) -> Result<Self, String> {
        let Some(name) = BackupScheduleSpec::new(schedule.spec()).cluster_schedule() else {
            return Self::read(schedule, &schedule.key.namespace);
        };
        let settings = Self::of_cluster(name, &schedule.key.namespace, snapshot)?;
        if settings.schedule_name.as_deref().unwrap_or(name) != schedule.name() {
            return Err(format!(
                "the ClusterBackupSchedule {name} is for a schedule of another name"
            ));
        }
        Ok(settings)
    }

    /// Returns the settings that a ClusterBackupSchedule has for a namespace.
    pub fn of_cluster(name: &str, namespace: &str, snapshot: &dyn Snapshot) -> Result<Self, String> {
        let found = snapshot.get(&Key::new(CLUSTER_SCHEDULES, "", name));
        let settings = found.map(|found| Self::read(&found, NAMESPACE)).transpose()?;
        let covers = |settings: &Self| settings.namespace.as_ref().is_none_or(|own| own == namespace);
        settings
            .filter(covers)
            .ok_or_else(|| format!("there is no ClusterBackupSchedule {name} for the namespace {namespace}"))
    }

    pub fn read(object: &Object, home: &str) -> Result<Self, String> {
        let mut settings: Self = steps::spec(object)?;
        home.clone_into(&mut settings.home);
        settings
            .repository
            .url
            .truncate(settings.repository.url.trim_end_matches('/').len());
        if settings.max_pause_seconds == 0 {
            settings.max_pause_seconds = DEFAULT_MAX_PAUSE_SECONDS;
        }
        Ok(settings)
    }

    pub fn is_for_all_namespaces(&self) -> bool {
        self.home == NAMESPACE && self.namespace.is_none()
    }

    /// Returns the selected claims among some, without those that only last as long as a pod, a backup or a restore.
    pub fn select(&self, among: &Query, snapshot: &dyn Snapshot) -> Vec<Object> {
        let is_passing = |owner: OwnerReference<'_>| owner.api_version() == API_VERSION || owner.kind() == "Pod";
        let matches = |claim: &Object| {
            self.selector.as_ref().is_some_and(|selector| {
                let is_empty = |field: &Value| field.is_null() || *field == json!({}) || *field == json!([]);
                let selects_all = is_empty(&selector[LabelSelector::MATCH_LABELS])
                    && is_empty(&selector[LabelSelector::MATCH_EXPRESSIONS]);
                (selects_all || claim.matches(selector)) && !claim.metadata().owner_references().iter().any(is_passing)
            })
        };

        let mut claims = snapshot.list(&among.clone().only(&["metadata", "status.phase"]));
        claims.retain(|claim| !claim.is_deleting() && claim.key.namespace != NAMESPACE);
        claims.retain(|claim| self.claim_names.contains(&claim.key.name) || matches(claim));
        claims
    }
}

/// Returns whether a text can be the name of a claim, and so leads to no other's repository as a part of a URL.
pub fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-.".contains(&byte);
    text.bytes().all(is_allowed) && text.starts_with(|first: char| first.is_ascii_alphanumeric())
}
