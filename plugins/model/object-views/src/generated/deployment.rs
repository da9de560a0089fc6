//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Keeps a number of equal pods running, and rolls them from one template to the next.
    Deployment {
        /// The version of the format, apps/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, Deployment.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: DeploymentSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: DeploymentStatus<'a> = "status";
    }
}

view! {
    /// The desired state of a Deployment.
    DeploymentSpec {
        /// How many seconds a new pod must be ready before it counts as available.
        MIN_READY_SECONDS min_ready_seconds: i64 = "minReadySeconds";
        /// Whether a changed template waits instead of being rolled out.
        PAUSED paused: bool = "paused";
        /// After how many seconds without progress a rollout is reported as failed.
        PROGRESS_DEADLINE_SECONDS progress_deadline_seconds: i64 = "progressDeadlineSeconds" or 600;
        /// How many pods should run.
        REPLICAS replicas: i64 = "replicas" or 1;
        /// How many old ReplicaSets without pods are kept for a rollback.
        REVISION_HISTORY_LIMIT revision_history_limit: i64 = "revisionHistoryLimit" or 10;
        /// Selects the Deployment's pods; it must match the template's labels, and cannot be changed.
        SELECTOR selector: LabelSelector<'a> = "selector";
        /// How pods of an old template are replaced.
        STRATEGY strategy: DeploymentStrategy<'a> = "strategy";
        /// The pods to create.
        TEMPLATE template: PodTemplateSpec<'a> = "template";
    }
}

view! {
    /// The observed state of a Deployment.
    DeploymentStatus {
        /// How many pods have been ready for minReadySeconds.
        AVAILABLE_REPLICAS available_replicas: i64 = "availableReplicas";
        /// How often the name for a new ReplicaSet was taken, so that another one was computed.
        COLLISION_COUNT collision_count: Option<i64> = "collisionCount";
        /// Whether enough pods are available, and whether the rollout proceeds.
        CONDITIONS conditions: List<'a, DeploymentCondition<'a>> = "conditions";
        /// The generation of the spec that this status is about.
        OBSERVED_GENERATION observed_generation: i64 = "observedGeneration";
        /// How many pods are ready.
        READY_REPLICAS ready_replicas: i64 = "readyReplicas";
        /// How many pods wait or run, without those that are terminating.
        REPLICAS replicas: i64 = "replicas";
        /// How many pods are terminating.
        TERMINATING_REPLICAS terminating_replicas: Option<i64> = "terminatingReplicas";
        /// How many of the requested pods are not available.
        UNAVAILABLE_REPLICAS unavailable_replicas: i64 = "unavailableReplicas";
        /// How many pods have the current template.
        UPDATED_REPLICAS updated_replicas: i64 = "updatedReplicas";
    }
}

builder! {
    DeploymentStatusBuilder of DeploymentStatus {
        available_replicas: i64 = "availableReplicas";
        collision_count: i64 = "collisionCount";
        conditions: [DeploymentConditionBuilder] = "conditions";
        observed_generation: i64 = "observedGeneration";
        ready_replicas: i64 = "readyReplicas";
        replicas: i64 = "replicas";
        terminating_replicas: i64 = "terminatingReplicas";
        unavailable_replicas: i64 = "unavailableReplicas";
        updated_replicas: i64 = "updatedReplicas";
    }
}

view! {
    /// How a Deployment replaces pods of an old template.
    DeploymentStrategy {
        /// How many pods are replaced at a time; only with type RollingUpdate.
        ROLLING_UPDATE rolling_update: RollingUpdateDeployment<'a> = "rollingUpdate";
        /// Whether new pods replace old ones step by step (RollingUpdate), or start after all old ones have ended (Recreate).
        TYPE type_: &'a str = "type" or "RollingUpdate";
    }
    TYPE_RECREATE = "Recreate";
    TYPE_ROLLING_UPDATE = "RollingUpdate";
}

view! {
    /// One aspect of a Deployment's state.
    DeploymentCondition {
        /// When the status last changed.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// When the condition was last updated.
        LAST_UPDATE_TIME last_update_time: Option<&'a str> = "lastUpdateTime";
        /// An explanation for users.
        MESSAGE message: &'a str = "message";
        /// The reason in one word, for programs.
        REASON reason: &'a str = "reason";
        /// True, False or Unknown.
        STATUS status: &'a str = "status";
        /// Available, Progressing or ReplicaFailure.
        TYPE type_: &'a str = "type";
    }
}

builder! {
    DeploymentConditionBuilder of DeploymentCondition {
        last_transition_time: String = "lastTransitionTime";
        last_update_time: String = "lastUpdateTime";
        message: String = "message";
        reason: String = "reason";
        status: String = "status";
        type_: String = "type";
    }
}

view! {
    /// How many pods a rolling update replaces at a time.
    RollingUpdateDeployment {
        /// How many pods there may be beyond the replicas, as a number or a percentage that is rounded up.
        MAX_SURGE max_surge: IntOrString<'a> = "maxSurge" or IntOrString::String("25%");
        /// How many of the replicas may be unavailable, as a number or a percentage that is rounded down.
        MAX_UNAVAILABLE max_unavailable: IntOrString<'a> = "maxUnavailable" or IntOrString::String("25%");
    }
}
