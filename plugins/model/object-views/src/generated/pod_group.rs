//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Pods that are placed together or not at all.
    PodGroup {
        /// The version of the format, scheduling.x-k8s.io/v1alpha1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, PodGroup.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like; pods name the group in the label scheduling.x-k8s.io/pod-group.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: PodGroupSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: PodGroupStatus<'a> = "status";
    }
}

view! {
    /// The desired state of a PodGroup.
    PodGroupSpec {
        /// How many of the pods must fit at the same time; 1 if it is missing.
        MIN_MEMBER min_member: Option<i64> = "minMember";
        /// The resources that must be free for the group.
        MIN_RESOURCES min_resources: Map<'a, &'a Value> = "minResources";
        /// How many seconds the group is tried before others go first; 60 if it is missing.
        SCHEDULE_TIMEOUT_SECONDS schedule_timeout_seconds: Option<i64> = "scheduleTimeoutSeconds";
    }
}

view! {
    /// The observed state of a PodGroup.
    PodGroupStatus {
        /// Whether the group was placed.
        CONDITIONS conditions: List<'a, PodGroupCondition<'a>> = "conditions";
        /// How many pods have failed.
        FAILED failed: Option<i64> = "failed";
        /// The owner of the pods.
        OCCUPIED_BY occupied_by: &'a str = "occupiedBy";
        /// Scheduling while the group is tried, Pending after its timeout, Scheduled once enough of its pods have a node.
        PHASE phase: &'a str = "phase";
        /// How many pods run.
        RUNNING running: Option<i64> = "running";
        /// When the cluster last began to try the group.
        SCHEDULE_START_TIME schedule_start_time: Option<&'a str> = "scheduleStartTime";
        /// How many pods have succeeded.
        SUCCEEDED succeeded: Option<i64> = "succeeded";
    }
}

builder! {
    PodGroupStatusBuilder of PodGroupStatus {
        conditions: [PodGroupConditionBuilder] = "conditions";
        failed: i64 = "failed";
        occupied_by: String = "occupiedBy";
        phase: String = "phase";
        running: i64 = "running";
        schedule_start_time: String = "scheduleStartTime";
        succeeded: i64 = "succeeded";
    }
}

view! {
    /// One aspect of a PodGroup's state.
    PodGroupCondition {
        /// When the status last changed.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// An explanation for users.
        MESSAGE message: &'a str = "message";
        /// The reason in one word, for programs.
        REASON reason: &'a str = "reason";
        /// True or False.
        STATUS status: &'a str = "status";
        /// Scheduled.
        TYPE type_: &'a str = "type";
    }
}

builder! {
    PodGroupConditionBuilder of PodGroupCondition {
        last_transition_time: String = "lastTransitionTime";
        message: String = "message";
        reason: String = "reason";
        status: String = "status";
        type_: String = "type";
    }
}
