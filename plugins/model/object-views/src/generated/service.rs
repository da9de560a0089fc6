//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Gives a group of pods one address and one name.
    Service {
        /// The version of the format, v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, Service.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: ServiceSpec<'a> = "spec";
        /// The observed state, which the cluster sets.
        STATUS status: ServiceStatus<'a> = "status";
    }
}

view! {
    /// The desired state of a Service.
    ServiceSpec {
        /// Whether a Service of the type LoadBalancer also gets node ports.
        ALLOCATE_LOAD_BALANCER_NODE_PORTS allocate_load_balancer_node_ports: Option<bool> = "allocateLoadBalancerNodePorts";
        /// The address within the cluster, chosen by the server if it is missing; None for a headless Service, whose name stands for its endpoints.
        CLUSTER_IP cluster_ip: &'a str = "clusterIP";
        /// The addresses within the cluster, one of each IP family; the first one is clusterIP.
        CLUSTER_IPS cluster_ips: List<'a, &'a str> = "clusterIPs";
        /// More addresses at which nodes accept connections for the Service.
        EXTERNAL_IPS external_ips: List<'a, &'a str> = "externalIPs";
        /// The host name that a Service of the type ExternalName stands for.
        EXTERNAL_NAME external_name: &'a str = "externalName";
        /// Whether connections from outside go to all endpoints (Cluster), or only to those on the node that they reach (Local).
        EXTERNAL_TRAFFIC_POLICY external_traffic_policy: &'a str = "externalTrafficPolicy";
        /// The node port at which an outside load balancer asks whether the node has endpoints, for the type LoadBalancer with externalTrafficPolicy Local; chosen by the server if it is missing.
        HEALTH_CHECK_NODE_PORT health_check_node_port: i64 = "healthCheckNodePort";
        /// Whether connections from pods go to all endpoints (Cluster), or only to those on the pod's node (Local).
        INTERNAL_TRAFFIC_POLICY internal_traffic_policy: Option<&'a str> = "internalTrafficPolicy";
        /// The IP families of the Service's addresses, the main one first.
        IP_FAMILIES ip_families: List<'a, &'a str> = "ipFamilies";
        /// Whether the Service has one IP family (SingleStack), two if the cluster has them (PreferDualStack), or always two (RequireDualStack).
        IP_FAMILY_POLICY ip_family_policy: Option<&'a str> = "ipFamilyPolicy";
        /// The load balancer that serves the Service: without a value or with sampan.dev/nodes the cluster's own, otherwise another controller.
        LOAD_BALANCER_CLASS load_balancer_class: Option<&'a str> = "loadBalancerClass";
        /// The address that the Service requests from the pool of load balancers.
        LOAD_BALANCER_IP load_balancer_ip: &'a str = "loadBalancerIP";
        /// The ranges of addresses that may connect through the load balancer; without any, all may.
        LOAD_BALANCER_SOURCE_RANGES load_balancer_source_ranges: List<'a, &'a str> = "loadBalancerSourceRanges";
        /// The ports of the Service.
        PORTS ports: List<'a, ServicePort<'a>> = "ports";
        /// Whether pods that are not ready count as endpoints, too.
        PUBLISH_NOT_READY_ADDRESSES publish_not_ready_addresses: bool = "publishNotReadyAddresses";
        /// The labels of the pods behind the Service; without any, you write its Endpoints or EndpointSlices.
        SELECTOR selector: Map<'a, &'a str> = "selector";
        /// Whether each client stays with one endpoint (ClientIP) or not (None).
        SESSION_AFFINITY session_affinity: &'a str = "sessionAffinity" or "None";
        /// How long a client stays with its endpoint.
        SESSION_AFFINITY_CONFIG session_affinity_config: SessionAffinityConfig<'a> = "sessionAffinityConfig";
        /// Which endpoints get the connections while one of them is ready: those in the client's zone (PreferSameZone, PreferClose), or first those on its node (PreferSameNode).
        TRAFFIC_DISTRIBUTION traffic_distribution: Option<&'a str> = "trafficDistribution";
        /// Where the Service can be reached: ClusterIP (in the cluster), NodePort (also at a port of each node), LoadBalancer (also at addresses for outside), or ExternalName (another host's name).
        TYPE type_: &'a str = "type" or "ClusterIP";
    }
    EXTERNAL_TRAFFIC_POLICY_CLUSTER = "Cluster";
    EXTERNAL_TRAFFIC_POLICY_LOCAL = "Local";
    INTERNAL_TRAFFIC_POLICY_CLUSTER = "Cluster";
    INTERNAL_TRAFFIC_POLICY_LOCAL = "Local";
    IP_FAMILIES_IPV4 = "IPv4";
    IP_FAMILIES_IPV6 = "IPv6";
    SESSION_AFFINITY_CLIENT_IP = "ClientIP";
    SESSION_AFFINITY_NONE = "None";
    TRAFFIC_DISTRIBUTION_PREFER_CLOSE = "PreferClose";
    TRAFFIC_DISTRIBUTION_PREFER_SAME_NODE = "PreferSameNode";
    TRAFFIC_DISTRIBUTION_PREFER_SAME_ZONE = "PreferSameZone";
    TYPE_CLUSTER_IP = "ClusterIP";
    TYPE_EXTERNAL_NAME = "ExternalName";
    TYPE_LOAD_BALANCER = "LoadBalancer";
    TYPE_NODE_PORT = "NodePort";
}

view! {
    /// The observed state of a Service.
    ServiceStatus {
        /// The ports of the nodes that a load balancer holds, each as a type such as ports.sampan.dev/TCP-80, and the addresses that nodes announce.
        CONDITIONS conditions: &'a Value = "conditions";
        /// The addresses of a Service of the type LoadBalancer.
        LOAD_BALANCER load_balancer: LoadBalancerStatus<'a> = "loadBalancer";
    }
}

builder! {
    ServiceStatusBuilder of ServiceStatus {
        conditions: Value = "conditions";
        load_balancer: LoadBalancerStatusBuilder = "loadBalancer";
    }
}

view! {
    /// A port of a Service.
    ServicePort {
        /// The protocol above TCP or UDP; with kubernetes.io/h2c, Ingresses speak HTTP/2 to the endpoints.
        APP_PROTOCOL app_protocol: Option<&'a str> = "appProtocol";
        /// The name of the port, required if there are several.
        NAME name: &'a str = "name";
        /// The port on each node, for the types NodePort and LoadBalancer; chosen by the server if it is missing.
        NODE_PORT node_port: i64 = "nodePort";
        /// The port at the Service's addresses.
        PORT port: i64 = "port";
        /// TCP, UDP or SCTP.
        PROTOCOL protocol: &'a str = "protocol" or "TCP";
        /// The port of the pods, as a number or a name.
        TARGET_PORT target_port: Option<IntOrString<'a>> = "targetPort";
    }
    PROTOCOL_SCTP = "SCTP";
    PROTOCOL_TCP = "TCP";
    PROTOCOL_UDP = "UDP";
}

view! {
    /// How clients stay with an endpoint.
    SessionAffinityConfig {
        /// The settings for sessionAffinity ClientIP.
        CLIENT_IP client_ip: ClientIPConfig<'a> = "clientIP";
    }
}

view! {
    /// Where a Service is reached from outside.
    LoadBalancerStatus {
        /// The addresses.
        INGRESS ingress: List<'a, LoadBalancerIngress<'a>> = "ingress";
    }
}

builder! {
    LoadBalancerStatusBuilder of LoadBalancerStatus {
        ingress: [LoadBalancerIngressBuilder] = "ingress";
    }
}

view! {
    /// How long a client stays with an endpoint.
    ClientIPConfig {
        /// After how many seconds without a connection the client may get another endpoint.
        TIMEOUT_SECONDS timeout_seconds: i64 = "timeoutSeconds" or 10800;
    }
}

view! {
    /// An address of a Service for outside.
    LoadBalancerIngress {
        /// The host name of the load balancer.
        HOSTNAME hostname: &'a str = "hostname";
        /// The IP address.
        IP ip: &'a str = "ip";
        /// Whether packets reach the nodes with this address as their destination (VIP), or not (Proxy).
        IP_MODE ip_mode: Option<&'a str> = "ipMode";
        /// The state of each port.
        PORTS ports: &'a Value = "ports";
    }
}

builder! {
    LoadBalancerIngressBuilder of LoadBalancerIngress {
        hostname: String = "hostname";
        ip: String = "ip";
        ip_mode: String = "ipMode";
        ports: Value = "ports";
    }
}
