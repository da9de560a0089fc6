//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Limits how many of the selected pods may be missing because of evictions.
    PodDisruptionBudget {
        /// The version of the format, policy/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, PodDisruptionBudget.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: PodDisruptionBudgetSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: PodDisruptionBudgetStatus<'a> = "status";
    }
}

view! {
    /// The desired state of a PodDisruptionBudget.
    PodDisruptionBudgetSpec {
        /// How many of the pods may be unavailable after an eviction, as a number or a percentage.
        MAX_UNAVAILABLE max_unavailable: Option<IntOrString<'a>> = "maxUnavailable";
        /// How many of the pods must be available after an eviction, as a number or a percentage.
        MIN_AVAILABLE min_available: Option<IntOrString<'a>> = "minAvailable";
        /// Selects the pods: an empty selector all of the namespace, a missing one none.
        SELECTOR selector: LabelSelector<'a> = "selector";
        /// Whether running pods that are not ready may be evicted while enough others are (IfHealthyBudget), or always (AlwaysAllow).
        UNHEALTHY_POD_EVICTION_POLICY unhealthy_pod_eviction_policy: Option<&'a str> = "unhealthyPodEvictionPolicy";
    }
    UNHEALTHY_POD_EVICTION_POLICY_ALWAYS_ALLOW = "AlwaysAllow";
    UNHEALTHY_POD_EVICTION_POLICY_IF_HEALTHY_BUDGET = "IfHealthyBudget";
}

view! {
    /// The observed state of a PodDisruptionBudget.
    PodDisruptionBudgetStatus {
        /// Whether an eviction is allowed now.
        CONDITIONS conditions: List<'a, Condition<'a>> = "conditions";
        /// How many of the pods are ready.
        CURRENT_HEALTHY current_healthy: i64 = "currentHealthy";
        /// How many of the pods must be ready.
        DESIRED_HEALTHY desired_healthy: i64 = "desiredHealthy";
        /// Pods that were evicted and are not deleted yet.
        DISRUPTED_PODS disrupted_pods: Map<'a, &'a str> = "disruptedPods";
        /// How many pods may be evicted now.
        DISRUPTIONS_ALLOWED disruptions_allowed: i64 = "disruptionsAllowed";
        /// How many pods there should be.
        EXPECTED_PODS expected_pods: i64 = "expectedPods";
        /// The generation of the spec that this status is about.
        OBSERVED_GENERATION observed_generation: i64 = "observedGeneration";
    }
}

builder! {
    PodDisruptionBudgetStatusBuilder of PodDisruptionBudgetStatus {
        conditions: [ConditionBuilder] = "conditions";
        current_healthy: i64 = "currentHealthy";
        desired_healthy: i64 = "desiredHealthy";
        disrupted_pods: Value = "disruptedPods";
        disruptions_allowed: i64 = "disruptionsAllowed";
        expected_pods: i64 = "expectedPods";
        observed_generation: i64 = "observedGeneration";
    }
}
