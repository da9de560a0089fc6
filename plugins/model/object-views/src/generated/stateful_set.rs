//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Runs numbered pods that keep their names and their claims.
    StatefulSet {
        /// The version of the format, apps/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, StatefulSet.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: StatefulSetSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: StatefulSetStatus<'a> = "status";
    }
}

view! {
    /// The desired state of a StatefulSet.
    StatefulSetSpec {
        /// How many seconds a new pod must be ready before it counts as available.
        MIN_READY_SECONDS min_ready_seconds: i64 = "minReadySeconds";
        /// How the pods are numbered.
        ORDINALS ordinals: StatefulSetOrdinals<'a> = "ordinals";
        /// When the claims of the pods are deleted.
        PERSISTENT_VOLUME_CLAIM_RETENTION_POLICY persistent_volume_claim_retention_policy: StatefulSetPersistentVolumeClaimRetentionPolicy<'a> = "persistentVolumeClaimRetentionPolicy";
        /// Whether pods are created and deleted one after the other (OrderedReady), or all at once (Parallel).
        POD_MANAGEMENT_POLICY pod_management_policy: &'a str = "podManagementPolicy" or "OrderedReady";
        /// How many pods should run.
        REPLICAS replicas: i64 = "replicas" or 1;
        /// How many old revisions without pods are kept for a rollback.
        REVISION_HISTORY_LIMIT revision_history_limit: i64 = "revisionHistoryLimit" or 10;
        /// Selects the set's pods; it must match the template's labels, and cannot be changed.
        SELECTOR selector: LabelSelector<'a> = "selector";
        /// The headless Service below whose DNS name each pod has its own.
        SERVICE_NAME service_name: &'a str = "serviceName";
        /// The pods to create.
        TEMPLATE template: PodTemplateSpec<'a> = "template";
        /// How pods of an old template are replaced.
        UPDATE_STRATEGY update_strategy: StatefulSetUpdateStrategy<'a> = "updateStrategy";
        /// The claims that each pod gets as volumes; only their size can change, and a larger one expands the existing claims.
        VOLUME_CLAIM_TEMPLATES volume_claim_templates: List<'a, PersistentVolumeClaim<'a>> = "volumeClaimTemplates";
    }
    POD_MANAGEMENT_POLICY_ORDERED_READY = "OrderedReady";
    POD_MANAGEMENT_POLICY_PARALLEL = "Parallel";
}

view! {
    /// The observed state of a StatefulSet.
    StatefulSetStatus {
        /// How many pods have been ready for minReadySeconds.
        AVAILABLE_REPLICAS available_replicas: i64 = "availableReplicas";
        /// How often the name for a new revision was taken.
        COLLISION_COUNT collision_count: Option<i64> = "collisionCount";
        /// Aspects of the state.
        CONDITIONS conditions: &'a Value = "conditions";
        /// How many pods have the currentRevision.
        CURRENT_REPLICAS current_replicas: i64 = "currentReplicas";
        /// The last revision that was rolled out to all pods.
        CURRENT_REVISION current_revision: &'a str = "currentRevision";
        /// The generation of the spec that this status is about.
        OBSERVED_GENERATION observed_generation: i64 = "observedGeneration";
        /// How many pods are ready.
        READY_REPLICAS ready_replicas: i64 = "readyReplicas";
        /// How many pods exist.
        REPLICAS replicas: i64 = "replicas";
        /// The revision of the template.
        UPDATE_REVISION update_revision: &'a str = "updateRevision";
        /// How many pods have the updateRevision.
        UPDATED_REPLICAS updated_replicas: i64 = "updatedReplicas";
    }
}

builder! {
    StatefulSetStatusBuilder of StatefulSetStatus {
        available_replicas: i64 = "availableReplicas";
        collision_count: i64 = "collisionCount";
        conditions: Value = "conditions";
        current_replicas: i64 = "currentReplicas";
        current_revision: String = "currentRevision";
        observed_generation: i64 = "observedGeneration";
        ready_replicas: i64 = "readyReplicas";
        replicas: i64 = "replicas";
        update_revision: String = "updateRevision";
        updated_replicas: i64 = "updatedReplicas";
    }
}

view! {
    /// How the pods of a StatefulSet are numbered.
    StatefulSetOrdinals {
        /// The ordinal of the first pod; without it, 0.
        START start: i64 = "start";
    }
}

view! {
    /// When the claims of a StatefulSet are deleted.
    StatefulSetPersistentVolumeClaimRetentionPolicy {
        /// Whether the claims stay (Retain) or go (Delete) when the set is deleted.
        WHEN_DELETED when_deleted: &'a str = "whenDeleted" or "Retain";
        /// Whether the claims of a pod stay (Retain) or go (Delete) when a scale-down removes it.
        WHEN_SCALED when_scaled: &'a str = "whenScaled" or "Retain";
    }
    WHEN_DELETED_DELETE = "Delete";
    WHEN_DELETED_RETAIN = "Retain";
    WHEN_SCALED_DELETE = "Delete";
    WHEN_SCALED_RETAIN = "Retain";
}

view! {
    /// How a StatefulSet replaces pods of an old template.
    StatefulSetUpdateStrategy {
        /// Which pods are replaced, and how many at a time; only with type RollingUpdate.
        ROLLING_UPDATE rolling_update: RollingUpdateStatefulSetStrategy<'a> = "rollingUpdate";
        /// Whether old pods are replaced step by step (RollingUpdate), or only when somebody deletes them (OnDelete).
        TYPE type_: &'a str = "type" or "RollingUpdate";
    }
    TYPE_ON_DELETE = "OnDelete";
    TYPE_ROLLING_UPDATE = "RollingUpdate";
}

view! {
    /// The limits of a StatefulSet's rolling update.
    RollingUpdateStatefulSetStrategy {
        /// How many of the replicas may be unavailable, as a number or a percentage that is rounded up.
        MAX_UNAVAILABLE max_unavailable: IntOrString<'a> = "maxUnavailable" or IntOrString::Int(1);
        /// How many pods, from the first one on, keep the currentRevision.
        PARTITION partition: i64 = "partition" or 0;
    }
}
