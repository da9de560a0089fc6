//! The NetworkConfiguration: settings of the network that hold on all nodes, also on those that join later.
use crate::{Causes, Document, FieldValue, Strategy};
use sampan_api::{
    Key, Object,
    ingress_limits::{IngressLimits, RESOURCE},
};
use sampan_printers::columns::{AGE, NAME, standard};
use sampan_state::Snapshot;

const ONLY_NAME: &str = "default";

const ADDRESSES: &str = "ingressAddresses";
const BACKENDS: &str = "ingressBackends";

pub(crate) const CONFIGURATION: Strategy = Strategy {
    kinds: &["NetworkConfiguration"],
    validate,
    columns: &[
        NAME,
        standard("INGRESS-ADDRESSES", |o, _| o[ADDRESSES].text().to_owned()),
        standard("INGRESS-BACKENDS", |o, _| o[BACKENDS].text().to_owned()),
        AGE,
    ],
    ..Strategy::DEFAULT
};

/// Returns the key of the one configuration.
pub fn key() -> Key {
    Key::new(RESOURCE, "", ONLY_NAME)
}

/// Returns the limits that the stored configuration sets.
pub fn ingress_limits(state: &Snapshot) -> IngressLimits {
    let limits = |stored: &Object| IngressLimits {
        has_only_node_address: stored.field_value(ADDRESSES) == "Node",
        has_only_cluster_backends: stored.field_value(BACKENDS) == "Cluster",
    };
    state.get(&key()).as_deref().map(limits).unwrap_or_default()
}

/// Sets the limits in a configuration.
pub fn set_ingress_limits(configuration: &mut Object, limits: IngressLimits) {
    if limits.has_only_node_address {
        configuration.set_field(ADDRESSES, "Node");
    }
    if limits.has_only_cluster_backends {
        configuration.set_field(BACKENDS, "Cluster");
    }
}

fn validate(object: &Document, causes: &mut Causes) {
    if object.metadata.name != ONLY_NAME {
        causes.add("metadata.name", "must be \"default\": a cluster has one configuration");
    }
}
