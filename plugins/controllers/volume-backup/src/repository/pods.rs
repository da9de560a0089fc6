//! The pods of a repository's tasks.
use super::{Owner, report::ids};
use crate::{backup::COPY, settings::Settings, steps};
use backup_model::{
    NAMESPACE, job,
    memory::{Task, TaskKind},
    tags,
    views::{VolumeBackupSpec, VolumeBackupStatus},
};
use sampan_sdk::{Value, controller::Object, pod_model::well_known::MAX_PAUSE, serde_json::json};

/// Each check reads one of so many parts of the data.
const CHECKED_PARTS: u64 = 30;

impl Owner<'_> {
    /// Returns the spec and the annotations of a task's pod.
    pub(super) fn pod(
        &mut self,
        task: &Task,
        settings: &Settings,
        backup: Option<&Object>,
    ) -> Result<(Value, Value), String> {
        let run = |script, arguments: &[String]| settings.repository.pod(&self.source(), script, arguments);
        let (mut pod, annotations) = match (task.kind, backup) {
            (TaskKind::Save, Some(backup)) => self.save_pod(task, settings, backup)?,
            (TaskKind::Prune, _) => (run(include_str!("prune.sh"), &ids(&self.memory.expired)), json!({})),
            _ => {
                let part = format!("{}/{CHECKED_PARTS}", self.memory.check.successes % CHECKED_PARTS + 1);
                (run(include_str!("check.sh"), &[part]), json!({}))
            }
        };

        let known = Vec::from_iter(self.memory.backups.iter().map(|saved| &saved.id));
        job::set_variable(&mut pod, "KNOWN", &ids(&known).join(" "));
        Ok((pod, annotations))
    }

    fn save_pod(&mut self, task: &Task, settings: &Settings, backup: &Object) -> Result<(Value, Value), String> {
        let claim_uid = VolumeBackupSpec::new(backup.spec()).claim_uid();
        let claim = self.claim.as_ref().filter(|claim| claim.uid() == claim_uid);
        let claim = claim.ok_or("the claim was deleted")?;

        let status = VolumeBackupStatus::new(backup.status());
        let is_live = status.live();
        let is_snapshot = status.from_snapshot();
        let is_copy = !is_live && !is_snapshot;

        let schedule = format!("{}{}", tags::SCHEDULE, task.schedule);

        let all = tags::of(&claim.json)
            .into_iter()
            .chain([schedule])
            .chain(is_live.then(|| tags::LIVE.to_owned()));
        let mut arguments = Vec::from_iter(all.map(|tag| format!("--tag={tag}")));
        // Each file of a copy has a new inode, so the last backup would tell restic nothing.
        arguments.extend(is_copy.then(|| "--force".to_owned()));
        let mut pod = settings
            .repository
            .pod(&self.source(), include_str!("save.sh"), &arguments);

        let mut name = if is_snapshot {
            steps::child(backup, COPY)
        } else {
            claim.name().to_owned()
        };
        if settings.home == NAMESPACE {
            name = format!("{}/{name}", claim.key.namespace);
        }
        job::mount(&mut pod, &name, true);

        self.set_save_variables(&mut pod, task, settings, backup, claim_uid);

        let max_pause = is_copy.then(|| settings.max_pause_seconds.to_string());
        Ok((pod, json!({MAX_PAUSE: max_pause})))
    }

    /// Tells `save.sh` what the earlier saves have left, and notes this attempt.
    fn set_save_variables(
        &mut self,
        pod: &mut Value,
        task: &Task,
        settings: &Settings,
        backup: &Object,
        claim_uid: &str,
    ) {
        let memory = &mut self.memory;
        let retries = !memory.attempt.is_empty() || memory.cleanup.failures > 0;
        if memory.attempt.is_empty() {
            backup.uid().clone_into(&mut memory.attempt);
        }

        // Until the last cleanup has succeeded, restic could count snapshots that are no backups.
        let keep = settings.keep.iter().filter(|_| memory.expired.is_empty());
        let keep = Vec::from_iter(keep.map(|(unit, count)| format!("--keep-{unit}={count}")));
        let last = memory.last(&task.schedule, claim_uid).cloned().unwrap_or_default();
        let series = if last.is_emptied { backup.uid() } else { &last.series };
        let own_tags = format!("{}{claim_uid},{}{}", tags::CLAIM, tags::SCHEDULE, task.schedule);

        let variables = [
            ("KEEP", keep.join(" ")),
            ("OWN_TAGS", own_tags),
            ("ATTEMPT", memory.attempt.clone()),
            ("RETRIES", if retries { "yes" } else { "" }.to_owned()),
            ("LAST_SIZE", last.kibibytes.to_string()),
            ("SERIES", series.to_owned()),
            ("NEW_SERIES", backup.uid().to_owned()),
        ];
        for (name, value) in variables {
            job::set_variable(pod, name, &value);
        }
    }
}
