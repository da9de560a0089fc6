//! Notes the result of a repository's task: in its memory, in the VolumeBackup, and on the claim.
use super::{Owner, report::Report};
use crate::backup;
use backup_model::{
    memory::{MAX_REMEMBERED, Saved, Task, TaskKind, Upkeep, retry_delay_ms},
    views::{VolumeBackupSpec, VolumeBackupStatus},
};
use sampan_sdk::{
    controller::Object,
    pod_model::well_known::{LAST_BACKUP, NO_MOMENT},
    serde_json::json,
    time,
};

const CHECK_INTERVAL_MS: u64 = 24 * 3_600_000;

impl Owner<'_> {
    pub(super) fn note_result(&mut self, task: &Task, backup: Option<&Object>, result: Result<Report, String>) {
        let newest = self.newest_time();
        if let Ok(report) = &result {
            self.note_loss(&report.lost);
            self.memory.has_earlier_backups |= report.earlier > 0;
        }

        match (task.kind, backup) {
            (TaskKind::Save, None) => {}
            (TaskKind::Save, Some(backup)) => self.note_save(task, backup, result),
            (TaskKind::Check, _) => note(&mut self.memory.check, result.map(drop), self.now_ms, CHECK_INTERVAL_MS),
            (TaskKind::Prune, _) => {
                if result.is_ok() {
                    self.memory.expired.clear();
                }
                note(&mut self.memory.cleanup, result.map(drop), self.now_ms, 0);
            }
        }

        let time = self.newest_time();
        if let Some(claim) = self.claim.as_ref().filter(|_| time != newest) {
            self.plan
                .patch(claim, json!({"metadata": {"annotations": {LAST_BACKUP: time}}}));
        }
    }

    /// Returns the time of the present claim's last backup.
    fn newest_time(&self) -> Option<String> {
        let uid = self.claim.as_ref()?.uid();
        let newest = self.memory.backups.iter().rfind(|saved| saved.claim_uid == uid);
        newest.map(|saved| saved.time.clone())
    }

    fn note_loss(&mut self, ids: &[String]) {
        let lost = Vec::from_iter(self.memory.backups.extract_if(.., |saved| ids.contains(&saved.id)));
        let Some(Saved { id, time, .. }) = lost.last() else {
            return;
        };
        let loss = format!(
            "{} backup(s) are gone from the repository, of which the last was {id} of {time}",
            lost.len()
        );
        self.plan.warning(self.object, "BackupsLost", loss.clone());
        self.loss = Some(loss);
        // Whatever has deleted these may have deleted parts of the others.
        self.memory.check.next_time.clear();
    }

    fn note_save(&mut self, task: &Task, backup: &Object, result: Result<Report, String>) {
        let status = match result {
            Ok(Report { is_empty: true, .. }) => {
                self.note_empty(backup);
                json!({"phase": "Succeeded", "message": "the volume is empty, so nothing was saved"})
            }
            Ok(Report {
                saved: Some(saved),
                expired,
                retention_error,
                ..
            }) => {
                let id = saved.id.clone();
                let message = self.remember(task, backup, saved);
                self.expire(task, expired, retention_error);
                json!({"phase": "Succeeded", "backup": id, "message": message})
            }
            Ok(_) => json!({"phase": "Failed", "message": "restic has named no backup"}),
            Err(cause) => json!({"phase": "Failed", "message": self.with_remedy(cause)}),
        };
        self.plan.patch_status(backup, status);
    }

    /// Notes a save that has found no file, and so has left no snapshot.
    fn note_empty(&mut self, backup: &Object) {
        if self.memory.attempt == backup.uid() {
            self.memory.attempt.clear();
        }

        let claim_uid = VolumeBackupSpec::new(backup.spec()).claim_uid();
        let earlier = self.memory.backups.iter_mut();
        for saved in earlier.filter(|saved| saved.claim_uid == claim_uid) {
            saved.is_emptied = true;
        }
    }

    /// Returns the cause of a failed save, with the user's choices if no copy of one moment was possible.
    fn with_remedy(&self, cause: String) -> String {
        let details = cause
            .split_once(NO_MOMENT)
            .and_then(|(_, rest)| rest.split_once("\": "));
        match details {
            Some((_, why)) => backup::choices(why, &self.object.key.namespace, self.spec.claim_name()),
            None => cause,
        }
    }

    /// Adds a backup to those that should exist, and returns the words for it.
    fn remember(&mut self, task: &Task, backup: &Object, saved: Saved) -> String {
        let saved = Saved {
            time: time::format(backup.created_ms()),
            schedule: task.schedule.clone(),
            claim_uid: VolumeBackupSpec::new(backup.spec()).claim_uid().to_owned(),
            is_live: VolumeBackupStatus::new(backup.status()).live(),
            ..saved
        };
        let mut message = format!("saved as {}{}", saved.id, backup::manner(backup));
        if saved.series == backup.uid() {
            message += ". The volume has lost most of its data, so the earlier backups stay for good";
        }

        let memory = &mut self.memory;
        memory.backups.push(saved);
        memory
            .backups
            .drain(..memory.backups.len().saturating_sub(MAX_REMEMBERED));
        memory.claim_tags = self
            .claim
            .as_ref()
            .map_or_else(Vec::new, |claim| backup_model::tags::of(&claim.json));
        memory.node.clone_from(&task.node);
        memory.attempt.clear();
        // The repository answers again.
        for upkeep in [&mut memory.check, &mut memory.cleanup]
            .into_iter()
            .filter(|upkeep| upkeep.failures > 0)
        {
            upkeep.next_time.clear();
        }
        message
    }

    fn expire(&mut self, task: &Task, ids: Vec<String>, error: Option<String>) {
        let memory = &mut self.memory;
        if let Some(cause) = error {
            return note(&mut memory.cleanup, Err(cause), self.now_ms, 0);
        }
        if memory.expired_in != task.namespace {
            memory.expired.clear();
            memory.expired_in.clone_from(&task.namespace);
        }

        memory.backups.retain(|saved| !ids.contains(&saved.id));
        memory.expired.extend(ids);
        if memory.expired.is_empty() {
            memory.cleanup = Upkeep::default();
        }
    }
}

fn note(upkeep: &mut Upkeep, result: Result<(), String>, now_ms: u64, interval_ms: u64) {
    *upkeep = match result {
        Ok(()) => Upkeep {
            next_time: time::format(now_ms + interval_ms),
            successes: upkeep.successes + 1,
            success_time: Some(time::format(now_ms)),
            ..Upkeep::default()
        },
        Err(message) => Upkeep {
            next_time: time::format(now_ms + retry_delay_ms(upkeep.failures + 1)),
            failures: upkeep.failures + 1,
            message,
            ..std::mem::take(upkeep)
        },
    };
}
