//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Keeps a number of equal pods running; a Deployment has one for each template.
    ReplicaSet {
        /// The version of the format, apps/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, ReplicaSet.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: ReplicaSetSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: ReplicaSetStatus<'a> = "status";
    }
}

view! {
    /// The desired state of a ReplicaSet.
    ReplicaSetSpec {
        /// How many seconds a new pod must be ready before it counts as available.
        MIN_READY_SECONDS min_ready_seconds: i64 = "minReadySeconds";
        /// How many pods should run.
        REPLICAS replicas: i64 = "replicas" or 1;
        /// Selects the ReplicaSet's pods; it must match the template's labels, and cannot be changed.
        SELECTOR selector: LabelSelector<'a> = "selector";
        /// The pods to create.
        TEMPLATE template: PodTemplateSpec<'a> = "template";
    }
}

view! {
    /// The observed state of a ReplicaSet.
    ReplicaSetStatus {
        /// How many pods have been ready for minReadySeconds.
        AVAILABLE_REPLICAS available_replicas: i64 = "availableReplicas";
        /// ReplicaFailure, while a quota or admission refuses its new pods.
        CONDITIONS conditions: List<'a, ReplicaSetCondition<'a>> = "conditions";
        /// How many pods have all labels of the template.
        FULLY_LABELED_REPLICAS fully_labeled_replicas: i64 = "fullyLabeledReplicas";
        /// The generation of the spec that this status is about.
        OBSERVED_GENERATION observed_generation: i64 = "observedGeneration";
        /// How many pods are ready.
        READY_REPLICAS ready_replicas: i64 = "readyReplicas";
        /// How many pods wait or run, without those that are terminating.
        REPLICAS replicas: i64 = "replicas";
        /// How many pods are terminating.
        TERMINATING_REPLICAS terminating_replicas: Option<i64> = "terminatingReplicas";
    }
}

builder! {
    ReplicaSetStatusBuilder of ReplicaSetStatus {
        available_replicas: i64 = "availableReplicas";
        conditions: [ReplicaSetConditionBuilder] = "conditions";
        fully_labeled_replicas: i64 = "fullyLabeledReplicas";
        observed_generation: i64 = "observedGeneration";
        ready_replicas: i64 = "readyReplicas";
        replicas: i64 = "replicas";
        terminating_replicas: i64 = "terminatingReplicas";
    }
}

view! {
    /// One aspect of a ReplicaSet's state.
    ReplicaSetCondition {
        /// When the status last changed.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// An explanation for users.
        MESSAGE message: &'a str = "message";
        /// The reason in one word, for programs.
        REASON reason: &'a str = "reason";
        /// True, False or Unknown.
        STATUS status: &'a str = "status";
        /// The name of the aspect, such as ReplicaFailure.
        TYPE type_: &'a str = "type";
    }
}

builder! {
    ReplicaSetConditionBuilder of ReplicaSetCondition {
        last_transition_time: String = "lastTransitionTime";
        message: String = "message";
        reason: String = "reason";
        status: String = "status";
        type_: String = "type";
    }
}
