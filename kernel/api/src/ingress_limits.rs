//! The limits that a cluster's NetworkConfiguration sets for the proxies of all nodes.
//!
//! Servers send them to agents as a list of names, and agents store that list. Agents of 0.5 know the same names.

/// The resource of the NetworkConfiguration.
pub const RESOURCE: &str = "networkconfigurations.sampan.dev";

const NODE_ADDRESS: &str = "ingress-addresses";
const CLUSTER_BACKENDS: &str = "outside-backends";

/// The default value has no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IngressLimits {
    /// Without `--ingress-addresses`, Ingresses answer only at a node's own address and on its loopback.
    pub has_only_node_address: bool,
    /// Ingresses and Gateways reach only the addresses of pods, Services and nodes.
    pub has_only_cluster_backends: bool,
}

impl IngressLimits {
    pub const ALL: Self = IngressLimits {
        has_only_node_address: true,
        has_only_cluster_backends: true,
    };

    /// Skips the names that are no limit.
    pub fn of_names(names: &[String]) -> Self {
        let has = |wanted| names.iter().any(|name| name == wanted);
        IngressLimits {
            has_only_node_address: has(NODE_ADDRESS),
            has_only_cluster_backends: has(CLUSTER_BACKENDS),
        }
    }

    pub fn names(self) -> Vec<String> {
        let names = [
            self.has_only_node_address.then_some(NODE_ADDRESS),
            self.has_only_cluster_backends.then_some(CLUSTER_BACKENDS),
        ];
        names.into_iter().flatten().map(str::to_owned).collect()
    }
}
