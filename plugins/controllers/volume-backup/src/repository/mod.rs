//! The owner of one repository of restic. It runs saves, cleanups and checks in turn, and remembers which backups should exist.
//!
//! `turns` chooses the next task and follows its Job, `pods` has what each task runs, and `results` notes what it has found.
mod pods;
mod report;
mod results;
mod turns;

use crate::{
    settings::{self, Settings},
    steps::{CLAIMS, set_ready},
};
use backup_model::{LOST, SCHEDULES, memory::Memory, views::BackupRepositorySpec};
use sampan_sdk::{
    controller::{Key, Object, Plan, Query, Snapshot},
    serde_json::json,
};

/// One reconciliation of a BackupRepository.
struct Owner<'a> {
    object: &'a Object,
    spec: BackupRepositorySpec<'a>,
    claim: Option<Object>,
    /// The schedules of the namespace that have the repository's URL, by name.
    schedules: Vec<(String, Settings)>,
    memory: Memory,
    /// The report of a loss that nobody has acknowledged.
    loss: Option<String>,
    snapshot: &'a dyn Snapshot,
    now_ms: u64,
    plan: Plan,
}

pub fn reconcile(object: &Object, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
    let namespace = &object.key.namespace;
    let spec = BackupRepositorySpec::checked(object.spec()).map_err(|error| format!("spec: {error}"))?;
    if !settings::is_name(spec.claim_name()) {
        return Err("spec.claimName is no name of a claim".to_owned());
    }
    let schedules = snapshot.list(&Query::in_namespace(SCHEDULES, namespace).only(&["spec"]));
    let schedules = schedules.iter().filter_map(|schedule| {
        let settings = Settings::of(schedule, snapshot).ok()?;
        (settings.repository.url == spec.url()).then(|| (schedule.name().to_owned(), settings))
    });
    let mut owner = Owner {
        object,
        claim: snapshot.get(&Key::new(CLAIMS, namespace, spec.claim_name())),
        schedules: schedules.collect(),
        spec,
        memory: Memory::of(&object.json).map_err(|error| format!("status: {error}"))?,
        loss: object.annotation(LOST).map(str::to_owned),
        snapshot,
        now_ms,
        plan: Plan::default(),
    };

    owner.follow_task();
    if owner.memory.task.is_none() {
        owner.choose_task();
    }
    Ok(owner.finish())
}

impl Owner<'_> {
    /// Returns `NAMESPACE/CLAIM`.
    fn source(&self) -> String {
        format!("{}/{}", self.object.key.namespace, self.spec.claim_name())
    }

    fn settings(&self, schedule: &str) -> Option<&Settings> {
        let found = self.schedules.iter().find(|(name, _)| name == schedule);
        found.map(|(_, settings)| settings)
    }

    fn finish(mut self) -> Plan {
        let is_needless = self.schedules.is_empty() || self.memory.backups.is_empty();
        if is_needless && self.claim.is_none() && self.memory.task.is_none() && self.loss.is_none() {
            self.plan.delete(self.object);
            return self.plan;
        }

        let mut status = json!(self.memory);
        status["lastBackupTime"] = json!(self.memory.backups.last().map(|saved| &saved.time));
        let problem = self.problem();
        self.plan
            .patch(self.object, json!({"metadata": {"annotations": {LOST: self.loss}}}));
        self.plan.patch_status(self.object, status);
        let usual = if self.memory.backups.is_empty() {
            "NoBackup"
        } else {
            "Healthy"
        };
        set_ready(self.object, problem, usual, self.now_ms, &mut self.plan);
        self.plan
    }

    fn problem(&self) -> Option<(&'static str, String)> {
        let Key { namespace, name, .. } = &self.object.key;
        let claim = self.spec.claim_name();
        let check = &self.memory.check;
        let cleanup = &self.memory.cleanup;
        if let Some(loss) = &self.loss {
            let message = format!(
                "claim {claim}: {loss}. Find out what deletes files at {}, and then run \
                 `sampan annotate backuprepository {name} -n {namespace} {LOST}-`",
                self.spec.url()
            );
            Some(("BackupsLost", message))
        } else if self.schedules.is_empty() || self.claim.is_none() {
            None
        } else if check.failures > 0 {
            Some((
                "CheckFailed",
                format!("claim {claim}: its backups cannot be read back: {}", check.message),
            ))
        } else if cleanup.failures > 0 {
            Some((
                "CleanupFailed",
                format!("claim {claim}: old backups were not removed: {}", cleanup.message),
            ))
        } else {
            None
        }
    }
}
