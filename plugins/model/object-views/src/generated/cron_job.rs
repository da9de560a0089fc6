//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Creates Jobs at the times of a schedule.
    CronJob {
        /// The version of the format, batch/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, CronJob.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: CronJobSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: CronJobStatus<'a> = "status";
    }
}

view! {
    /// The desired state of a CronJob.
    CronJobSpec {
        /// Whether a Job starts beside unfinished ones (Allow), waits for them (Forbid), or has them deleted (Replace).
        CONCURRENCY_POLICY concurrency_policy: &'a str = "concurrencyPolicy" or "Allow";
        /// How many failed Jobs are kept.
        FAILED_JOBS_HISTORY_LIMIT failed_jobs_history_limit: i64 = "failedJobsHistoryLimit" or 1;
        /// The Jobs to create.
        JOB_TEMPLATE job_template: JobTemplateSpec<'a> = "jobTemplate";
        /// The times: minute, hour, day of month, month and day of week as in cron, or a form such as @daily or @every 90m.
        SCHEDULE schedule: &'a str = "schedule";
        /// How many seconds late a Job may start; without it, until the next time.
        STARTING_DEADLINE_SECONDS starting_deadline_seconds: Option<i64> = "startingDeadlineSeconds";
        /// How many successful Jobs are kept.
        SUCCESSFUL_JOBS_HISTORY_LIMIT successful_jobs_history_limit: i64 = "successfulJobsHistoryLimit" or 3;
        /// Whether no further Jobs start until this is false again.
        SUSPEND suspend: bool = "suspend" or false;
        /// The time zone of the schedule, such as Europe/Berlin; without it, UTC.
        TIME_ZONE time_zone: Option<&'a str> = "timeZone";
    }
    CONCURRENCY_POLICY_ALLOW = "Allow";
    CONCURRENCY_POLICY_FORBID = "Forbid";
    CONCURRENCY_POLICY_REPLACE = "Replace";
}

view! {
    /// The observed state of a CronJob.
    CronJobStatus {
        /// The Jobs that have not finished.
        ACTIVE active: List<'a, ObjectReference<'a>> = "active";
        /// The last time of the schedule that got a Job.
        LAST_SCHEDULE_TIME last_schedule_time: Option<&'a str> = "lastScheduleTime";
        /// The latest time of the schedule that has no Job, and the reason; only Sampan has this field.
        LAST_SKIPPED last_skipped: &'a Value = "lastSkipped";
        /// When a Job last succeeded.
        LAST_SUCCESSFUL_TIME last_successful_time: Option<&'a str> = "lastSuccessfulTime";
        /// The schedule that the controller has seen, and when it was changed; only Sampan has this field.
        OBSERVED_SCHEDULE observed_schedule: &'a Value = "observedSchedule";
    }
}

builder! {
    CronJobStatusBuilder of CronJobStatus {
        active: [ObjectReferenceBuilder] = "active";
        last_schedule_time: String = "lastScheduleTime";
        last_skipped: Value = "lastSkipped";
        last_successful_time: String = "lastSuccessfulTime";
        observed_schedule: Value = "observedSchedule";
    }
}

view! {
    /// The Jobs that a CronJob creates.
    JobTemplateSpec {
        /// The labels and annotations of the Jobs.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// What the Jobs should run, and how.
        SPEC spec: JobSpec<'a> = "spec";
    }
}
