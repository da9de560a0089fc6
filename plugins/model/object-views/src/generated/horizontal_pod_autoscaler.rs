//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Sets the replicas of a workload so that metrics stay near their targets.
    HorizontalPodAutoscaler {
        /// The version of the format, autoscaling/v2.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, HorizontalPodAutoscaler.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: HorizontalPodAutoscalerSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: HorizontalPodAutoscalerStatus<'a> = "status";
    }
}

view! {
    /// Sets the replicas of a workload by its use of the processor. It is stored as autoscaling/v2.
    HorizontalPodAutoscalerV1 {
        /// The version of the format, autoscaling/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, HorizontalPodAutoscaler.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like; annotations hold the fields that only autoscaling/v2 has.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: HorizontalPodAutoscalerSpecV1<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: HorizontalPodAutoscalerStatusV1<'a> = "status";
    }
}

view! {
    /// The desired state of a HorizontalPodAutoscaler.
    HorizontalPodAutoscalerSpec {
        /// How fast the replicas may change.
        BEHAVIOR behavior: HorizontalPodAutoscalerBehavior<'a> = "behavior";
        /// The most replicas.
        MAX_REPLICAS max_replicas: i64 = "maxReplicas";
        /// The metrics; the one that needs the most replicas decides.
        METRICS metrics: List<'a, MetricSpec<'a>> = "metrics";
        /// The fewest replicas; with 0, a connection to a Service of the pods starts the first one.
        MIN_REPLICAS min_replicas: i64 = "minReplicas" or 1;
        /// The Deployment, ReplicaSet, StatefulSet, ReplicationController, or custom object with the subresource scale.
        SCALE_TARGET_REF scale_target_ref: CrossVersionObjectReference<'a> = "scaleTargetRef";
    }
}

view! {
    /// An object in the same namespace.
    CrossVersionObjectReference {
        /// Its group and version, as apps/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// Its kind.
        KIND kind: &'a str = "kind";
        /// Its name.
        NAME name: &'a str = "name";
    }
}

builder! {
    CrossVersionObjectReferenceBuilder of CrossVersionObjectReference {
        api_version: String = "apiVersion";
        kind: String = "kind";
        name: String = "name";
    }
}

view! {
    /// How fast the replicas may change in each direction.
    HorizontalPodAutoscalerBehavior {
        /// The rules for removing replicas; by default any number, after a window of 300 seconds.
        SCALE_DOWN scale_down: HPAScalingRules<'a> = "scaleDown";
        /// The rules for adding replicas; by default 4 pods or 100 percent in 15 seconds, without a window.
        SCALE_UP scale_up: HPAScalingRules<'a> = "scaleUp";
    }
}

view! {
    /// How fast the replicas may change in one direction.
    HPAScalingRules {
        /// Limits of the change within a period.
        POLICIES policies: List<'a, HPAScalingPolicy<'a>> = "policies";
        /// Max uses the policy that allows the largest change, Min the smallest; Disabled allows none.
        SELECT_POLICY select_policy: &'a str = "selectPolicy" or "Max";
        /// For how many seconds all recommendations must agree to a change, up to 3600.
        STABILIZATION_WINDOW_SECONDS stabilization_window_seconds: Option<i64> = "stabilizationWindowSeconds";
        /// The share of its target by which a metric may differ without a change; 0.1 if absent.
        TOLERANCE tolerance: &'a Value = "tolerance";
    }
    SELECT_POLICY_DISABLED = "Disabled";
    SELECT_POLICY_MAX = "Max";
    SELECT_POLICY_MIN = "Min";
}

view! {
    /// A limit of the change of replicas within a period.
    HPAScalingPolicy {
        /// The length of the period, from 1 to 1800 seconds.
        PERIOD_SECONDS period_seconds: i64 = "periodSeconds";
        /// The unit of the value: Pods, or Percent of the replicas at the start of the period.
        TYPE type_: &'a str = "type";
        /// The largest change.
        VALUE value: i64 = "value";
    }
    TYPE_PERCENT = "Percent";
    TYPE_PODS = "Pods";
}

view! {
    /// A metric and its target.
    MetricSpec {
        /// For type ContainerResource.
        CONTAINER_RESOURCE container_resource: ContainerResourceMetricSource<'a> = "containerResource";
        /// For type External.
        EXTERNAL external: ExternalMetricSource<'a> = "external";
        /// For type Object.
        OBJECT object: ObjectMetricSource<'a> = "object";
        /// For type Pods.
        PODS pods: PodsMetricSource<'a> = "pods";
        /// For type Resource.
        RESOURCE resource: ResourceMetricSource<'a> = "resource";
        /// Resource, ContainerResource, Pods, Object or External.
        TYPE type_: &'a str = "type";
    }
}

view! {
    /// The use of a resource by each pod of the target.
    ResourceMetricSource {
        /// The resource, cpu or memory.
        NAME name: &'a str = "name";
        /// A target of type Utilization or AverageValue.
        TARGET target: MetricTarget<'a> = "target";
    }
    NAME_CPU = "cpu";
    NAME_MEMORY = "memory";
}

view! {
    /// The use of a resource by one container in each pod of the target.
    ContainerResourceMetricSource {
        /// The container's name.
        CONTAINER container: &'a str = "container";
        /// The resource, cpu or memory.
        NAME name: &'a str = "name";
        /// A target of type Utilization or AverageValue.
        TARGET target: MetricTarget<'a> = "target";
    }
    NAME_CPU = "cpu";
    NAME_MEMORY = "memory";
}

view! {
    /// A metric that each pod of the target reports at /metrics.
    PodsMetricSource {
        /// The metric.
        METRIC metric: MetricIdentifier<'a> = "metric";
        /// A target of type AverageValue.
        TARGET target: MetricTarget<'a> = "target";
    }
}

view! {
    /// The sum of a metric that the pods of an object report at /metrics.
    ObjectMetricSource {
        /// The object. Without an adapter: a Pod, a Service, or a workload with replicas.
        DESCRIBED_OBJECT described_object: CrossVersionObjectReference<'a> = "describedObject";
        /// The metric.
        METRIC metric: MetricIdentifier<'a> = "metric";
        /// A target of type Value or AverageValue.
        TARGET target: MetricTarget<'a> = "target";
    }
}

view! {
    /// The sum of a metric that the pods with the label sampan.dev/external-metrics=true report at /metrics.
    ExternalMetricSource {
        /// The metric.
        METRIC metric: MetricIdentifier<'a> = "metric";
        /// A target of type Value or AverageValue.
        TARGET target: MetricTarget<'a> = "target";
    }
}

view! {
    /// A metric in Prometheus' text format; a counter stands for its increase per second.
    MetricIdentifier {
        /// The name that the pods report.
        NAME name: &'a str = "name";
        /// Selects the series that are added up; all if absent.
        SELECTOR selector: LabelSelector<'a> = "selector";
    }
}

builder! {
    MetricIdentifierBuilder of MetricIdentifier {
        name: String = "name";
        selector: LabelSelectorBuilder = "selector";
    }
}

view! {
    /// The value that a metric should have.
    MetricTarget {
        /// For type Utilization: the use in percent of the pods' requests.
        AVERAGE_UTILIZATION average_utilization: Option<i64> = "averageUtilization";
        /// For type AverageValue: the value for each pod.
        AVERAGE_VALUE average_value: &'a Value = "averageValue";
        /// Utilization, AverageValue or Value.
        TYPE type_: &'a str = "type";
        /// For type Value: the whole value.
        VALUE value: &'a Value = "value";
    }
}

view! {
    /// The observed state of a HorizontalPodAutoscaler.
    HorizontalPodAutoscalerStatus {
        /// Whether the autoscaler can scale, knows its metrics, and is at a limit.
        CONDITIONS conditions: List<'a, HorizontalPodAutoscalerCondition<'a>> = "conditions";
        /// The values of spec.metrics, in the same order.
        CURRENT_METRICS current_metrics: List<'a, MetricStatus<'a>> = "currentMetrics";
        /// The target's replicas at the latest sample.
        CURRENT_REPLICAS current_replicas: i64 = "currentReplicas";
        /// The replicas that follow from the latest sample.
        DESIRED_REPLICAS desired_replicas: i64 = "desiredReplicas";
        /// Recent recommendations and changes, for stabilization windows and policies; only Sampan has this field.
        HISTORY history: &'a Value = "history";
        /// When the autoscaler last changed the replicas.
        LAST_SCALE_TIME last_scale_time: Option<&'a str> = "lastScaleTime";
        /// The generation of the spec that this status is about.
        OBSERVED_GENERATION observed_generation: Option<i64> = "observedGeneration";
    }
}

builder! {
    HorizontalPodAutoscalerStatusBuilder of HorizontalPodAutoscalerStatus {
        conditions: [HorizontalPodAutoscalerConditionBuilder] = "conditions";
        current_metrics: [MetricStatusBuilder] = "currentMetrics";
        current_replicas: i64 = "currentReplicas";
        desired_replicas: i64 = "desiredReplicas";
        history: Value = "history";
        last_scale_time: String = "lastScaleTime";
        observed_generation: i64 = "observedGeneration";
    }
}

view! {
    /// An aspect of an autoscaler's state.
    HorizontalPodAutoscalerCondition {
        /// When the status last changed.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// The cause in words.
        MESSAGE message: &'a str = "message";
        /// The generation of the spec that this condition is about.
        OBSERVED_GENERATION observed_generation: Option<i64> = "observedGeneration";
        /// The cause in one word.
        REASON reason: &'a str = "reason";
        /// True or False.
        STATUS status: &'a str = "status";
        /// AbleToScale, ScalingActive or ScalingLimited.
        TYPE type_: &'a str = "type";
    }
}

builder! {
    HorizontalPodAutoscalerConditionBuilder of HorizontalPodAutoscalerCondition {
        last_transition_time: String = "lastTransitionTime";
        message: String = "message";
        observed_generation: i64 = "observedGeneration";
        reason: String = "reason";
        status: String = "status";
        type_: String = "type";
    }
}

view! {
    /// The latest value of a metric.
    MetricStatus {
        /// For type ContainerResource.
        CONTAINER_RESOURCE container_resource: ContainerResourceMetricStatus<'a> = "containerResource";
        /// For type External.
        EXTERNAL external: ExternalMetricStatus<'a> = "external";
        /// For type Object.
        OBJECT object: ObjectMetricStatus<'a> = "object";
        /// For type Pods.
        PODS pods: PodsMetricStatus<'a> = "pods";
        /// For type Resource.
        RESOURCE resource: ResourceMetricStatus<'a> = "resource";
        /// The metric's type; empty if the value is unknown.
        TYPE type_: &'a str = "type";
    }
}

builder! {
    MetricStatusBuilder of MetricStatus {
        container_resource: ContainerResourceMetricStatusBuilder = "containerResource";
        external: ExternalMetricStatusBuilder = "external";
        object: ObjectMetricStatusBuilder = "object";
        pods: PodsMetricStatusBuilder = "pods";
        resource: ResourceMetricStatusBuilder = "resource";
        type_: String = "type";
    }
}

view! {
    /// The use of a resource by the pods.
    ResourceMetricStatus {
        /// The value.
        CURRENT current: MetricValueStatus<'a> = "current";
        /// The resource.
        NAME name: &'a str = "name";
    }
}

builder! {
    ResourceMetricStatusBuilder of ResourceMetricStatus {
        current: MetricValueStatusBuilder = "current";
        name: String = "name";
    }
}

view! {
    /// The use of a resource by one container of the pods.
    ContainerResourceMetricStatus {
        /// The container's name.
        CONTAINER container: &'a str = "container";
        /// The value.
        CURRENT current: MetricValueStatus<'a> = "current";
        /// The resource.
        NAME name: &'a str = "name";
    }
}

builder! {
    ContainerResourceMetricStatusBuilder of ContainerResourceMetricStatus {
        container: String = "container";
        current: MetricValueStatusBuilder = "current";
        name: String = "name";
    }
}

view! {
    /// The value of a metric of the target's pods.
    PodsMetricStatus {
        /// The value.
        CURRENT current: MetricValueStatus<'a> = "current";
        /// The metric.
        METRIC metric: MetricIdentifier<'a> = "metric";
    }
}

builder! {
    PodsMetricStatusBuilder of PodsMetricStatus {
        current: MetricValueStatusBuilder = "current";
        metric: MetricIdentifierBuilder = "metric";
    }
}

view! {
    /// The value of a metric of an object.
    ObjectMetricStatus {
        /// The value.
        CURRENT current: MetricValueStatus<'a> = "current";
        /// The object.
        DESCRIBED_OBJECT described_object: CrossVersionObjectReference<'a> = "describedObject";
        /// The metric.
        METRIC metric: MetricIdentifier<'a> = "metric";
    }
}

builder! {
    ObjectMetricStatusBuilder of ObjectMetricStatus {
        current: MetricValueStatusBuilder = "current";
        described_object: CrossVersionObjectReferenceBuilder = "describedObject";
        metric: MetricIdentifierBuilder = "metric";
    }
}

view! {
    /// The value of an external metric.
    ExternalMetricStatus {
        /// The value.
        CURRENT current: MetricValueStatus<'a> = "current";
        /// The metric.
        METRIC metric: MetricIdentifier<'a> = "metric";
    }
}

builder! {
    ExternalMetricStatusBuilder of ExternalMetricStatus {
        current: MetricValueStatusBuilder = "current";
        metric: MetricIdentifierBuilder = "metric";
    }
}

view! {
    /// A value in the units of its target.
    MetricValueStatus {
        /// The use in percent of the pods' requests.
        AVERAGE_UTILIZATION average_utilization: Option<i64> = "averageUtilization";
        /// The value for each pod.
        AVERAGE_VALUE average_value: &'a Value = "averageValue";
        /// The whole value.
        VALUE value: &'a Value = "value";
    }
}

builder! {
    MetricValueStatusBuilder of MetricValueStatus {
        average_utilization: i64 = "averageUtilization";
        average_value: String = "averageValue";
        value: String = "value";
    }
}

view! {
    /// The desired state of a HorizontalPodAutoscaler.
    HorizontalPodAutoscalerSpecV1 {
        /// The most replicas.
        MAX_REPLICAS max_replicas: i64 = "maxReplicas";
        /// The fewest replicas; with 0, a connection to a Service of the pods starts the first one.
        MIN_REPLICAS min_replicas: i64 = "minReplicas" or 1;
        /// The workload to scale.
        SCALE_TARGET_REF scale_target_ref: CrossVersionObjectReference<'a> = "scaleTargetRef";
        /// The wanted use of the processor, in percent of the pods' requests; 80 without any metric.
        TARGET_CPU_UTILIZATION_PERCENTAGE target_cpu_utilization_percentage: Option<i64> = "targetCPUUtilizationPercentage";
    }
}

view! {
    /// The observed state of a HorizontalPodAutoscaler.
    HorizontalPodAutoscalerStatusV1 {
        /// The use of the processor, in percent of the pods' requests.
        CURRENT_CPU_UTILIZATION_PERCENTAGE current_cpu_utilization_percentage: Option<i64> = "currentCPUUtilizationPercentage";
        /// The target's replicas at the latest sample.
        CURRENT_REPLICAS current_replicas: i64 = "currentReplicas";
        /// The replicas that follow from the latest sample.
        DESIRED_REPLICAS desired_replicas: i64 = "desiredReplicas";
        /// When the autoscaler last changed the replicas.
        LAST_SCALE_TIME last_scale_time: Option<&'a str> = "lastScaleTime";
        /// The generation of the spec that this status is about.
        OBSERVED_GENERATION observed_generation: Option<i64> = "observedGeneration";
    }
}
