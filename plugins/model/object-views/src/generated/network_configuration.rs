//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// The settings of the network that all nodes share; there is at most one object, named default.
    NetworkConfiguration {
        /// The version of the format, sampan.dev/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// Where a node without --ingress-addresses serves Ingresses: at All addresses of its machine, which is the default, or only at that of the Node and on the loopback.
        INGRESS_ADDRESSES ingress_addresses: &'a str = "ingressAddresses";
        /// What Ingresses and Gateways may reach: backends Anywhere, which is the default, or only the pods, Services and nodes of the Cluster.
        INGRESS_BACKENDS ingress_backends: &'a str = "ingressBackends";
        /// The kind, NetworkConfiguration.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// IPv4 networks on which nodes route the packets of pods directly, without encryption.
        TRUSTED_NETWORKS trusted_networks: List<'a, &'a str> = "trustedNetworks";
    }
    INGRESS_ADDRESSES_ALL = "All";
    INGRESS_ADDRESSES_NODE = "Node";
    INGRESS_BACKENDS_ANYWHERE = "Anywhere";
    INGRESS_BACKENDS_CLUSTER = "Cluster";
}
