//! Finds the resources that nodes may read because a network or ingress plugin watches them, beyond those of built-in plugins.
use super::{Mode, PluginSpec, PluginStatus, World, is_built_in};
use crate::{Object, storage};

/// The resources that a plugin may watch and that agents do not read whole otherwise.
pub const RESOURCES: &[&str] = &[
    "pods",
    "nodes",
    "configmaps",
    "events",
    storage::VOLUMES,
    storage::SNAPSHOTS,
];

/// Returns those of [`RESOURCES`] that a plugin opens to all nodes now. One on standby does not run, and opens none.
pub fn of(plugin: &Object) -> Vec<&'static str> {
    let may_run = |spec: PluginSpec| spec.effective().mode != Mode::Standby;
    let mut resources = needed_by(plugin);
    if !resources.is_empty() && !plugin.field("spec").is_ok_and(may_run) {
        resources.clear();
    }
    resources
}

/// Returns those of [`RESOURCES`] that nodes must read to run a plugin: all of them, unless its status says what it watches.
pub fn needed_by(plugin: &Object) -> Vec<&'static str> {
    let worlds = [World::Network, World::Ingress];
    let is_custom = |spec: PluginSpec| worlds.contains(&spec.world) && !is_built_in(plugin, &spec);
    if !worlds.iter().any(|world| plugin.may_mention("spec", world.as_str()))
        || !plugin.field("spec").is_ok_and(is_custom)
    {
        return Vec::new();
    }
    let watches = plugin.field::<PluginStatus>("status").unwrap_or_default().watches;
    let is_watched = |resource: &&str| {
        watches
            .as_ref()
            .is_none_or(|watches| watches.iter().any(|watched| watched == resource))
    };
    RESOURCES.iter().copied().filter(is_watched).collect()
}

/// Returns the warning about a plugin that opens any resource once it runs.
pub fn warning(plugin: &Object) -> Option<String> {
    let resources = needed_by(plugin);
    (!resources.is_empty()).then(|| {
        format!(
            "unless this plugin is on standby, each node may read all {}, since the plugin may watch them",
            resources.join(", ")
        )
    })
}
