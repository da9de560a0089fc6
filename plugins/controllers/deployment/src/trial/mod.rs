//! Puts a new template on trial: the old pods stay until the first new ones have run, and have answered no worse.
//!
//! The state is in the labels of the new ReplicaSet, so the Deployment's spec never changes.
mod evidence;
mod pods;
mod proxies;

use crate::rollout::{self, available, bounds, replicas, revision_of, set_status};
use evidence::{SETTLE_MS, Verdict};
use rollout_model::{ANSWERS, Answers, PROMOTE, Sample, Samples, Settings, Trial};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Plan, Snapshot},
    serde_json::{self, json},
};

/// The intervals of the looks at a trial: neither counts nor crashes wake the controller. Trials without requests get rarer ones.
const SHORTEST_POLL_MS: u64 = 100;
const QUIET_POLL_MS: u64 = 1000;
const LONGEST_POLL_MS: u64 = 10_000;

/// The longest time for which stopped pods stay, without requests, so that the server can read their log.
const LINGER_MS: u64 = 1000;

/// What a trial allows the rollout to do.
#[derive(Debug, Default)]
pub enum Stage {
    #[default]
    Absent,
    /// The trial has just ended, and the rollout goes on.
    Passed,
    /// The old pods stay. With `is_blocked` the new ones may need what those hold.
    Comparing { is_blocked: bool },
    /// No old pod is left to compare with or to return to. The rollout goes on, but is not complete.
    Watching { failure: Option<Failure> },
    /// `failure` is known only at the moment of the stop. `fallback` is the revision to return to, once the new pods may go.
    Stopped {
        failure: Option<Failure>,
        fallback: Option<i64>,
    },
}

#[derive(Debug)]
pub struct Failure {
    pub reason: &'static str,
    pub message: String,
}

pub fn of(set: &Object) -> Option<Trial> {
    Trial::read(|key| set.labels().get(key)?.as_str())
}

/// The API refuses invalid annotations, but one that an older server has stored must not turn the trial off.
fn settings(deployment: &Object) -> Settings {
    Settings::read(|key| deployment.annotation(key)).unwrap_or_default()
}

/// Returns the trial of a template that replaces the pods of these ReplicaSets; `None` if it replaces none.
pub fn begin<'a>(deployment: &Object, old: impl IntoIterator<Item = &'a Object>, now_ms: u64) -> Option<Trial> {
    let settings = settings(deployment);
    let has_pods = |set: &Object| replicas(set) > 0 || set_status(set).replicas() > 0;
    let is_due = settings.is_judged && bounds(deployment).wanted > 0 && old.into_iter().any(has_pods);

    is_due.then(|| Trial {
        id: now_ms,
        percent: evidence::FIRST_PERCENT,
        max_latency_ms: settings.max_latency_ms,
        ..Trial::default()
    })
}

fn record(plan: &mut Plan, set: &Object, trial: Option<Trial>) {
    let labels = Value::from_iter(Trial::labels(trial));
    plan.patch(set, json!({"metadata": {"labels": labels}}));
}

/// Ends the trials of earlier templates, and removes their pods if the others suffice. Returns whether it has removed any.
pub fn end_superseded(plan: &mut Plan, deployment: &Object, sets: &[Object], current: Option<&Object>) -> bool {
    let is_old = |set: &&Object| current.is_none_or(|current| current.key != set.key);
    let proven: i64 = sets.iter().filter(|set| of(set).is_none()).map(available).sum();
    let bounds = bounds(deployment);
    let are_enough = proven >= (bounds.wanted - bounds.unavailable).max(1);

    let mut has_removed = false;
    for set in sets.iter().filter(is_old) {
        let Some(trial) = of(set) else { continue };
        record(plan, set, None);
        if replicas(set) > 0 && (are_enough || trial.stopped.is_some()) {
            rollout::scale(plan, deployment, set, 0);
            has_removed = true;
        }
    }
    has_removed
}

/// Removes the request to promote a revision, and returns whether it names this one.
pub fn take_promotion(plan: &mut Plan, deployment: &Object, revision: &str) -> bool {
    plan.patch(deployment, json!({"metadata": {"annotations": {PROMOTE: null}}}));
    deployment.annotation(PROMOTE) == Some(revision)
}

fn figures(samples: &Samples) -> String {
    let Sample { new, old } = samples.sum_from(1);
    format!(
        "{} of {} requests to its pods failed, against {} of {} to the old pods",
        new.failed,
        new.answered(),
        old.failed,
        old.answered()
    )
}

/// One look at the trial of a Deployment's current ReplicaSet.
pub struct Review<'a> {
    pub deployment: &'a Object,
    pub current: &'a Object,
    pub old: &'a [&'a Object],
    pub snapshot: &'a dyn Snapshot,
    pub now_ms: u64,
}

impl Review<'_> {
    /// Takes the next step of the trial, and records it.
    pub fn run(&self, plan: &mut Plan, mut trial: Trial, is_promoted: bool) -> Stage {
        let settings = settings(self.deployment);
        let stage = if is_promoted || !settings.is_judged {
            let message = format!("Replica set {} rolls out without a verdict", self.current.name());
            plan.normal(self.deployment, "Promoted", message);
            Stage::Passed
        } else if let Some(stopped) = trial.stopped {
            self.stay_stopped(plan, &trial, stopped)
        } else if bounds(self.deployment).wanted == 0 {
            Stage::Passed
        } else {
            trial.max_latency_ms = settings.max_latency_ms;
            self.judge(plan, &mut trial, settings.patience_ms)
        };

        record(plan, self.current, (!matches!(stage, Stage::Passed)).then_some(trial));
        stage
    }

    fn stay_stopped(&self, plan: &mut Plan, trial: &Trial, stopped: u64) -> Stage {
        let mut revisions = self.old.iter().map(|set| revision_of(set));
        let Some(fallback) = revisions.find(|revision| u64::try_from(*revision).ok() == trial.fallback) else {
            // Somebody has deleted the old ReplicaSet, so only the new one can have pods.
            return Stage::Passed;
        };

        let lingers = replicas(self.current) > 0
            && self.now_ms.abs_diff(stopped) < LINGER_MS
            && !self.answers(trial).has_read_log;
        if lingers {
            plan.requeue_after(&self.deployment.key, SHORTEST_POLL_MS);
        }
        Stage::Stopped {
            failure: None,
            fallback: (!lingers).then_some(fallback),
        }
    }

    fn judge(&self, plan: &mut Plan, trial: &mut Trial, patience_ms: u64) -> Stage {
        let pods = pods::of(self.current, self.snapshot);
        let crash = pods.iter().find_map(|pod| pods::crash(pod, self.now_ms));
        if crash.is_none() && pods.iter().any(workload::pods::is_ready) {
            trial.ready.get_or_insert(self.now_ms);
        } else {
            (trial.ready, trial.traffic) = (None, None);
        }

        let stage = if rollout::can_compare(self.deployment, self.old.iter().copied()) {
            self.compare(plan, trial, &pods, crash, patience_ms)
        } else {
            self.watch(trial, crash)
        };

        if !matches!(stage, Stage::Passed) {
            plan.requeue_after(&self.deployment.key, self.poll_interval(trial));
        }
        stage
    }

    fn poll_interval(&self, trial: &Trial) -> u64 {
        let since = |time: u64| self.now_ms.abs_diff(time);
        let interval = match trial.ready {
            _ if trial.traffic.is_some() || trial.stopped.is_some() => 0,
            Some(ready) => (since(ready).saturating_sub(SETTLE_MS) / 4).min(QUIET_POLL_MS),
            None => since(trial.id) / 4,
        };
        interval.clamp(SHORTEST_POLL_MS, LONGEST_POLL_MS)
    }

    fn watch(&self, trial: &Trial, crash: Option<String>) -> Stage {
        let has_settled = |ready| self.now_ms.abs_diff(ready) >= SETTLE_MS;
        if trial.ready.is_some_and(has_settled) && available(self.current) > 0 {
            return Stage::Passed;
        }

        let failure = crash.map(|crash| Failure {
            reason: "Crashing",
            message: format!(
                "ReplicaSet \"{}\" crashes, and no old pod is available: {crash}.",
                self.current.name()
            ),
        });
        Stage::Watching { failure }
    }

    fn compare(
        &self,
        plan: &mut Plan,
        trial: &mut Trial,
        pods: &[Object],
        crash: Option<String>,
        patience_ms: u64,
    ) -> Stage {
        let Answers {
            samples,
            watching_nodes,
            ..
        } = self.answers(trial);
        if let Some(crash) = crash.filter(|_| !evidence::is_outage(&samples) && !self.do_old_pods_crash()) {
            return self.stop(plan, trial, "Crashed", &crash);
        }

        let Some(ready) = trial.ready else {
            let is_blocked = pods.iter().any(pods::is_unschedulable)
                || self.current.has_condition("ReplicaFailure", "True")
                || self.now_ms.abs_diff(trial.id) >= patience_ms;
            return Stage::Comparing { is_blocked };
        };

        let may_be_late = || proxies::may_be_late(self.current, self.old, watching_nodes, self.snapshot);
        match evidence::judge(trial, ready, &samples, may_be_late, patience_ms, self.now_ms) {
            Verdict::RequestsFail => self.stop(plan, trial, "RequestsFail", &figures(&samples)),
            Verdict::NotListening => {
                let seconds = self.now_ms.abs_diff(ready) / 1000;
                let why = format!("its pods have been ready for {seconds} s, but have refused every connection");
                self.stop(plan, trial, "NotListening", &why)
            }
            // `minReadySeconds` prolongs the trial.
            Verdict::Passed if available(self.current) > 0 => {
                if trial.traffic.is_some() {
                    let message = format!("Replica set {} has passed: {}", self.current.name(), figures(&samples));
                    plan.normal(self.deployment, "TrialPassed", message);
                }
                Stage::Passed
            }
            Verdict::Passed | Verdict::Open => Stage::Comparing { is_blocked: false },
        }
    }

    fn stop(&self, plan: &mut Plan, trial: &mut Trial, reason: &'static str, why: &str) -> Stage {
        let serving = self.old.iter().filter(|set| replicas(set) > 0 && available(set) > 0);
        let fallback = serving.map(|set| revision_of(set)).max();
        trial.fallback = fallback.and_then(|revision| u64::try_from(revision).ok());
        trial.stopped = Some(self.now_ms);
        trial.percent = 0;

        let message = format!("ReplicaSet \"{}\" was stopped: {why}.", self.current.name());
        plan.warning(self.deployment, "RolloutStopped", message.clone());
        Stage::Stopped {
            failure: Some(Failure { reason, message }),
            fallback: None,
        }
    }

    /// Returns whether at least half of the old pods crash, so that the cause is probably not the template.
    fn do_old_pods_crash(&self) -> bool {
        let pods = Vec::from_iter(self.old.iter().flat_map(|set| pods::of(set, self.snapshot)));
        let crashed = pods.iter().filter_map(|pod| pods::crash(pod, self.now_ms)).count();
        crashed > 0 && 2 * crashed >= pods.len()
    }

    /// Returns the leader's counts. A fork of the state has none.
    fn answers(&self, trial: &Trial) -> Answers {
        let set = &self.current.key;
        let key = Key::new(&set.resource, &set.namespace, &format!("{}/{ANSWERS}", set.name));
        let read = |mut document: Object| serde_json::from_value::<Answers>(document.json[ANSWERS].take()).ok();
        let answers = self.snapshot.get(&key).and_then(read);
        answers.filter(|answers| answers.id == trial.id).unwrap_or_default()
    }
}
