//! Loads the controllers that this binary contains, and that a cluster gets only when a command needs them.
use anyhow::Result;
use sampan_api::{
    plugin,
    rpc::{PluginHeader, PluginRequest, Selection},
    views::{Plugin, PluginSpec},
};
use sampan_manifests::doc::Doc;
use sampan_oci::Digest;
use sampan_session::{Session, plugin_upload::chunks};
use std::time::Duration;

/// Timeout of loading a controller. The server compiles it, which takes minutes on a small and busy machine.
const COMPILE_TIMEOUT: Duration = Duration::from_secs(900);

pub struct EmbeddedController {
    /// The name of the plugin, and of its slot.
    pub name: &'static str,
    pub component: &'static [u8],
    /// The grants that need consent.
    pub grants: &'static [&'static str],
}

fn spec(plugin: &Doc) -> PluginSpec<'_> {
    Plugin::new(&plugin.value).spec()
}

impl EmbeddedController {
    pub async fn plugins_of_slot(&self, session: &Session) -> Result<Vec<Doc>> {
        let mut plugins = session.list(&Selection::of(plugin::RESOURCE)).await?.objects;
        plugins.retain(|plugin| plugin.name() == self.name || spec(plugin).slot() == self.name);
        Ok(plugins)
    }

    /// Returns whether a plugin is this build's controller.
    pub fn is_current(&self, plugin: &Doc) -> bool {
        let digest = Digest::of(self.component).hex();
        plugin.name() == self.name && spec(plugin).digest().ends_with(&digest[..])
    }

    /// Loads this build's controller, and activates it unless a user has activated another in its slot.
    pub async fn load(&self, session: &Session) -> Result<()> {
        let plugins = self.plugins_of_slot(session).await?;
        let session = session.with_min_timeout(COMPILE_TIMEOUT);
        let mut client = session.plugins();
        let name = self.name.to_owned();

        if !plugins.iter().any(|plugin| self.is_current(plugin)) {
            let header = PluginHeader {
                name: name.clone(),
                grants: self.grants.iter().map(ToString::to_string).collect(),
                replace: true,
                ..PluginHeader::default()
            };
            session.once(client.load(chunks(header, self.component))).await?;
        }

        if !plugins.iter().any(|plugin| spec(plugin).mode() == "Active") {
            session.once(client.activate(PluginRequest { name })).await?;
        }
        Ok(())
    }
}
