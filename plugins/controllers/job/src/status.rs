//! Writes the status of a Job.
use crate::{
    conditions::{self, Verdict},
    run::{Change, Counters, Run, whole},
};
use sampan_sdk::{
    Value,
    controller::{Object, Plan},
    time,
    views::{JobCondition, JobStatus},
};

impl<'a> Run<'a> {
    /// Writes the status as it is after the plan.
    pub fn report(&self, plan: &mut Plan, verdict: Option<&Verdict>, change: &Change<'a>, counters: &Counters) {
        let active = self.active_after(change);
        let terminating = self.terminating.len() + change.deleted.len();
        let ready = |pods: &[&Object]| pods.iter().filter(|pod| pod.has_condition("Ready", "True")).count();
        let succeeded = if self.is_indexed {
            self.successes()
        } else {
            counters.succeeded
        };
        let now = time::format(self.now_ms);

        let mut status = JobStatus::builder()
            .active(nonzero(whole(active)))
            .ready(ready(&self.active) - ready(&change.deleted))
            .terminating(terminating)
            .succeeded(nonzero(succeeded))
            .failed(nonzero(counters.failed))
            .start_time(self.status().start_time().unwrap_or(&now));
        if self.is_indexed {
            let indexes = self.completed_indexes.to_string();
            status = status.completed_indexes(Some(indexes).filter(|indexes| !indexes.is_empty()));
        }
        if let Some(indexes) = &self.failed_indexes {
            status = status.failed_indexes(indexes.to_string());
        }

        let mut conditions = self.status().conditions().as_slice().to_vec();
        if let Some(verdict) = verdict {
            let has_ended = counters.is_complete && active == 0 && terminating == 0;
            verdict.record(&mut conditions, has_ended, self.now_ms);
            if has_ended && verdict.is_success {
                status = status.completion_time(now);
                plan.normal(self.job, "Completed", "Job completed".to_owned());
            } else if has_ended {
                plan.warning(self.job, &verdict.reason, verdict.message.clone());
            }
        } else if self.is_suspended() {
            status = status.start_time(None::<&str>);
            self.suspension(plan, &mut conditions, "True", ("JobSuspended", "Job suspended"));
        } else {
            self.suspension(plan, &mut conditions, "False", ("JobResumed", "Job resumed"));
        }

        let conditions = Vec::from_iter(conditions.iter().map(|one| JobCondition::new(one).to_builder()));
        let status = status.conditions(Some(conditions).filter(|conditions| !conditions.is_empty()));
        self.write(plan, status.build());
    }

    fn suspension(&self, plan: &mut Plan, conditions: &mut Vec<Value>, status: &str, because: (&str, &str)) {
        if conditions::set(conditions, ("Suspended", status), because, self.now_ms) {
            let reason = because.0.trim_start_matches("Job");
            plan.normal(self.job, reason, because.1.to_owned());
        }
    }

    /// Writes the status if that changes it. The plan is rejected if the Job has changed, since the counters are those
    /// of this revision.
    fn write(&self, plan: &mut Plan, status: Value) {
        let before = plan.writes.len();
        plan.patch_status(self.job, status);
        for write in plan.writes.iter_mut().skip(before) {
            write.expect = self.job.revision;
        }
    }
}

/// Returns a number for the status, where 0 is absent.
fn nonzero(count: i64) -> Option<i64> {
    (count != 0).then_some(count)
}
