//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// A category of devices that claims ask for. Sampan stores it, but allocates no devices.
    DeviceClass {
        /// The version of the format, resource.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, DeviceClass.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The devices and their configuration.
        SPEC spec: DeviceClassSpec<'a> = "spec";
    }
}

view! {
    /// A request for devices. Sampan stores it, but allocates no devices.
    ResourceClaim {
        /// The version of the format, resource.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, ResourceClaim.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The request; it cannot be changed.
        SPEC spec: ResourceClaimSpec<'a> = "spec";
        /// The allocated devices and their users.
        STATUS status: ResourceClaimStatus<'a> = "status";
    }
}

view! {
    /// A template of ResourceClaims. Sampan stores it, but creates no claims from it.
    ResourceClaimTemplate {
        /// The version of the format, resource.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, ResourceClaimTemplate.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The template; it cannot be changed.
        SPEC spec: ResourceClaimTemplateSpec<'a> = "spec";
    }
}

view! {
    /// Devices that a driver offers. Sampan stores it, but allocates no devices.
    ResourceSlice {
        /// The version of the format, resource.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, ResourceSlice.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The devices and the nodes that reach them.
        SPEC spec: ResourceSliceSpec<'a> = "spec";
    }
}

view! {
    /// The devices of a class, and their configuration.
    DeviceClassSpec {
        /// Settings for each device that is claimed through the class.
        CONFIG config: List<'a, DeviceClassConfiguration<'a>> = "config";
        /// The extended resource that stands for these devices in the requests of containers.
        EXTENDED_RESOURCE_NAME extended_resource_name: Option<&'a str> = "extendedResourceName";
        /// Conditions that each device must meet.
        SELECTORS selectors: List<'a, DeviceSelector<'a>> = "selectors";
    }
}

view! {
    /// Settings for the devices of a class.
    DeviceClassConfiguration {
        /// Settings in a driver's own format.
        OPAQUE opaque: OpaqueDeviceConfiguration<'a> = "opaque";
    }
}

view! {
    /// Settings in a driver's own format.
    OpaqueDeviceConfiguration {
        /// The driver that reads them.
        DRIVER driver: &'a str = "driver";
        /// A JSON object of at most 10 KiB.
        PARAMETERS parameters: &'a Value = "parameters";
    }
}

view! {
    /// A condition on a device.
    DeviceSelector {
        /// The condition in CEL.
        CEL cel: CELDeviceSelector<'a> = "cel";
    }
}

view! {
    /// A condition on a device, in CEL.
    CELDeviceSelector {
        /// An expression over the variable device that is true for matching ones.
        EXPRESSION expression: &'a str = "expression";
    }
}

view! {
    /// The request of a ResourceClaim.
    ResourceClaimSpec {
        /// The devices.
        DEVICES devices: DeviceClaim<'a> = "devices";
    }
}

view! {
    /// The devices that a claim asks for.
    DeviceClaim {
        /// Settings for the devices.
        CONFIG config: List<'a, DeviceClaimConfiguration<'a>> = "config";
        /// Conditions on the set of devices.
        CONSTRAINTS constraints: List<'a, DeviceConstraint<'a>> = "constraints";
        /// The requests, all of which must be met.
        REQUESTS requests: List<'a, DeviceRequest<'a>> = "requests";
    }
}

view! {
    /// Settings for the devices of a claim.
    DeviceClaimConfiguration {
        /// Settings in a driver's own format.
        OPAQUE opaque: OpaqueDeviceConfiguration<'a> = "opaque";
        /// The requests that they apply to; if empty, all.
        REQUESTS requests: List<'a, &'a str> = "requests";
    }
}

view! {
    /// A condition on the set of a claim's devices.
    DeviceConstraint {
        /// An attribute that must differ between all devices.
        DISTINCT_ATTRIBUTE distinct_attribute: Option<&'a str> = "distinctAttribute";
        /// An attribute that must be equal for all devices.
        MATCH_ATTRIBUTE match_attribute: Option<&'a str> = "matchAttribute";
        /// The requests that it applies to; if empty, all.
        REQUESTS requests: List<'a, &'a str> = "requests";
    }
}

view! {
    /// A request for devices; either exactly or firstAvailable is set.
    DeviceRequest {
        /// The devices.
        EXACTLY exactly: ExactDeviceRequest<'a> = "exactly";
        /// Alternatives, of which the first that can be met is used.
        FIRST_AVAILABLE first_available: List<'a, DeviceSubRequest<'a>> = "firstAvailable";
        /// The name by which containers, constraints and settings refer to it.
        NAME name: &'a str = "name";
    }
}

view! {
    /// A request for devices of one class.
    ExactDeviceRequest {
        /// Whether the devices are wanted for administration, even while others use them.
        ADMIN_ACCESS admin_access: Option<bool> = "adminAccess";
        /// ExactCount, or All for every matching device of a pool.
        ALLOCATION_MODE allocation_mode: &'a str = "allocationMode" or "ExactCount";
        /// The capacity that is needed of each device.
        CAPACITY capacity: CapacityRequirements<'a> = "capacity";
        /// The number of devices, for ExactCount; 1 if it is not set.
        COUNT count: i64 = "count";
        /// Attributes that are computed for each device, for use in constraints.
        DERIVED_ATTRIBUTES derived_attributes: List<'a, DeviceDerivedAttribute<'a>> = "derivedAttributes";
        /// The DeviceClass whose selectors and configuration apply.
        DEVICE_CLASS_NAME device_class_name: &'a str = "deviceClassName";
        /// Conditions that each device must meet.
        SELECTORS selectors: List<'a, DeviceSelector<'a>> = "selectors";
        /// The taints that the devices may have.
        TOLERATIONS tolerations: List<'a, DeviceToleration<'a>> = "tolerations";
    }
    ALLOCATION_MODE_ALL = "All";
    ALLOCATION_MODE_EXACT_COUNT = "ExactCount";
}

view! {
    /// One alternative of a request for devices.
    DeviceSubRequest {
        /// ExactCount, or All for every matching device of a pool.
        ALLOCATION_MODE allocation_mode: &'a str = "allocationMode" or "ExactCount";
        /// The capacity that is needed of each device.
        CAPACITY capacity: CapacityRequirements<'a> = "capacity";
        /// The number of devices, for ExactCount; 1 if it is not set.
        COUNT count: i64 = "count";
        /// Attributes that are computed for each device, for use in constraints.
        DERIVED_ATTRIBUTES derived_attributes: List<'a, DeviceDerivedAttribute<'a>> = "derivedAttributes";
        /// The DeviceClass whose selectors and configuration apply.
        DEVICE_CLASS_NAME device_class_name: &'a str = "deviceClassName";
        /// The name, which others refer to as REQUEST/NAME.
        NAME name: &'a str = "name";
        /// Conditions that each device must meet.
        SELECTORS selectors: List<'a, DeviceSelector<'a>> = "selectors";
        /// The taints that the devices may have.
        TOLERATIONS tolerations: List<'a, DeviceToleration<'a>> = "tolerations";
    }
    ALLOCATION_MODE_ALL = "All";
    ALLOCATION_MODE_EXACT_COUNT = "ExactCount";
}

view! {
    /// The capacity that is needed of a device.
    CapacityRequirements {
        /// The amount of each capacity.
        REQUESTS requests: Map<'a, &'a Value> = "requests";
    }
}

view! {
    /// An attribute that is computed for a device.
    DeviceDerivedAttribute {
        /// A CEL expression over the variable device.
        EXPRESSION expression: &'a str = "expression";
        /// The attribute's name.
        NAME name: &'a str = "name";
    }
}

view! {
    /// Allows devices with matching taints.
    DeviceToleration {
        /// The effect of the taints; if empty, any.
        EFFECT effect: &'a str = "effect";
        /// The key of the taints; if empty, any.
        KEY key: &'a str = "key";
        /// Equal or Exists.
        OPERATOR operator: &'a str = "operator" or "Equal";
        /// How long a taint with the effect NoExecute is tolerated; without it, for ever.
        TOLERATION_SECONDS toleration_seconds: Option<i64> = "tolerationSeconds";
        /// The value of the taints, for Equal.
        VALUE value: &'a str = "value";
    }
}

view! {
    /// The allocated devices of a claim, and their users.
    ResourceClaimStatus {
        /// The devices, once they are allocated.
        ALLOCATION allocation: AllocationResult<'a> = "allocation";
        /// The state of each device, as its driver reports it.
        DEVICES devices: List<'a, AllocatedDeviceStatus<'a>> = "devices";
        /// The objects that may use the claim.
        RESERVED_FOR reserved_for: List<'a, ResourceClaimConsumerReference<'a>> = "reservedFor";
    }
}

view! {
    /// The devices that are allocated to a claim.
    AllocationResult {
        /// When they were allocated.
        ALLOCATION_TIMESTAMP allocation_timestamp: Option<&'a str> = "allocationTimestamp";
        /// The devices and their settings.
        DEVICES devices: DeviceAllocationResult<'a> = "devices";
        /// The nodes that reach them; without it, all.
        NODE_SELECTOR node_selector: NodeSelector<'a> = "nodeSelector";
    }
}

view! {
    /// Allocated devices and their settings.
    DeviceAllocationResult {
        /// The settings of the claim and its classes.
        CONFIG config: List<'a, DeviceAllocationConfiguration<'a>> = "config";
        /// One entry for each device.
        RESULTS results: List<'a, DeviceRequestAllocationResult<'a>> = "results";
    }
}

view! {
    /// Settings for allocated devices.
    DeviceAllocationConfiguration {
        /// Settings in a driver's own format.
        OPAQUE opaque: OpaqueDeviceConfiguration<'a> = "opaque";
        /// The requests that they apply to; if empty, all.
        REQUESTS requests: List<'a, &'a str> = "requests";
        /// FromClass or FromClaim.
        SOURCE source: &'a str = "source";
    }
}

view! {
    /// An allocated device.
    DeviceRequestAllocationResult {
        /// Whether it is allocated for administration.
        ADMIN_ACCESS admin_access: Option<bool> = "adminAccess";
        /// The binding conditions of the device when it was allocated.
        BINDING_CONDITIONS binding_conditions: List<'a, &'a str> = "bindingConditions";
        /// Its conditions of failure at that time.
        BINDING_FAILURE_CONDITIONS binding_failure_conditions: List<'a, &'a str> = "bindingFailureConditions";
        /// The amounts that the claim takes of a shared device.
        CONSUMED_CAPACITY consumed_capacity: Map<'a, &'a Value> = "consumedCapacity";
        /// The device's name in its pool.
        DEVICE device: &'a str = "device";
        /// The device's driver.
        DRIVER driver: &'a str = "driver";
        /// The device's pool.
        POOL pool: &'a str = "pool";
        /// The request that it was allocated for.
        REQUEST request: &'a str = "request";
        /// The id of this share of a shared device.
        SHARE_ID share_id: Option<&'a str> = "shareID";
        /// The calls of the driver that the node leaves out.
        SKIP_NODE_OPERATIONS skip_node_operations: List<'a, &'a str> = "skipNodeOperations";
        /// The tolerations of the request when it was allocated.
        TOLERATIONS tolerations: List<'a, DeviceToleration<'a>> = "tolerations";
    }
}

view! {
    /// The state of an allocated device.
    AllocatedDeviceStatus {
        /// Aspects of its state, such as Ready.
        CONDITIONS conditions: List<'a, Condition<'a>> = "conditions";
        /// Data in the driver's own format.
        DATA data: &'a Value = "data";
        /// The device's name in its pool.
        DEVICE device: &'a str = "device";
        /// The device's driver.
        DRIVER driver: &'a str = "driver";
        /// The interface, for a network device.
        NETWORK_DATA network_data: NetworkDeviceData<'a> = "networkData";
        /// The device's pool.
        POOL pool: &'a str = "pool";
        /// The id of this share of a shared device.
        SHARE_ID share_id: Option<&'a str> = "shareID";
    }
}

view! {
    /// The interface of a network device.
    NetworkDeviceData {
        /// Its hardware address.
        HARDWARE_ADDRESS hardware_address: &'a str = "hardwareAddress";
        /// Its name.
        INTERFACE_NAME interface_name: &'a str = "interfaceName";
        /// Its addresses, each with the length of its prefix.
        IPS ips: List<'a, &'a str> = "ips";
    }
}

view! {
    /// An object in the claim's namespace that may use it.
    ResourceClaimConsumerReference {
        /// The API group of its resource.
        API_GROUP api_group: &'a str = "apiGroup";
        /// Its name.
        NAME name: &'a str = "name";
        /// Its resource, such as pods.
        RESOURCE resource: &'a str = "resource";
        /// Its uid.
        UID uid: &'a str = "uid";
    }
}

view! {
    /// The metadata and spec of ResourceClaims.
    ResourceClaimTemplateSpec {
        /// The labels and annotations of the claims.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The request of the claims.
        SPEC spec: ResourceClaimSpec<'a> = "spec";
    }
}

view! {
    /// Devices of a pool; exactly one of nodeName, nodeSelector, allNodes and perDeviceNodeSelection is set.
    ResourceSliceSpec {
        /// Whether all nodes reach the devices.
        ALL_NODES all_nodes: Option<bool> = "allNodes";
        /// At most 128 devices.
        DEVICES devices: List<'a, Device<'a>> = "devices";
        /// The driver; it cannot be changed.
        DRIVER driver: &'a str = "driver";
        /// The node that has the devices; it cannot be changed.
        NODE_NAME node_name: Option<&'a str> = "nodeName";
        /// The nodes that reach the devices.
        NODE_SELECTOR node_selector: NodeSelector<'a> = "nodeSelector";
        /// The attribute that names the type of each partition.
        PARTITION_TYPE_ATTRIBUTE partition_type_attribute: Option<&'a str> = "partitionTypeAttribute";
        /// Whether each device names its own nodes.
        PER_DEVICE_NODE_SELECTION per_device_node_selection: Option<bool> = "perDeviceNodeSelection";
        /// The pool that the slice is a part of.
        POOL pool: ResourcePool<'a> = "pool";
        /// Amounts that the devices of the pool draw from.
        SHARED_COUNTERS shared_counters: List<'a, CounterSet<'a>> = "sharedCounters";
        /// The calls of the driver that nodes leave out for these devices.
        SKIP_NODE_OPERATIONS skip_node_operations: List<'a, &'a str> = "skipNodeOperations";
    }
}

view! {
    /// A pool of devices, which consists of slices.
    ResourcePool {
        /// A number that grows with each change of the pool; only slices with the highest one count.
        GENERATION generation: i64 = "generation";
        /// The pool's name; it cannot be changed.
        NAME name: &'a str = "name";
        /// The number of slices of this generation.
        RESOURCE_SLICE_COUNT resource_slice_count: i64 = "resourceSliceCount";
    }
}

view! {
    /// A device that can be allocated.
    Device {
        /// Whether all nodes reach it, with perDeviceNodeSelection.
        ALL_NODES all_nodes: Option<bool> = "allNodes";
        /// Whether several requests can share it.
        ALLOW_MULTIPLE_ALLOCATIONS allow_multiple_allocations: Option<bool> = "allowMultipleAllocations";
        /// The properties that selectors read.
        ATTRIBUTES attributes: Map<'a, DeviceAttribute<'a>> = "attributes";
        /// Conditions that must be True before a pod is bound.
        BINDING_CONDITIONS binding_conditions: List<'a, &'a str> = "bindingConditions";
        /// Conditions that mean that the binding has failed.
        BINDING_FAILURE_CONDITIONS binding_failure_conditions: List<'a, &'a str> = "bindingFailureConditions";
        /// Whether an allocation holds only for the node that was chosen with it.
        BINDS_TO_NODE binds_to_node: Option<bool> = "bindsToNode";
        /// The amounts that it has.
        CAPACITY capacity: Map<'a, DeviceCapacity<'a>> = "capacity";
        /// The amounts that it draws from shared counters.
        CONSUMES_COUNTERS consumes_counters: List<'a, DeviceCounterConsumption<'a>> = "consumesCounters";
        /// Its name, unique in the pool.
        NAME name: &'a str = "name";
        /// The resources of the node, such as cpu, that it stands for or needs.
        NODE_ALLOCATABLE_RESOURCES node_allocatable_resources: Map<'a, NodeAllocatableResource<'a>> = "nodeAllocatableResources";
        /// The node that has it, with perDeviceNodeSelection.
        NODE_NAME node_name: Option<&'a str> = "nodeName";
        /// The nodes that reach it, with perDeviceNodeSelection.
        NODE_SELECTOR node_selector: NodeSelector<'a> = "nodeSelector";
        /// Taints that requests must tolerate.
        TAINTS taints: List<'a, DeviceTaint<'a>> = "taints";
    }
}

view! {
    /// A property of a device; exactly one field is set.
    DeviceAttribute {
        /// True or false.
        BOOL bool: Option<bool> = "bool";
        /// A list of such values.
        BOOLS bools: List<'a, bool> = "bools";
        /// A number.
        INT int: Option<i64> = "int";
        /// A list of numbers.
        INTS ints: List<'a, i64> = "ints";
        /// A text of at most 64 bytes.
        STRING string: Option<&'a str> = "string";
        /// A list of texts.
        STRINGS strings: List<'a, &'a str> = "strings";
        /// A semantic version.
        VERSION version: Option<&'a str> = "version";
        /// A list of versions.
        VERSIONS versions: List<'a, &'a str> = "versions";
    }
}

view! {
    /// An amount that a device has.
    DeviceCapacity {
        /// The parts that requests may take of a shared device.
        REQUEST_POLICY request_policy: CapacityRequestPolicy<'a> = "requestPolicy";
        /// The whole amount.
        VALUE value: &'a Value = "value";
    }
}

view! {
    /// The parts that requests may take of a capacity.
    CapacityRequestPolicy {
        /// The part of a request that names none.
        DEFAULT default: &'a Value = "default";
        /// The range of allowed parts.
        VALID_RANGE valid_range: CapacityRequestPolicyRange<'a> = "validRange";
        /// The allowed parts, in ascending order.
        VALID_VALUES valid_values: List<'a, &'a Value> = "validValues";
    }
}

view! {
    /// A range of amounts.
    CapacityRequestPolicyRange {
        /// The largest.
        MAX max: &'a Value = "max";
        /// The smallest.
        MIN min: &'a Value = "min";
        /// The distance between allowed amounts.
        STEP step: &'a Value = "step";
    }
}

view! {
    /// Amounts that several devices draw from.
    CounterSet {
        /// The amounts by name.
        COUNTERS counters: Map<'a, Counter<'a>> = "counters";
        /// The name of the set.
        NAME name: &'a str = "name";
    }
}

view! {
    /// The amounts that a device draws from a set of counters.
    DeviceCounterConsumption {
        /// Devices of one set are allocated together only if they share one of these groups.
        COMPATIBILITY_GROUPS compatibility_groups: List<'a, &'a str> = "compatibilityGroups";
        /// The name of the set.
        COUNTER_SET counter_set: &'a str = "counterSet";
        /// The amounts by name.
        COUNTERS counters: Map<'a, Counter<'a>> = "counters";
    }
}

view! {
    /// An amount.
    Counter {
        /// The amount.
        VALUE value: &'a Value = "value";
    }
}

view! {
    /// The relation of a device to a resource of its node.
    NodeAllocatableResource {
        /// The amount of the resource that the device stands for.
        MAPPING mapping: NodeAllocatableMapping<'a> = "mapping";
        /// The amount that its use takes in addition.
        OVERHEAD overhead: NodeAllocatableOverhead<'a> = "overhead";
    }
}

view! {
    /// The amount of a node's resource that a device stands for.
    NodeAllocatableMapping {
        /// The capacity of the device whose consumed amount counts.
        CAPACITY_KEY capacity_key: Option<&'a str> = "capacityKey";
        /// The factor for that amount.
        CAPACITY_MULTIPLIER capacity_multiplier: &'a Value = "capacityMultiplier";
        /// The amount for each device.
        DEVICE_MULTIPLIER device_multiplier: &'a Value = "deviceMultiplier";
    }
}

view! {
    /// The amount of a node's resource that the use of a device takes.
    NodeAllocatableOverhead {
        /// The amount for each container.
        PER_CONTAINER per_container: &'a Value = "perContainer";
        /// The amount for each pod.
        PER_POD per_pod: &'a Value = "perPod";
    }
}

view! {
    /// Keeps requests that do not tolerate it away from a device.
    DeviceTaint {
        /// None, NoSchedule or NoExecute.
        EFFECT effect: &'a str = "effect";
        /// The taint's key.
        KEY key: &'a str = "key";
        /// When it was added.
        TIME_ADDED time_added: Option<&'a str> = "timeAdded";
        /// The taint's value.
        VALUE value: &'a str = "value";
    }
}
