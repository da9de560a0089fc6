//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Lists endpoints of the Service that the label kubernetes.io/service-name names.
    EndpointSlice {
        /// Whether the addresses are of IPv4 or of IPv6, or host names (FQDN).
        ADDRESS_TYPE address_type: &'a str = "addressType";
        /// The version of the format, discovery.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The endpoints.
        ENDPOINTS endpoints: List<'a, Endpoint<'a>> = "endpoints";
        /// The kind, EndpointSlice.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The ports that each of the endpoints has.
        PORTS ports: List<'a, EndpointPort<'a>> = "ports";
    }
    ADDRESS_TYPE_FQDN = "FQDN";
    ADDRESS_TYPE_IPV4 = "IPv4";
    ADDRESS_TYPE_IPV6 = "IPv6";
}

view! {
    /// Lists the endpoints of the Service of the same name; the cluster writes them if the Service has a selector.
    Endpoints {
        /// The version of the format, v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, Endpoints.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The endpoints, grouped by their ports.
        SUBSETS subsets: List<'a, EndpointSubset<'a>> = "subsets";
    }
}

view! {
    /// One of the places that a Service's connections go to, usually a pod.
    Endpoint {
        /// The endpoint's addresses; connections go to the first one.
        ADDRESSES addresses: List<'a, &'a str> = "addresses";
        /// Whether the endpoint takes connections.
        CONDITIONS conditions: EndpointConditions<'a> = "conditions";
        /// Where the endpoint is.
        DEPRECATED_TOPOLOGY deprecated_topology: Map<'a, &'a str> = "deprecatedTopology";
        /// The nodes and zones whose clients should prefer the endpoint. Nodes follow forZones if the Service has the annotation service.kubernetes.io/topology-mode: Auto, and otherwise its trafficDistribution.
        HINTS hints: EndpointHints<'a> = "hints";
        /// The endpoint's own name below that of its Service.
        HOSTNAME hostname: Option<&'a str> = "hostname";
        /// The node that the endpoint is on.
        NODE_NAME node_name: Option<&'a str> = "nodeName";
        /// The object behind the endpoint, usually a pod.
        TARGET_REF target_ref: ObjectReference<'a> = "targetRef";
        /// The zone that the endpoint is in.
        ZONE zone: Option<&'a str> = "zone";
    }
}

view! {
    /// A port of the endpoints of an EndpointSlice.
    EndpointPort {
        /// The protocol above TCP or UDP, as the Service's port names it.
        APP_PROTOCOL app_protocol: Option<&'a str> = "appProtocol";
        /// The name of the Service's port that connections come from.
        NAME name: &'a str = "name" or "";
        /// The number of the port on the endpoints.
        PORT port: Option<i64> = "port";
        /// TCP, UDP or SCTP.
        PROTOCOL protocol: &'a str = "protocol" or "TCP";
    }
    PROTOCOL_SCTP = "SCTP";
    PROTOCOL_TCP = "TCP";
    PROTOCOL_UDP = "UDP";
}

view! {
    /// Endpoints that have the same ports.
    EndpointSubset {
        /// The endpoints that get new connections.
        ADDRESSES addresses: List<'a, EndpointAddress<'a>> = "addresses";
        /// The endpoints that get none.
        NOT_READY_ADDRESSES not_ready_addresses: List<'a, EndpointAddress<'a>> = "notReadyAddresses";
        /// The ports that each of the endpoints has.
        PORTS ports: List<'a, EndpointSubsetPort<'a>> = "ports";
    }
}

view! {
    /// An endpoint in an Endpoints object.
    EndpointAddress {
        /// The endpoint's own name below that of its Service.
        HOSTNAME hostname: &'a str = "hostname";
        /// The IP address.
        IP ip: &'a str = "ip";
        /// The node that the endpoint is on.
        NODE_NAME node_name: Option<&'a str> = "nodeName";
        /// The object behind the endpoint, usually a pod.
        TARGET_REF target_ref: ObjectReference<'a> = "targetRef";
    }
}

view! {
    /// A port of the endpoints in an Endpoints object.
    EndpointSubsetPort {
        /// The protocol above TCP or UDP, as the Service's port names it.
        APP_PROTOCOL app_protocol: Option<&'a str> = "appProtocol";
        /// The name of the Service's port that connections come from; required if there are several ports.
        NAME name: &'a str = "name";
        /// The number of the port on the endpoints.
        PORT port: i64 = "port";
        /// TCP, UDP or SCTP.
        PROTOCOL protocol: &'a str = "protocol" or "TCP";
    }
    PROTOCOL_SCTP = "SCTP";
    PROTOCOL_TCP = "TCP";
    PROTOCOL_UDP = "UDP";
}

view! {
    /// Whether an endpoint takes connections.
    EndpointConditions {
        /// Whether the endpoint gets new connections; if it is missing, it does.
        READY ready: Option<bool> = "ready";
        /// Whether the endpoint answers, even while it is terminating.
        SERVING serving: Option<bool> = "serving";
        /// Whether the endpoint is terminating; it then gets new connections only while it serves and no other one is ready.
        TERMINATING terminating: Option<bool> = "terminating";
    }
}

view! {
    /// The clients that should prefer an endpoint.
    EndpointHints {
        /// The nodes whose clients should prefer it.
        FOR_NODES for_nodes: List<'a, ForNode<'a>> = "forNodes";
        /// The zones whose clients should prefer it.
        FOR_ZONES for_zones: List<'a, ForZone<'a>> = "forZones";
    }
}

view! {
    /// A node in the hints of an endpoint.
    ForNode {
        /// The name of the node.
        NAME name: &'a str = "name";
    }
}

view! {
    /// A zone in the hints of an endpoint.
    ForZone {
        /// The name of the zone.
        NAME name: &'a str = "name";
    }
}
