//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Runs pods until enough of them have succeeded.
    Job {
        /// The version of the format, batch/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, Job.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: JobSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: JobStatus<'a> = "status";
    }
}

view! {
    /// The pods that a controller creates.
    PodTemplateSpec {
        /// The labels and annotations of the pods.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// What the pods should run, and how.
        SPEC spec: PodSpec<'a> = "spec";
    }
}

view! {
    /// The desired state of a Job.
    JobSpec {
        /// After how many seconds the Job fails if it has not ended; they start anew after a suspension.
        ACTIVE_DEADLINE_SECONDS active_deadline_seconds: Option<i64> = "activeDeadlineSeconds";
        /// How many pods may fail before the Job fails.
        BACKOFF_LIMIT backoff_limit: Option<i64> = "backoffLimit";
        /// How often the pod of one index may fail before that index is given up; only with completionMode Indexed.
        BACKOFF_LIMIT_PER_INDEX backoff_limit_per_index: Option<i64> = "backoffLimitPerIndex";
        /// Whether any pods count (NonIndexed), or one pod for each index (Indexed).
        COMPLETION_MODE completion_mode: &'a str = "completionMode" or "NonIndexed";
        /// How many pods must succeed; without it, the Job ends after the first success.
        COMPLETIONS completions: Option<i64> = "completions";
        /// The controller that runs the Job; the built-in one leaves Jobs of others alone.
        MANAGED_BY managed_by: Option<&'a str> = "managedBy";
        /// Whether the Job selects its pods by labels that you choose.
        MANUAL_SELECTOR manual_selector: Option<bool> = "manualSelector";
        /// How many indexes may be given up before the Job fails; only with backoffLimitPerIndex.
        MAX_FAILED_INDEXES max_failed_indexes: Option<i64> = "maxFailedIndexes";
        /// How many pods may run at the same time.
        PARALLELISM parallelism: Option<i64> = "parallelism";
        /// What the failure of a pod means for the Job, by exit code or condition.
        POD_FAILURE_POLICY pod_failure_policy: PodFailurePolicy<'a> = "podFailurePolicy";
        /// Whether a deleted pod is replaced at once (TerminatingOrFailed), or after it has ended (Failed).
        POD_REPLACEMENT_POLICY pod_replacement_policy: Option<&'a str> = "podReplacementPolicy";
        /// How the Job's pods are placed together.
        SCHEDULING scheduling: &'a Value = "scheduling";
        /// Selects the Job's pods. Without manualSelector it is set to the Job's uid.
        SELECTOR selector: LabelSelector<'a> = "selector";
        /// Which indexes suffice for the Job to succeed; only with completionMode Indexed.
        SUCCESS_POLICY success_policy: SuccessPolicy<'a> = "successPolicy";
        /// Whether the Job has no pods until this is false again.
        SUSPEND suspend: bool = "suspend" or false;
        /// The pods to create; their restartPolicy must be OnFailure or Never.
        TEMPLATE template: PodTemplateSpec<'a> = "template";
        /// After how many seconds an ended Job is deleted; without it, the Job stays.
        TTL_SECONDS_AFTER_FINISHED ttl_seconds_after_finished: Option<i64> = "ttlSecondsAfterFinished";
    }
    COMPLETION_MODE_INDEXED = "Indexed";
    COMPLETION_MODE_NON_INDEXED = "NonIndexed";
}

view! {
    /// The observed state of a Job.
    JobStatus {
        /// How many pods wait or run, without those that are terminating.
        ACTIVE active: i64 = "active";
        /// The indexes that have succeeded, as in 0,2-5.
        COMPLETED_INDEXES completed_indexes: &'a str = "completedIndexes";
        /// When the Job succeeded.
        COMPLETION_TIME completion_time: Option<&'a str> = "completionTime";
        /// Whether the Job is suspended, has succeeded or has failed, and why.
        CONDITIONS conditions: List<'a, JobCondition<'a>> = "conditions";
        /// How many pods have failed.
        FAILED failed: i64 = "failed";
        /// The indexes that were given up, as in 0,2-5.
        FAILED_INDEXES failed_indexes: Option<&'a str> = "failedIndexes";
        /// How many of the active pods are ready.
        READY ready: Option<i64> = "ready";
        /// When the Job started, or continued after it was suspended.
        START_TIME start_time: Option<&'a str> = "startTime";
        /// How many pods have succeeded.
        SUCCEEDED succeeded: i64 = "succeeded";
        /// How many pods are terminating.
        TERMINATING terminating: Option<i64> = "terminating";
        /// Pods that have ended and are not counted yet.
        UNCOUNTED_TERMINATED_PODS uncounted_terminated_pods: &'a Value = "uncountedTerminatedPods";
    }
}

builder! {
    JobStatusBuilder of JobStatus {
        active: i64 = "active";
        completed_indexes: String = "completedIndexes";
        completion_time: String = "completionTime";
        conditions: [JobConditionBuilder] = "conditions";
        failed: i64 = "failed";
        failed_indexes: String = "failedIndexes";
        ready: i64 = "ready";
        start_time: String = "startTime";
        succeeded: i64 = "succeeded";
        terminating: i64 = "terminating";
        uncounted_terminated_pods: Value = "uncountedTerminatedPods";
    }
}

view! {
    /// What failures of pods mean for a Job.
    PodFailurePolicy {
        /// The rules in order; the first one that matches a failed pod decides.
        RULES rules: List<'a, PodFailurePolicyRule<'a>> = "rules";
    }
}

view! {
    /// When a Job succeeds before all indexes have.
    SuccessPolicy {
        /// The rules; one that is met is enough.
        RULES rules: List<'a, SuccessPolicyRule<'a>> = "rules";
    }
}

view! {
    /// One aspect of a Job's state.
    JobCondition {
        /// When the condition was last checked.
        LAST_PROBE_TIME last_probe_time: Option<&'a str> = "lastProbeTime";
        /// When the status last changed.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// An explanation for users.
        MESSAGE message: &'a str = "message";
        /// The reason in one word, for programs.
        REASON reason: &'a str = "reason";
        /// True, False or Unknown.
        STATUS status: &'a str = "status";
        /// Suspended, SuccessCriteriaMet, Complete, FailureTarget or Failed.
        TYPE type_: &'a str = "type";
    }
}

builder! {
    JobConditionBuilder of JobCondition {
        last_probe_time: String = "lastProbeTime";
        last_transition_time: String = "lastTransitionTime";
        message: String = "message";
        reason: String = "reason";
        status: String = "status";
        type_: String = "type";
    }
}

view! {
    /// What certain failures mean for a Job.
    PodFailurePolicyRule {
        /// Count (towards backoffLimit), Ignore, FailIndex (give the pod's index up) or FailJob.
        ACTION action: &'a str = "action";
        /// The exit codes for which the rule applies.
        ON_EXIT_CODES on_exit_codes: PodFailurePolicyOnExitCodesRequirement<'a> = "onExitCodes";
        /// The conditions of the pod for which the rule applies; one of them is enough.
        ON_POD_CONDITIONS on_pod_conditions: List<'a, PodFailurePolicyOnPodConditionsPattern<'a>> = "onPodConditions";
    }
    ACTION_COUNT = "Count";
    ACTION_FAIL_INDEX = "FailIndex";
    ACTION_FAIL_JOB = "FailJob";
    ACTION_IGNORE = "Ignore";
}

view! {
    /// Indexes that suffice for a Job to succeed.
    SuccessPolicyRule {
        /// How many indexes must have succeeded, of succeededIndexes if that is set.
        SUCCEEDED_COUNT succeeded_count: Option<i64> = "succeededCount";
        /// The indexes that must have succeeded, as in 0,2-5: all of them, unless succeededCount is set.
        SUCCEEDED_INDEXES succeeded_indexes: Option<&'a str> = "succeededIndexes";
    }
}

view! {
    /// Selects failed pods by the exit codes of their containers.
    PodFailurePolicyOnExitCodesRequirement {
        /// The container whose exit code counts; without it, that of each container.
        CONTAINER_NAME container_name: Option<&'a str> = "containerName";
        /// Whether the exit code must be one of the values (In) or another one (NotIn); 0 never matches.
        OPERATOR operator: &'a str = "operator";
        /// The exit codes, in ascending order.
        VALUES values: List<'a, i64> = "values";
    }
    OPERATOR_IN = "In";
    OPERATOR_NOT_IN = "NotIn";
}

view! {
    /// Selects failed pods by a condition.
    PodFailurePolicyOnPodConditionsPattern {
        /// The status that the condition must have.
        STATUS status: &'a str = "status" or "True";
        /// The type of the condition, such as DisruptionTarget.
        TYPE type_: &'a str = "type";
    }
    STATUS_FALSE = "False";
    STATUS_TRUE = "True";
    STATUS_UNKNOWN = "Unknown";
}
