//! The settings of a cluster's NetworkConfiguration, which the servers send to each agent.
use crate::{Object, ingress_limits::IngressLimits, views::NetworkConfiguration};

/// The default value is that of a cluster without a configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkSettings {
    pub ingress_limits: IngressLimits,
    pub trusted_networks: Vec<String>,
}

impl NetworkSettings {
    pub fn of(configuration: NetworkConfiguration<'_>) -> Self {
        let ingress_limits = IngressLimits {
            has_only_node_address: configuration.ingress_addresses() == NetworkConfiguration::INGRESS_ADDRESSES_NODE,
            has_only_cluster_backends: configuration.ingress_backends()
                == NetworkConfiguration::INGRESS_BACKENDS_CLUSTER,
        };
        NetworkSettings {
            ingress_limits,
            trusted_networks: configuration.trusted_networks().iter().map(str::to_owned).collect(),
        }
    }

    /// Sets the fields of a configuration that differ from their defaults.
    pub fn write(&self, configuration: &mut Object) {
        if self.ingress_limits.has_only_node_address {
            let field = NetworkConfiguration::INGRESS_ADDRESSES;
            configuration.set_field(field.name, NetworkConfiguration::INGRESS_ADDRESSES_NODE);
        }
        if self.ingress_limits.has_only_cluster_backends {
            let field = NetworkConfiguration::INGRESS_BACKENDS;
            configuration.set_field(field.name, NetworkConfiguration::INGRESS_BACKENDS_CLUSTER);
        }
        if !self.trusted_networks.is_empty() {
            configuration.set_field(NetworkConfiguration::TRUSTED_NETWORKS.name, &self.trusted_networks);
        }
    }
}
