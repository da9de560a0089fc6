//! The settings that level 14 keeps in the NetworkConfiguration and the EvictionConfiguration. Before, they were kept defaults and
//! keys in the configurations of two plugins. The update of those plugins removes the keys.
use super::kept_defaults;
use crate::new_object;
use sampan_admission::eviction_seconds_of_plugin;
use sampan_api::{
    ApiError, Operation, Write, network_settings::NetworkSettings, plugin::World, pod_model::cidr,
    views::EvictionConfiguration,
};
use sampan_kinds::{eviction_configuration, network_configuration};
use sampan_plugin_host::modes::SlotPlugin;
use sampan_state::{Snapshot, features};
use serde_json::json;

/// Returns the settings of the network, before and after the migration.
pub fn network(state: &Snapshot) -> NetworkSettings {
    if features::in_force(state) >= eviction_configuration::LEVEL {
        return network_configuration::settings(state);
    }

    let active = active_routes(state);
    let listed = active
        .as_ref()
        .and_then(|plugin| plugin.spec.config["trustedNetworks"].as_array());
    let networks = listed
        .into_iter()
        .flatten()
        .filter_map(|text| cidr::parse_strict(text.as_str()?));
    let networks = networks.filter(|network| network.addr().is_ipv4());
    NetworkSettings {
        ingress_limits: kept_defaults::ingress_limits(state),
        trusted_networks: networks.map(|network| network.trunc().to_string()).collect(),
    }
}

pub(super) fn writes(state: &Snapshot) -> Result<Vec<Write>, ApiError> {
    let mut writes = Vec::new();

    // Trust that is withdrawn meanwhile must not be moved.
    if let Some(routes) = active_routes(state) {
        let nothing = Operation::MergeStatus(json!({"status": {}}));
        writes.push(Write::new(routes.key, nothing).expecting(routes.object.metadata.resource_version));
    }

    let settings = network(state);
    if settings != NetworkSettings::default() {
        let key = network_configuration::key();
        let mut configuration = new_object(&key.resource, &key.name)?;
        settings.write(&mut configuration);
        writes.push(Write::new(key, Operation::Create(configuration)));
    }

    if let Some(seconds) = eviction_seconds_of_plugin(state) {
        let key = eviction_configuration::key();
        let mut configuration = new_object(&key.resource, &key.name)?;
        configuration.set_field(EvictionConfiguration::EVICTION_SECONDS.name, &seconds);
        writes.push(Write::new(key, Operation::Create(configuration)));
    }
    Ok(writes)
}

fn active_routes(state: &Snapshot) -> Option<SlotPlugin> {
    SlotPlugin::active(SlotPlugin::all(state, World::Network, "routes"))
}
