//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Limits the sum of the resources, and the number of objects, in a namespace.
    ResourceQuota {
        /// The version of the format, v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, ResourceQuota.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: ResourceQuotaSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: ResourceQuotaStatus<'a> = "status";
    }
}

view! {
    /// The desired state of a ResourceQuota.
    ResourceQuotaSpec {
        /// The limits, by names such as pods, requests.cpu, limits.memory, requests.storage or count/jobs.batch.
        HARD hard: Map<'a, &'a Value> = "hard";
        /// Restricts the quota to the pods or claims that meet all of these requirements.
        SCOPE_SELECTOR scope_selector: ScopeSelector<'a> = "scopeSelector";
        /// Restricts the quota to the pods or claims that are in all of these scopes.
        SCOPES scopes: List<'a, &'a str> = "scopes";
    }
    SCOPES_BEST_EFFORT = "BestEffort";
    SCOPES_CROSS_NAMESPACE_POD_AFFINITY = "CrossNamespacePodAffinity";
    SCOPES_NOT_BEST_EFFORT = "NotBestEffort";
    SCOPES_NOT_TERMINATING = "NotTerminating";
    SCOPES_PRIORITY_CLASS = "PriorityClass";
    SCOPES_TERMINATING = "Terminating";
    SCOPES_VOLUME_ATTRIBUTES_CLASS = "VolumeAttributesClass";
}

view! {
    /// The observed state of a ResourceQuota.
    ResourceQuotaStatus {
        /// The limits that are enforced.
        HARD hard: Map<'a, &'a Value> = "hard";
        /// How much of each the namespace uses.
        USED used: Map<'a, &'a Value> = "used";
    }
}

builder! {
    ResourceQuotaStatusBuilder of ResourceQuotaStatus {
        hard: Value = "hard";
        used: Value = "used";
    }
}

view! {
    /// Selects the pods or claims that a quota counts.
    ScopeSelector {
        /// The requirements.
        MATCH_EXPRESSIONS match_expressions: List<'a, ScopedResourceSelectorRequirement<'a>> = "matchExpressions";
    }
}

view! {
    /// A requirement on one scope.
    ScopedResourceSelectorRequirement {
        /// Exists; for PriorityClass and VolumeAttributesClass also DoesNotExist, In and NotIn.
        OPERATOR operator: &'a str = "operator";
        /// Terminating, NotTerminating, BestEffort, NotBestEffort, PriorityClass, CrossNamespacePodAffinity or VolumeAttributesClass.
        SCOPE_NAME scope_name: &'a str = "scopeName";
        /// The names of classes, for In and NotIn.
        VALUES values: List<'a, &'a str> = "values";
    }
    SCOPE_NAME_BEST_EFFORT = "BestEffort";
    SCOPE_NAME_CROSS_NAMESPACE_POD_AFFINITY = "CrossNamespacePodAffinity";
    SCOPE_NAME_NOT_BEST_EFFORT = "NotBestEffort";
    SCOPE_NAME_NOT_TERMINATING = "NotTerminating";
    SCOPE_NAME_PRIORITY_CLASS = "PriorityClass";
    SCOPE_NAME_TERMINATING = "Terminating";
    SCOPE_NAME_VOLUME_ATTRIBUTES_CLASS = "VolumeAttributesClass";
}
