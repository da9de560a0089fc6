//! Reports whether this node has switched to a plugin that was activated.
use super::NetworkController;
use crate::plugins::{registry::PluginKey, slot::LoadedPlugin};
use sampan_api::{
    Key, Revision,
    plugin::{self, PluginSpec, World},
    rpc::Activation,
};

impl NetworkController {
    /// Returns the state of a plugin whose object was activated at `revision`.
    pub fn activation(&self, name: &str, revision: Revision) -> Activation {
        let object = self.objects.get(&Key::new(plugin::RESOURCE, "", name));
        let object = object.filter(|object| object.metadata.resource_version >= revision);
        let Some(spec) = object.and_then(|object| object.field::<PluginSpec>("spec").ok()) else {
            return Activation::Pending;
        };
        let key = PluginKey::of(&spec);
        if self.registry.is_invalid(&key) {
            return Activation::Failed;
        }
        let name = name.to_owned();
        let plugin = self.registry.loaded(&key).map(|loaded| LoadedPlugin { name, loaded });
        let activation = match spec.world {
            World::Network => plugin.and_then(|plugin| Some(self.slots.get(&spec.slot)?.activation(&plugin))),
            World::Ingress => plugin.and_then(|plugin| Some(self.ingresses.get(&spec.slot)?.activation(&plugin))),
            World::Ipam => plugin.map(|plugin| self.ipam.activation(&plugin)),
            World::Filter => Some(self.filter_plugins.activation(&spec.slot, &key)),
            // The network keeps no instance of other plugins, so it has nothing to switch.
            _ => Some(Activation::Active),
        };
        activation.unwrap_or(Activation::Pending)
    }
}
