//! The EvictionConfiguration, which admission and the controller of nodes both follow.
use crate::{Strategy, singleton};
use sampan_api::{Key, pod_model::well_known::EVICTION_CONFIGURATIONS, views::EvictionConfiguration};
use sampan_printers::columns::{AGE, NAME, standard};
use sampan_state::Snapshot;

/// The level from which this kind and the NetworkConfiguration hold. An older server reads the configurations of plugins.
pub const LEVEL: u32 = 14;

pub(crate) const CONFIGURATION: Strategy = Strategy {
    kinds: &["EvictionConfiguration"],
    validate: singleton::check_name,
    columns: &[
        NAME,
        standard("EVICTION-SECONDS", |o, _| {
            EvictionConfiguration::new(o).eviction_seconds().to_string()
        }),
        AGE,
    ],
    ..Strategy::DEFAULT
};

/// Returns the key of the one configuration.
pub fn key() -> Key {
    Key::new(EVICTION_CONFIGURATIONS, "", singleton::NAME)
}

/// Returns the time for which a pod tolerates an unready node by default.
pub fn eviction_seconds(state: &Snapshot) -> u64 {
    let stored = state.get(&key()).map(|stored| stored.to_value());
    let seconds = EvictionConfiguration::new(&stored.unwrap_or_default()).eviction_seconds();
    seconds.max(0).cast_unsigned()
}
