//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Limits which connections pods may receive and open.
    NetworkPolicy {
        /// The version of the format, networking.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, NetworkPolicy.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: NetworkPolicySpec<'a> = "spec";
    }
}

view! {
    /// The desired state of a NetworkPolicy.
    NetworkPolicySpec {
        /// The connections that the pods may open.
        EGRESS egress: List<'a, NetworkPolicyEgressRule<'a>> = "egress";
        /// The connections that the pods may receive.
        INGRESS ingress: List<'a, NetworkPolicyIngressRule<'a>> = "ingress";
        /// Selects the pods that the policy limits; an empty selector all of the namespace.
        POD_SELECTOR pod_selector: LabelSelector<'a> = "podSelector";
        /// The directions that the policy limits, Ingress and Egress; without rules for a direction, nothing is allowed in it.
        POLICY_TYPES policy_types: List<'a, &'a str> = "policyTypes";
    }
    POLICY_TYPES_EGRESS = "Egress";
    POLICY_TYPES_INGRESS = "Ingress";
}

view! {
    /// Connections that pods may open.
    NetworkPolicyEgressRule {
        /// The allowed ports; without any, all are.
        PORTS ports: List<'a, NetworkPolicyPort<'a>> = "ports";
        /// The allowed destinations; without any, all are.
        TO to: List<'a, NetworkPolicyPeer<'a>> = "to";
    }
}

view! {
    /// Connections that pods may receive.
    NetworkPolicyIngressRule {
        /// The allowed sources; without any, all are.
        FROM from: List<'a, NetworkPolicyPeer<'a>> = "from";
        /// The allowed ports; without any, all are.
        PORTS ports: List<'a, NetworkPolicyPort<'a>> = "ports";
    }
}

view! {
    /// Ports that a rule allows.
    NetworkPolicyPort {
        /// The last port of a range that begins with port.
        END_PORT end_port: Option<i64> = "endPort";
        /// The port, as a number or as the name of a container's port; without it, all ports of the protocol.
        PORT port: Option<IntOrString<'a>> = "port";
        /// TCP, UDP or SCTP.
        PROTOCOL protocol: &'a str = "protocol" or "TCP";
    }
    PROTOCOL_SCTP = "SCTP";
    PROTOCOL_TCP = "TCP";
    PROTOCOL_UDP = "UDP";
}

view! {
    /// The other side of a connection, given by an ipBlock or by selectors.
    NetworkPolicyPeer {
        /// A range of IP addresses.
        IP_BLOCK ip_block: IPBlock<'a> = "ipBlock";
        /// Selects namespaces, whose pods are meant; without it, those of the policy's namespace are.
        NAMESPACE_SELECTOR namespace_selector: LabelSelector<'a> = "namespaceSelector";
        /// Selects pods of these namespaces; without it, all are meant.
        POD_SELECTOR pod_selector: LabelSelector<'a> = "podSelector";
    }
}

view! {
    /// A range of IP addresses.
    IPBlock {
        /// The range, as in 192.0.2.0/24 or 2001:db8::/64.
        CIDR cidr: &'a str = "cidr";
        /// Ranges within it that are not meant.
        EXCEPT except: List<'a, &'a str> = "except";
    }
}
