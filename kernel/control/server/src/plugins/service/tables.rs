//! Asks a plugin for the resources that it watches or reviews, and finds the slots that have its tables.
use sampan_api::{
    Selection,
    plugin::{self, Mode, PluginSpec, World},
};
use sampan_sandbox::{Loaded, PluginEngine};
use sampan_state::Snapshot;
use sampan_worlds::{admission, planner::declared};
use serde_json::Value;
use std::{collections::BTreeSet, sync::Arc};

/// Returns `status.watches` of a plugin. It calls the plugin.
pub fn watches(world: World, loaded: &Loaded) -> Option<Vec<String>> {
    if world == World::Admission {
        let resources = admission::rules(loaded).iter().flat_map(|rule| rule.resources.clone());
        return Some(Vec::from_iter(BTreeSet::from_iter(resources)));
    }
    declared(world, loaded).map(|declared| declared.watches)
}

/// Returns the slots whose active plugins fill one of a component's tables. It may compile them.
pub fn slots_of_tables(
    engine: &Arc<PluginEngine>,
    state: &Snapshot,
    world: World,
    bytes: &[u8],
    config: &Value,
) -> Vec<String> {
    if !matches!(world, World::Network | World::Ingress) {
        return Vec::new();
    }

    let tables = |bytes: &[u8], config: &Value| {
        let loaded = engine.load(world, bytes, config, engine.limits(world)).ok();
        loaded
            .and_then(|loaded| declared(world, &loaded))
            .map(|declared| declared.tables)
            .unwrap_or_default()
    };
    let own = tables(bytes, config);
    let shares_table = |spec: &PluginSpec| {
        let stored = state.blob(&spec.digest);
        let bytes = stored.as_deref().or(engine.precompiled().wasm(&spec.digest));
        bytes.is_some_and(|bytes| tables(bytes, &spec.config).iter().any(|table| own.contains(table)))
    };

    let all = Selection::of(plugin::RESOURCE);
    let specs = state
        .list(&all)
        .filter_map(|(_, object)| object.field("spec").ok().map(PluginSpec::effective));
    let active = specs.filter(|spec| spec.world == world && spec.mode == Mode::Active);
    active.filter(shares_table).map(|spec| spec.slot).collect()
}
