//! Chooses a repository's next task, and follows its Job. No task starts while a pod of an earlier one runs.
use super::{Owner, report::Report};
use crate::{
    backup::SAVE,
    jobs::{self, CREATION_TIMEOUT_MS, JOBS, Outcome, TICK_MS},
    nodes,
    steps::has_ended,
};
use backup_model::{
    BACKUPS, NAMESPACE, REPOSITORIES, RESTORES, derived_name,
    memory::{Memory, Stage, Task, TaskKind, Upkeep},
    views::{VolumeBackupSpec, VolumeBackupStatus},
};
use sampan_sdk::{
    controller::{Key, Object, Query},
    serde_json::json,
    time,
    views::{Job, JobSpec, ObjectMeta, PodSpec, PodTemplateSpec},
};

/// The tasks that run on one node at a time. Each save needs room for a copy of its volume.
const MAX_PER_NODE: usize = 2;

/// The label by which the pods of a repository's tasks are found.
const REPOSITORY_LABEL: &str = "backup.sampan.dev/repository";

/// The seconds for which an ended Job stays if its repository was deleted.
const ORPHAN_SECONDS: u32 = 3600;

/// The longest requeue. Delays run on a monotonic clock, so this bounds how late a jump of the time is noticed.
const MAX_WAIT_MS: u64 = 600_000;

impl Owner<'_> {
    pub(super) fn choose_task(&mut self) {
        self.plan.requeue_after(&self.object.key, MAX_WAIT_MS);
        // The cleanup comes first, or frequent saves would keep it from running.
        let task = self
            .due_cleanup()
            .or_else(|| self.due_save())
            .or_else(|| self.due_check());
        let Some(task) = task else {
            return self.memory.progress.clear();
        };

        self.memory.tasks += 1;
        "waiting for other backups on the node".clone_into(&mut self.memory.progress);
        self.memory.task = Some(Task {
            time: time::format(self.now_ms),
            ..task
        });
    }

    fn due_save(&self) -> Option<Task> {
        let own = Query::in_namespace(BACKUPS, &self.object.key.namespace)
            .with_field("spec.repositoryName", self.object.name());
        let mut waiting = self.snapshot.list(&own);
        let awaits_save = |backup: &Object| VolumeBackupStatus::new(backup.status()).step() == SAVE;
        waiting.retain(|backup| awaits_save(backup) && !has_ended(backup) && !self.has_written(backup));
        waiting.sort_by_key(Object::created_ms);

        waiting.iter().find_map(|backup| {
            let schedule = VolumeBackupSpec::checked(backup.spec()).ok()?.schedule_name();
            Some(Task {
                kind: TaskKind::Save,
                namespace: self.settings(schedule)?.home.clone(),
                schedule: schedule.to_owned(),
                backup: backup.name().to_owned(),
                node: VolumeBackupStatus::new(backup.status()).node_name().to_owned(),
                ..Task::default()
            })
        })
    }

    /// Returns whether this plan has the result of a backup.
    fn has_written(&self, backup: &Object) -> bool {
        self.plan.writes.iter().any(|write| write.key == backup.key)
    }

    fn due_cleanup(&mut self) -> Option<Task> {
        // The old backups may be the only ones that can be read.
        if self.memory.expired.is_empty() || self.memory.check.failures > 0 {
            return None;
        }
        let wait_ms = self.wait_ms(&self.memory.cleanup);
        if wait_ms > 0 {
            self.plan.requeue_after(&self.object.key, wait_ms);
            return None;
        }

        let restores = self
            .snapshot
            .list(&Query::all(RESTORES).with_field("spec.source", &self.source()));
        if !restores.iter().all(has_ended) {
            return None;
        }
        self.upkeep(TaskKind::Prune, Some(&self.memory.expired_in))
    }

    fn due_check(&mut self) -> Option<Task> {
        if self.memory.backups.is_empty() || self.claim.is_none() {
            return None;
        }
        let wait_ms = self.wait_ms(&self.memory.check);
        if wait_ms > 0 {
            self.plan.requeue_after(&self.object.key, wait_ms);
            return None;
        }
        self.upkeep(TaskKind::Check, Some(NAMESPACE))
            .or_else(|| self.upkeep(TaskKind::Check, None))
    }

    fn wait_ms(&self, upkeep: &Upkeep) -> u64 {
        time::parse(&upkeep.next_time)
            .unwrap_or_default()
            .saturating_sub(self.now_ms)
    }

    /// Returns a task with the login of a schedule that runs restic in the namespace `home`, or else of any.
    fn upkeep(&self, kind: TaskKind, home: Option<&str>) -> Option<Task> {
        let mut schedules = self.schedules.iter();
        let (name, settings) = schedules.find(|(_, settings)| home.is_none_or(|home| settings.home == home))?;
        let node = Some(&self.memory.node).filter(|node| nodes::is_ready(node, self.snapshot));
        Some(Task {
            kind,
            schedule: name.clone(),
            namespace: settings.home.clone(),
            node: node.cloned().unwrap_or_default(),
            ..Task::default()
        })
    }

    pub(super) fn follow_task(&mut self) {
        let Some(mut task) = self.memory.task.take() else {
            return;
        };
        let backup = self
            .snapshot
            .get(&Key::new(BACKUPS, &self.object.key.namespace, &task.backup));
        let backup = backup.filter(|backup| !has_ended(backup));
        // Whoever may write the status could name any namespace.
        let home = if task.namespace == NAMESPACE {
            NAMESPACE
        } else {
            &self.object.key.namespace
        };
        let key = Key::new(JOBS, home, &self.job_name(task.kind));
        let job = self.snapshot.get(&key);

        let result = match self.advance(&mut task, &key, job.as_ref(), backup.as_ref()) {
            Ok(Outcome::Pending(progress)) => {
                self.plan.requeue_after(&self.object.key, TICK_MS);
                self.memory.progress = progress;
                self.memory.task = Some(task);
                return;
            }
            Ok(Outcome::Succeeded(message)) => Ok(Report::parse(&message)),
            Err(cause) => Err(cause),
        };
        job.iter().for_each(|job| self.plan.delete(job));
        self.note_result(&task, backup.as_ref(), result);
    }

    fn job_name(&self, kind: TaskKind) -> String {
        let distinction = format!("{} {}", self.object.uid(), self.memory.tasks);
        format!(
            "{}-{}",
            derived_name(self.spec.claim_name(), &distinction),
            step_of(kind)
        )
    }

    fn advance(
        &mut self,
        task: &mut Task,
        key: &Key,
        job: Option<&Object>,
        backup: Option<&Object>,
    ) -> Result<Outcome, String> {
        if task.kind == TaskKind::Save && backup.is_none() {
            return Err("the backup was cancelled".to_owned());
        }
        let elapsed_ms = self
            .now_ms
            .saturating_sub(time::parse(&task.time).unwrap_or(self.now_ms));
        let what = match task.kind {
            TaskKind::Save => "restic",
            TaskKind::Prune => "the cleanup",
            TaskKind::Check => "the check",
        };

        match (task.stage, job) {
            (Stage::Queued, _) => {
                if let Some(obstacle) = self.obstacle(task) {
                    return Ok(Outcome::Pending(obstacle));
                }
                task.stage = Stage::Starting;
                task.time = time::format(self.now_ms);
            }
            (Stage::Starting, _) if elapsed_ms > CREATION_TIMEOUT_MS => {
                return Err(jobs::refused(&format!("the Job {}", key.name), &key.namespace));
            }
            (Stage::Starting, _) => {
                self.create_job(task, key, backup)?;
                task.stage = Stage::Running;
            }
            (Stage::Running, None) => return Err(format!("the Job {} was deleted", key.name)),
            (Stage::Running, Some(job)) => {
                let outcome = jobs::observe(job, what, elapsed_ms, self.snapshot)?;
                if let Some(backup) =
                    backup.filter(|_| matches!(outcome, Outcome::Pending(_)) && jobs::has_started(job, self.snapshot))
                {
                    self.plan.patch_status(backup, json!({"runningStep": SAVE}));
                }
                return Ok(outcome);
            }
        }
        Ok(Outcome::Pending(format!("starting {what}")))
    }

    /// Returns the value of the label of this repository's pods. It is the same for a later object of this name.
    fn label(&self) -> String {
        derived_name(self.object.name(), &self.object.key.namespace)
    }

    /// Returns what a task has to wait for.
    fn obstacle(&self, task: &Task) -> Option<String> {
        let labels = json!({REPOSITORY_LABEL: self.label()});
        let pods = |namespace: &str| {
            self.snapshot
                .list(&Query::in_namespace("pods", namespace).matching_labels(&labels))
        };
        // restic's locks keep a pod on a node that is cut off from doing harm.
        let may_run = |pod: &&Object| !pod.is_finished() && jobs::lost_node(pod, self.snapshot).is_none();
        if let Some(pod) = [NAMESPACE, &self.object.key.namespace]
            .map(pods)
            .concat()
            .iter()
            .find(may_run)
        {
            return Some(format!("waiting for the end of the pod {}", pod.name()));
        }

        let rank = |task: &Task, key: &Key| (task.stage, task.time.clone(), key.namespace.clone(), key.name.clone());
        let is_ahead = |other: &&Object| {
            let own = Memory::of(&other.json).ok().and_then(|memory| memory.task);
            own.is_some_and(|own| {
                own.namespace == task.namespace && rank(&own, &other.key) < rank(task, &self.object.key)
            })
        };
        let busy = Query::all(REPOSITORIES)
            .having_field("status.task.kind")
            .with_field("status.task.node", &task.node);
        let ahead = self
            .snapshot
            .list(&busy.only(&["status.task"]))
            .iter()
            .filter(is_ahead)
            .count();
        (ahead >= MAX_PER_NODE).then(|| "waiting for other backups on the node".to_owned())
    }

    fn create_job(&mut self, task: &Task, key: &Key, backup: Option<&Object>) -> Result<(), String> {
        let settings = self
            .settings(&task.schedule)
            .filter(|settings| settings.home == key.namespace);
        let settings = settings.ok_or("its schedule has changed")?.clone();
        let (mut pod, annotations) = self.pod(task, &settings, backup)?;
        if !task.node.is_empty() {
            // restic takes a lock for stale if its host is the own one, and its process is gone.
            pod[PodSpec::HOSTNAME] = derived_name("restic", &format!("{} {}", self.label(), task.node)).into();
            pod[PodSpec::NODE_NAME] = task.node.as_str().into();
        }
        backup_model::job::tolerate_taints(&mut pod);

        let mut job = jobs::manifest(key, step_of(task.kind), pod, self.snapshot);
        let spec = &mut job[Job::SPEC];
        let metadata = &mut spec[JobSpec::TEMPLATE][PodTemplateSpec::METADATA];
        metadata[ObjectMeta::LABELS][REPOSITORY_LABEL] = self.label().into();
        metadata[ObjectMeta::ANNOTATIONS] = annotations;
        spec[JobSpec::ACTIVE_DEADLINE_SECONDS] = settings.timeout_seconds.into();
        spec[JobSpec::TTL_SECONDS_AFTER_FINISHED] = ORPHAN_SECONDS.into();
        self.plan.apply(self.snapshot, job)
    }
}

fn step_of(kind: TaskKind) -> &'static str {
    match kind {
        TaskKind::Save => SAVE,
        TaskKind::Prune => "prune",
        TaskKind::Check => "check",
    }
}
