//! Finds the resources that nodes may read because a network or ingress plugin watches them, beyond those of built-in plugins.
use super::{BUILTIN, PluginSpec, PluginStatus, World};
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

/// Returns those of [`RESOURCES`] that a plugin opens to all nodes: all of them, unless its status says what it watches. Its mode
/// does not count: `plugin diff` and a rollback also run one that is not active.
pub fn of(plugin: &Object) -> Vec<&'static str> {
    let worlds = [World::Network, World::Ingress];
    let is_custom = |spec: PluginSpec| {
        worlds.contains(&spec.world) && plugin.metadata.annotations.get(BUILTIN) != Some(&spec.digest)
    };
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

/// Returns the warning about a plugin that opens any resource.
pub fn warning(plugin: &Object) -> Option<String> {
    let resources = of(plugin);
    (!resources.is_empty()).then(|| {
        format!(
            "until this plugin is removed, each node may read all {}, since the plugin may watch them",
            resources.join(", ")
        )
    })
}
