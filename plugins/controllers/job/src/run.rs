//! An unfinished Job: counts its pods, and decides whether it ends.
use crate::{
    conditions::Verdict,
    failure_policy::{self, Failure},
    indexes::Indexes,
    pod::{self, Failures},
    success_policy,
    tracking::{MAX_BATCH, has_ended, is_tracked, release, track},
};
use sampan_sdk::{
    controller::{Object, Plan},
    time,
    views::{ContainerStatus, JobSpec, JobStatus, PodStatus},
};
use std::collections::BTreeSet;

/// The default of `backoffLimit`, and the one with `backoffLimitPerIndex`.
const BACKOFF_LIMIT: i64 = 6;
const NO_BACKOFF_LIMIT: i64 = i32::MAX as i64;

/// An unfinished Job and its pods.
pub struct Run<'a> {
    pub job: &'a Object,
    pub now_ms: u64,
    /// How many pods must succeed; `None` for a work queue, which ends after the first success.
    pub completions: Option<i64>,
    pub is_indexed: bool,
    /// True if deleted pods fail, and are replaced, only once they have ended.
    pub awaits_end: bool,
    /// Pods that are neither deleted nor have ended.
    pub active: Vec<&'a Object>,
    /// Deleted pods that have not ended.
    pub terminating: Vec<&'a Object>,
    pub succeeded: Vec<&'a Object>,
    pub failed: Vec<FailedPod<'a>>,
    pub completed_indexes: Indexes,
    /// The indexes that are not tried again, if the Job has a `backoffLimitPerIndex`.
    pub failed_indexes: Option<Indexes>,
}

/// A failed pod, and what its failure means.
pub struct FailedPod<'a> {
    pub pod: &'a Object,
    pub failure: Failure,
}

/// The pods that a plan deletes and creates.
#[derive(Default)]
pub struct Change<'a> {
    pub deleted: Vec<&'a Object>,
    /// The completion index of each new pod, if the Job is indexed.
    pub created: Vec<Option<i64>>,
}

/// The counters of the status after a plan.
pub struct Counters {
    pub succeeded: i64,
    pub failed: i64,
    /// True if all pods that have ended are counted.
    pub is_complete: bool,
}

impl<'a> Run<'a> {
    pub fn new(job: &'a Object, pods: &'a [Object], now_ms: u64) -> Self {
        let spec = JobSpec::new(job.spec());
        // The default is 1 if neither `completions` nor `parallelism` is set.
        let completions = spec.completions().or_else(|| spec.parallelism().is_none().then_some(1));
        let mut run = Run {
            job,
            now_ms,
            completions,
            // Older builds accepted indexed Jobs without completions.
            is_indexed: spec.completion_mode() == "Indexed" && completions.is_some(),
            awaits_end: spec.pod_replacement_policy() == Some("Failed") || spec.pod_failure_policy().is_set(),
            active: Vec::new(),
            terminating: Vec::new(),
            succeeded: Vec::new(),
            failed: Vec::new(),
            completed_indexes: Indexes::default(),
            failed_indexes: None,
        };

        pods.iter().for_each(|pod| run.add(pod));
        run.completed_indexes = run
            .recorded_indexes(run.status().completed_indexes())
            .with(run.succeeded.iter().filter_map(|pod| run.index(pod)));
        run.failed_indexes = run.given_up();
        run
    }

    pub fn spec(&self) -> JobSpec<'a> {
        JobSpec::new(self.job.spec())
    }

    /// Returns the status before the plan.
    pub fn status(&self) -> JobStatus<'a> {
        JobStatus::new(self.job.status())
    }

    fn add(&mut self, pod: &'a Object) {
        let is_deleting = pod.is_deleting();
        let has_ended = has_ended(pod);
        if is_deleting && !has_ended {
            self.terminating.push(pod);
        }
        if is_deleting && !is_tracked(pod) {
            // The pod was already counted, or was deleted as superfluous.
            return;
        }

        if pod.phase() == "Succeeded" {
            self.succeeded.push(pod);
        } else if has_ended || (is_deleting && !self.awaits_end) {
            let failure = failure_policy::of(self.job, pod);
            self.failed.push(FailedPod { pod, failure });
        } else if !is_deleting {
            self.active.push(pod);
        }
    }

    /// Returns the completion index of a pod, if the Job is indexed and has that index.
    pub fn index(&self, pod: &Object) -> Option<i64> {
        let completions = self.completions.filter(|_| self.is_indexed)?;
        pod::index(pod).filter(|index| *index < completions)
    }

    fn recorded_indexes(&self, text: &str) -> Indexes {
        Indexes::parse(text, self.completions.unwrap_or(0))
    }

    /// Returns the indexes that have failed for good: by `podFailurePolicy`, or by their number of failures.
    fn given_up(&self) -> Option<Indexes> {
        let limit = self.spec().backoff_limit_per_index();
        let limit = limit.filter(|_| self.is_indexed)?;
        let is_last = |failed: &&FailedPod<'_>| match failed.failure {
            Failure::FailIndex => true,
            Failure::Ignore => false,
            Failure::Count | Failure::FailJob(_) => Failures::before(failed.pod).counted >= limit,
        };
        let tracked = self.failed.iter().filter(|failed| is_tracked(failed.pod));
        let indexes = tracked.filter(is_last).filter_map(|failed| self.index(failed.pod));
        let recorded = self.status().failed_indexes().unwrap_or_default();
        Some(self.recorded_indexes(recorded).with(indexes))
    }

    /// Returns whether a pod counts as a success or failure of the Job. In an indexed Job it needs an index.
    fn has_place(&self, pod: &Object) -> bool {
        !self.is_indexed || self.index(pod).is_some()
    }

    fn counts(&self, failed: &FailedPod<'_>) -> bool {
        failed.failure != Failure::Ignore && self.has_place(failed.pod)
    }

    /// Returns a counter of the status, but at least `released`, the number of pods without the finalizer. The status already
    /// counts those, except for the pods of older builds, which never had the finalizer.
    fn recorded(counter: i64, released: usize) -> i64 {
        counter.max(whole(released))
    }

    fn recorded_successes(&self) -> i64 {
        let released = self.succeeded.iter().filter(|pod| !is_tracked(pod));
        Self::recorded(self.status().succeeded(), released.count())
    }

    fn recorded_failures(&self) -> i64 {
        let released = self.failed.iter().filter(|failed| !is_tracked(failed.pod));
        Self::recorded(
            self.status().failed(),
            released.filter(|failed| self.counts(failed)).count(),
        )
    }

    /// Returns how many pods, or indexes, have succeeded.
    pub fn successes(&self) -> i64 {
        if self.is_indexed {
            return self.completed_indexes.total();
        }
        let new = self.succeeded.iter().filter(|pod| is_tracked(pod)).count();
        self.recorded_successes() + whole(new)
    }

    fn failures(&self) -> i64 {
        let new = self.failed.iter().filter(|failed| is_tracked(failed.pod));
        self.recorded_failures() + whole(new.filter(|failed| self.counts(failed)).count())
    }

    pub fn is_suspended(&self) -> bool {
        self.spec().suspend()
    }

    pub fn decide(&self, plan: &mut Plan) {
        let decided = Verdict::recorded(self.job).or_else(|| self.verdict());
        let change = if decided.is_some() {
            Change {
                deleted: self.active.iter().copied().take(MAX_BATCH).collect(),
                ..Change::default()
            }
        } else {
            if let Some(deadline) = self.deadline() {
                plan.requeue_after(&self.job.key, deadline.saturating_sub(self.now_ms));
            }
            let results = self.results(None, &Change::default());
            if results.iter().any(|(pod, ..)| pod.is_deleting()) {
                // This plan only releases the deleted pods, since a client may wait for them to go. A refused new pod would fail
                // the whole plan.
                Change::default()
            } else {
                self.scale(plan)
            }
        };

        let verdict = decided.or_else(|| self.completion(&change));
        let counters = self.count(plan, verdict.as_ref(), &change);
        self.report(plan, verdict.as_ref(), &change, &counters);
    }

    /// Returns the verdict of a Job that fails, or that succeeds by its `successPolicy`.
    fn verdict(&self) -> Option<Verdict> {
        let message = self.failed.iter().find_map(|failed| match &failed.failure {
            Failure::FailJob(message) => Some(message.clone()),
            _ => None,
        });
        if let Some(message) = message {
            return Some(Verdict::failure("PodFailurePolicy", message));
        }

        let default = match self.failed_indexes {
            Some(_) => NO_BACKOFF_LIMIT,
            None => BACKOFF_LIMIT,
        };
        let limit = self.spec().backoff_limit().unwrap_or(default);
        if self.failures() > limit || self.has_restarted_too_often(limit) {
            let message = "Job has reached the specified backoff limit";
            return Some(Verdict::failure("BackoffLimitExceeded", message));
        }

        if self.deadline().is_some_and(|deadline| deadline <= self.now_ms) {
            let message = "Job was active longer than specified deadline";
            return Some(Verdict::failure("DeadlineExceeded", message));
        }
        self.verdict_of_indexes()
    }

    fn verdict_of_indexes(&self) -> Option<Verdict> {
        let completions = self.completions.filter(|_| self.is_indexed)?;
        if let Some(failed) = self.failed_indexes.as_ref().map(Indexes::total) {
            let most = self.spec().max_failed_indexes();
            if most.is_some_and(|most| failed > most) {
                let message = "Job has exceeded the specified maximal number of failed indexes";
                return Some(Verdict::failure("MaxFailedIndexesExceeded", message));
            }
            if failed > 0 && failed + self.completed_indexes.total() >= completions {
                return Some(Verdict::failure("FailedIndexes", "Job has failed indexes"));
            }
        }
        let message = success_policy::met(self.job, &self.completed_indexes, completions)?;
        Some(Verdict::success("SuccessPolicy", message))
    }

    /// Returns whether the containers that restart in place have used up the backoff limit.
    fn has_restarted_too_often(&self, limit: i64) -> bool {
        if self.spec().template().spec().restart_policy() != "OnFailure" {
            return false;
        }

        let pods = self.active.iter().chain(&self.terminating);
        let statuses = pods.map(|pod| PodStatus::new(pod.status()));
        let containers = statuses.flat_map(|status| {
            status
                .init_container_statuses()
                .iter()
                .chain(status.container_statuses())
        });
        let restarts: i64 = containers.map(ContainerStatus::restart_count).sum();
        // As in Kubernetes, the Job fails when the restarts reach the limit, or at the first restart if the limit is 0.
        restarts >= limit.max(1)
    }

    /// Returns when the Job must have ended, in milliseconds of Unix time.
    fn deadline(&self) -> Option<u64> {
        let seconds = u64::try_from(self.spec().active_deadline_seconds()?).ok()?;
        let started = self.status().start_time().and_then(time::parse);
        let started = started.filter(|_| !self.is_suspended())?;
        Some(started.saturating_add(seconds.saturating_mul(1000)))
    }

    /// Returns the verdict of a Job with enough successes, once no pod is active.
    fn completion(&self, change: &Change<'a>) -> Option<Verdict> {
        let is_enough = match self.completions {
            Some(completions) => self.successes() >= completions,
            None => self.successes() > 0,
        };
        let message = "Reached expected number of succeeded pods";
        (is_enough && self.active_after(change) == 0).then(|| Verdict::success("CompletionsReached", message))
    }

    /// Returns the number of active pods after the plan.
    pub fn active_after(&self, change: &Change<'a>) -> usize {
        self.active.len() - change.deleted.len() + change.created.len()
    }

    /// Deletes superfluous pods, and counts pods whose result is final. Both lose the finalizer.
    fn count(&self, plan: &mut Plan, verdict: Option<&Verdict>, change: &Change<'a>) -> Counters {
        let results = self.results(verdict, change);
        let mut counters = Counters {
            succeeded: self.recorded_successes(),
            failed: self.recorded_failures(),
            is_complete: results.len() <= MAX_BATCH,
        };

        for pod in &change.deleted {
            release(plan, pod);
            plan.delete(pod);
            counters.failed += self.stopped(pod, verdict);
        }
        for (pod, succeeded, failed) in results.into_iter().take(MAX_BATCH) {
            release(plan, pod);
            counters.succeeded += succeeded;
            counters.failed += failed;
        }

        if verdict.is_none() {
            self.track_old(plan, change);
        }
        counters
    }

    /// Returns the pods whose result is final but not counted, and what each adds to the successes and to the failures.
    fn results(&self, verdict: Option<&Verdict>, change: &Change<'a>) -> Vec<(&'a Object, i64, i64)> {
        let succeeded = self.succeeded.iter().map(|pod| (*pod, 1, 0));
        let kept = verdict.map_or_else(|| self.kept(change), |_| BTreeSet::new());
        let failed = self.failed.iter().filter(|failed| !kept.contains(&failed.pod.name()));
        let failed = failed.map(|failed| (failed.pod, 0, i64::from(self.counts(failed))));
        let terminating = self.terminating.iter().filter(|_| self.awaits_end && verdict.is_some());
        let terminating = terminating.map(|pod| (*pod, 0, self.stopped(pod, verdict)));
        let results = succeeded.chain(failed).chain(terminating);
        results.filter(|(pod, ..)| is_tracked(pod)).collect()
    }

    /// Returns the failures to count for a pod that the verdict stops: 1 if the Job fails.
    fn stopped(&self, pod: &Object, verdict: Option<&Verdict>) -> i64 {
        let fails = verdict.is_some_and(|verdict| !verdict.is_success);
        i64::from(fails && self.has_place(pod) && failure_policy::of(self.job, pod) != Failure::Ignore)
    }

    /// Returns the names of failed pods that keep the finalizer until their successors exist.
    fn kept(&self, change: &Change<'a>) -> BTreeSet<&'a str> {
        let last = self.last_failures().into_iter();
        let waiting = last.filter(|(index, _)| !change.created.contains(&Some(*index)));
        waiting.map(|(_, failed)| failed.pod.name()).collect()
    }

    /// Adds the finalizer to the active pods of an older build, which did not set it.
    fn track_old(&self, plan: &mut Plan, change: &Change<'a>) {
        let old = self.active.iter().filter(|pod| !is_tracked(pod));
        let stays = |pod: &&&Object| !change.deleted.iter().any(|deleted| deleted.key == pod.key);
        old.filter(stays).take(MAX_BATCH).for_each(|pod| track(plan, pod));
    }
}

/// Converts a number of pods to the type of the status' counters.
pub fn whole(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
