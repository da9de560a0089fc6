//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// A machine that runs pods; its agent creates the object.
    Node {
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// What administrators and controllers set.
        SPEC spec: NodeSpec<'a> = "spec";
        /// What the node's agent reports.
        STATUS status: NodeStatus<'a> = "status";
    }
}

view! {
    /// What administrators and controllers set for a node.
    NodeSpec {
        /// Where the agent's configuration comes from.
        CONFIG_SOURCE config_source: &'a Value = "configSource";
        /// An id from outside of the cluster, in an old form.
        EXTERNAL_ID external_id: &'a str = "externalID";
        /// The range of the node's pod addresses.
        POD_CIDR pod_cidr: &'a str = "podCIDR";
        /// The ranges of the node's pod addresses, one for each IP family; the first is podCIDR.
        POD_CIDRS pod_cidrs: List<'a, &'a str> = "podCIDRs";
        /// Who forbids that pods make room for others that grow.
        POD_PREEMPTION_POLICY pod_preemption_policy: &'a Value = "podPreemptionPolicy";
        /// The machine's id at its cloud provider.
        PROVIDER_ID provider_id: &'a str = "providerID";
        /// Marks that keep pods away unless they tolerate them.
        TAINTS taints: List<'a, Taint<'a>> = "taints";
        /// Whether the node gets no new pods.
        UNSCHEDULABLE unschedulable: bool = "unschedulable";
    }
}

view! {
    /// What a node's agent reports.
    NodeStatus {
        /// The node's addresses and host name.
        ADDRESSES addresses: List<'a, NodeAddress<'a>> = "addresses";
        /// The resources that pods can request.
        ALLOCATABLE allocatable: Map<'a, &'a Value> = "allocatable";
        /// All resources of the node.
        CAPACITY capacity: Map<'a, &'a Value> = "capacity";
        /// When the node's certificate ends, unless the node renews it; a field of Sampan's own.
        CERTIFICATE_EXPIRY certificate_expiry: Option<&'a str> = "certificateExpiry";
        /// Whether the node is ready, and what it lacks.
        CONDITIONS conditions: List<'a, NodeCondition<'a>> = "conditions";
        /// The state of the configuration from spec.configSource.
        CONFIG config: &'a Value = "config";
        /// The ports that the cluster itself uses on the node.
        DAEMON_ENDPOINTS daemon_endpoints: NodeDaemonEndpoints<'a> = "daemonEndpoints";
        /// Optional features of Kubernetes that the node has.
        DECLARED_FEATURES declared_features: List<'a, &'a str> = "declaredFeatures";
        /// What keeps failing on the node, such as the requests of an Ingress; a field of Sampan's own.
        FAILURES failures: List<'a, NodeFailure<'a>> = "failures";
        /// What the container runtime can do.
        FEATURES features: NodeFeatures<'a> = "features";
        /// The images on the node, which the scheduler takes into account; agents do not report them.
        IMAGES images: List<'a, ContainerImage<'a>> = "images";
        /// Package or Binary if the node runs as the service of `sampan install`, which a Maintenance needs; a field of Sampan's own.
        INSTALLATION installation: &'a str = "installation";
        /// The node's hardware, kernel and software.
        NODE_INFO node_info: NodeSystemInfo<'a> = "nodeInfo";
        /// The node's phase, in an old form.
        PHASE phase: &'a str = "phase";
        /// The container runtimes that pods can choose.
        RUNTIME_HANDLERS runtime_handlers: List<'a, NodeRuntimeHandler<'a>> = "runtimeHandlers";
        /// The nodes to which the packets of pods take a direct route; a field of Sampan's own.
        UNENCRYPTED_PEERS unencrypted_peers: List<'a, &'a str> = "unencryptedPeers";
        /// The volumes of CSI drivers that are attached to the node.
        VOLUMES_ATTACHED volumes_attached: &'a Value = "volumesAttached";
        /// The attached volumes of CSI drivers that the node uses, or is about to use.
        VOLUMES_IN_USE volumes_in_use: List<'a, &'a str> = "volumesInUse";
    }
}

builder! {
    NodeStatusBuilder of NodeStatus {
        addresses: [NodeAddressBuilder] = "addresses";
        allocatable: Value = "allocatable";
        capacity: Value = "capacity";
        certificate_expiry: String = "certificateExpiry";
        conditions: [NodeConditionBuilder] = "conditions";
        config: Value = "config";
        daemon_endpoints: NodeDaemonEndpointsBuilder = "daemonEndpoints";
        declared_features: [String] = "declaredFeatures";
        failures: [NodeFailureBuilder] = "failures";
        features: NodeFeaturesBuilder = "features";
        images: [ContainerImageBuilder] = "images";
        installation: String = "installation";
        node_info: NodeSystemInfoBuilder = "nodeInfo";
        phase: String = "phase";
        runtime_handlers: [NodeRuntimeHandlerBuilder] = "runtimeHandlers";
        unencrypted_peers: [String] = "unencryptedPeers";
        volumes_attached: Value = "volumesAttached";
        volumes_in_use: [String] = "volumesInUse";
    }
}

view! {
    /// A mark of a node that keeps pods away unless they tolerate it.
    Taint {
        /// What happens to other pods: NoSchedule, PreferNoSchedule, or NoExecute, which also evicts those that run.
        EFFECT effect: &'a str = "effect";
        /// The key that tolerations name.
        KEY key: &'a str = "key";
        /// When it was set, from which tolerationSeconds count.
        TIME_ADDED time_added: Option<&'a str> = "timeAdded";
        /// The value that tolerations name.
        VALUE value: &'a str = "value";
    }
    EFFECT_NO_EXECUTE = "NoExecute";
    EFFECT_NO_SCHEDULE = "NoSchedule";
    EFFECT_PREFER_NO_SCHEDULE = "PreferNoSchedule";
}

view! {
    /// An address of a node.
    NodeAddress {
        /// The address or name.
        ADDRESS address: &'a str = "address";
        /// What it is: for example InternalIP or Hostname.
        TYPE type_: &'a str = "type";
    }
}

builder! {
    NodeAddressBuilder of NodeAddress {
        address: String = "address";
        type_: String = "type";
    }
}

view! {
    /// One aspect of a node's state.
    NodeCondition {
        /// When the node last reported it.
        LAST_HEARTBEAT_TIME last_heartbeat_time: Option<&'a str> = "lastHeartbeatTime";
        /// When the status last changed.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// Why it has this status, for people to read.
        MESSAGE message: &'a str = "message";
        /// Why it has this status, as one word for programs.
        REASON reason: &'a str = "reason";
        /// True, False or Unknown.
        STATUS status: &'a str = "status";
        /// The name of the aspect, such as Ready or DiskPressure.
        TYPE type_: &'a str = "type";
    }
}

builder! {
    NodeConditionBuilder of NodeCondition {
        last_heartbeat_time: String = "lastHeartbeatTime";
        last_transition_time: String = "lastTransitionTime";
        message: String = "message";
        reason: String = "reason";
        status: String = "status";
        type_: String = "type";
    }
}

view! {
    /// Something that keeps failing on a node.
    NodeFailure {
        /// The address of the backend, the name server or the load balancer, if the failure has one.
        ADDRESS address: &'a str = "address";
        /// The kind of the object concerned; absent if that is the node itself.
        KIND kind: &'a str = "kind";
        /// What fails and why, for people to read.
        MESSAGE message: &'a str = "message";
        /// The name of the object concerned.
        NAME name: &'a str = "name";
        /// The namespace of the object concerned.
        NAMESPACE namespace: &'a str = "namespace";
        /// What fails, as one word for programs.
        REASON reason: &'a str = "reason";
    }
}

builder! {
    NodeFailureBuilder of NodeFailure {
        address: String = "address";
        kind: String = "kind";
        message: String = "message";
        name: String = "name";
        namespace: String = "namespace";
        reason: String = "reason";
    }
}

view! {
    /// The ports that the cluster itself uses on a node.
    NodeDaemonEndpoints {
        /// The port of the node's agent.
        KUBELET_ENDPOINT kubelet_endpoint: DaemonEndpoint<'a> = "kubeletEndpoint";
        /// The port of the network between the nodes; a field of Sampan's own.
        OVERLAY_ENDPOINT overlay_endpoint: DaemonEndpoint<'a> = "overlayEndpoint";
        /// All ports that Services and pods cannot have on the node; a field of Sampan's own.
        PORTS ports: List<'a, ListeningPort<'a>> = "ports";
    }
}

builder! {
    NodeDaemonEndpointsBuilder of NodeDaemonEndpoints {
        kubelet_endpoint: DaemonEndpointBuilder = "kubeletEndpoint";
        overlay_endpoint: DaemonEndpointBuilder = "overlayEndpoint";
        ports: [ListeningPortBuilder] = "ports";
    }
}

view! {
    /// An image on a node.
    ContainerImage {
        /// The names of the image.
        NAMES names: List<'a, &'a str> = "names";
        /// Its size in bytes.
        SIZE_BYTES size_bytes: i64 = "sizeBytes";
    }
}

builder! {
    ContainerImageBuilder of ContainerImage {
        names: [String] = "names";
        size_bytes: i64 = "sizeBytes";
    }
}

view! {
    /// A node's hardware, kernel and software.
    NodeSystemInfo {
        /// The processor's architecture, such as amd64.
        ARCHITECTURE architecture: &'a str = "architecture";
        /// An id that changes whenever the machine starts.
        BOOT_ID boot_id: &'a str = "bootID";
        /// The program that runs containers, with its version.
        CONTAINER_RUNTIME_VERSION container_runtime_version: &'a str = "containerRuntimeVersion";
        /// The version of the kernel.
        KERNEL_VERSION kernel_version: &'a str = "kernelVersion";
        /// The version of kube-proxy, which is empty since there is none.
        KUBE_PROXY_VERSION kube_proxy_version: &'a str = "kubeProxyVersion";
        /// The version of Kubernetes that the node's agent follows, and after the + its own.
        KUBELET_VERSION kubelet_version: &'a str = "kubeletVersion";
        /// The machine's id, from /etc/machine-id.
        MACHINE_ID machine_id: &'a str = "machineID";
        /// The operating system, which is linux.
        OPERATING_SYSTEM operating_system: &'a str = "operatingSystem";
        /// The distribution, with its version.
        OS_IMAGE os_image: &'a str = "osImage";
        /// Whether the agent runs in a user namespace.
        RUNNING_IN_USER_NAMESPACE running_in_user_namespace: Option<bool> = "runningInUserNamespace";
        /// How much swap space the node has.
        SWAP swap: NodeSwapStatus<'a> = "swap";
        /// The id that the machine's firmware reports.
        SYSTEM_UUID system_uuid: &'a str = "systemUUID";
    }
}

builder! {
    NodeSystemInfoBuilder of NodeSystemInfo {
        architecture: String = "architecture";
        boot_id: String = "bootID";
        container_runtime_version: String = "containerRuntimeVersion";
        kernel_version: String = "kernelVersion";
        kube_proxy_version: String = "kubeProxyVersion";
        kubelet_version: String = "kubeletVersion";
        machine_id: String = "machineID";
        operating_system: String = "operatingSystem";
        os_image: String = "osImage";
        running_in_user_namespace: bool = "runningInUserNamespace";
        swap: NodeSwapStatusBuilder = "swap";
        system_uuid: String = "systemUUID";
    }
}

view! {
    /// A port of a node.
    DaemonEndpoint {
        /// The number of the port.
        PORT port: i64 = "Port";
    }
}

builder! {
    DaemonEndpointBuilder of DaemonEndpoint {
        port: i64 = "Port";
    }
}

view! {
    /// A port of a node that a part of the cluster listens on; a type of Sampan's own.
    ListeningPort {
        /// The part of the cluster: API, agent, overlay or ingress.
        NAME name: &'a str = "name";
        /// The number of the port.
        PORT port: i64 = "port";
        /// TCP or UDP.
        PROTOCOL protocol: &'a str = "protocol";
    }
}

builder! {
    ListeningPortBuilder of ListeningPort {
        name: String = "name";
        port: i64 = "port";
        protocol: String = "protocol";
    }
}

view! {
    /// What all runtimes of a node can do.
    NodeFeatures {
        /// Whether pods can have that field, and their status names their users.
        SUPPLEMENTAL_GROUPS_POLICY supplemental_groups_policy: Option<bool> = "supplementalGroupsPolicy";
    }
}

builder! {
    NodeFeaturesBuilder of NodeFeatures {
        supplemental_groups_policy: bool = "supplementalGroupsPolicy";
    }
}

view! {
    /// A runtime that a RuntimeClass can name.
    NodeRuntimeHandler {
        /// What it can do.
        FEATURES features: NodeRuntimeHandlerFeatures<'a> = "features";
        /// The name of the handler; it is empty for pods without a class.
        NAME name: &'a str = "name";
    }
}

builder! {
    NodeRuntimeHandlerBuilder of NodeRuntimeHandler {
        features: NodeRuntimeHandlerFeaturesBuilder = "features";
        name: String = "name";
    }
}

view! {
    /// What one runtime of a node can do.
    NodeRuntimeHandlerFeatures {
        /// Whether mounts can have recursiveReadOnly.
        RECURSIVE_READ_ONLY_MOUNTS recursive_read_only_mounts: Option<bool> = "recursiveReadOnlyMounts";
        /// Whether pods can have hostUsers: false.
        USER_NAMESPACES user_namespaces: Option<bool> = "userNamespaces";
    }
}

builder! {
    NodeRuntimeHandlerFeaturesBuilder of NodeRuntimeHandlerFeatures {
        recursive_read_only_mounts: bool = "recursiveReadOnlyMounts";
        user_namespaces: bool = "userNamespaces";
    }
}

view! {
    /// The swap space of a node.
    NodeSwapStatus {
        /// Its size in bytes.
        CAPACITY capacity: Option<i64> = "capacity";
    }
}

builder! {
    NodeSwapStatusBuilder of NodeSwapStatus {
        capacity: i64 = "capacity";
    }
}
