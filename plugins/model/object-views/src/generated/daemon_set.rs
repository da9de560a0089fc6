//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Runs one pod on each eligible node.
    DaemonSet {
        /// The version of the format, apps/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, DaemonSet.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: DaemonSetSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: DaemonSetStatus<'a> = "status";
    }
}

view! {
    /// The desired state of a DaemonSet.
    DaemonSetSpec {
        /// How many seconds a new pod must be ready before it counts as available.
        MIN_READY_SECONDS min_ready_seconds: i64 = "minReadySeconds";
        /// How many old revisions without pods are kept for a rollback.
        REVISION_HISTORY_LIMIT revision_history_limit: i64 = "revisionHistoryLimit" or 10;
        /// Selects the set's pods; it must match the template's labels, and cannot be changed.
        SELECTOR selector: LabelSelector<'a> = "selector";
        /// The pods to create; their node selector, node affinity and tolerations decide which nodes are eligible.
        TEMPLATE template: PodTemplateSpec<'a> = "template";
        /// How pods of an old template are replaced.
        UPDATE_STRATEGY update_strategy: DaemonSetUpdateStrategy<'a> = "updateStrategy";
    }
}

view! {
    /// The observed state of a DaemonSet.
    DaemonSetStatus {
        /// How often the name for a new revision was taken.
        COLLISION_COUNT collision_count: Option<i64> = "collisionCount";
        /// Aspects of the state.
        CONDITIONS conditions: &'a Value = "conditions";
        /// How many eligible nodes have a pod.
        CURRENT_NUMBER_SCHEDULED current_number_scheduled: i64 = "currentNumberScheduled";
        /// How many nodes are eligible.
        DESIRED_NUMBER_SCHEDULED desired_number_scheduled: i64 = "desiredNumberScheduled";
        /// How many eligible nodes have a pod that has been ready for minReadySeconds.
        NUMBER_AVAILABLE number_available: i64 = "numberAvailable";
        /// How many nodes have a pod and are not eligible.
        NUMBER_MISSCHEDULED number_misscheduled: i64 = "numberMisscheduled";
        /// How many eligible nodes have a ready pod.
        NUMBER_READY number_ready: i64 = "numberReady";
        /// How many eligible nodes have no available pod.
        NUMBER_UNAVAILABLE number_unavailable: i64 = "numberUnavailable";
        /// The generation of the spec that this status is about.
        OBSERVED_GENERATION observed_generation: i64 = "observedGeneration";
        /// How many eligible nodes have only a pod of the current template.
        UPDATED_NUMBER_SCHEDULED updated_number_scheduled: i64 = "updatedNumberScheduled";
    }
}

builder! {
    DaemonSetStatusBuilder of DaemonSetStatus {
        collision_count: i64 = "collisionCount";
        conditions: Value = "conditions";
        current_number_scheduled: i64 = "currentNumberScheduled";
        desired_number_scheduled: i64 = "desiredNumberScheduled";
        number_available: i64 = "numberAvailable";
        number_misscheduled: i64 = "numberMisscheduled";
        number_ready: i64 = "numberReady";
        number_unavailable: i64 = "numberUnavailable";
        observed_generation: i64 = "observedGeneration";
        updated_number_scheduled: i64 = "updatedNumberScheduled";
    }
}

view! {
    /// How a DaemonSet replaces pods of an old template.
    DaemonSetUpdateStrategy {
        /// How many pods are replaced at a time; only with type RollingUpdate.
        ROLLING_UPDATE rolling_update: RollingUpdateDaemonSet<'a> = "rollingUpdate";
        /// Whether old pods are replaced step by step (RollingUpdate), or only when somebody deletes them (OnDelete).
        TYPE type_: &'a str = "type" or "RollingUpdate";
    }
    TYPE_ON_DELETE = "OnDelete";
    TYPE_ROLLING_UPDATE = "RollingUpdate";
}

view! {
    /// The limits of a DaemonSet's rolling update; exactly one of them is 0.
    RollingUpdateDaemonSet {
        /// How many nodes may have a new pod beside the old one, as a number or a percentage that is rounded up.
        MAX_SURGE max_surge: IntOrString<'a> = "maxSurge" or IntOrString::Int(0);
        /// How many nodes may lack an available pod, as a number or a percentage that is rounded up.
        MAX_UNAVAILABLE max_unavailable: IntOrString<'a> = "maxUnavailable" or IntOrString::Int(1);
    }
}
