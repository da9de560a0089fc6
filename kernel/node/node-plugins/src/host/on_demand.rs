//! Calls a slot whose plugins keep no state: the active plugin, the last good one if that fails, and the shadow.
use super::{LoadError, PluginHost};
use crate::Plugin;
use sampan_api::{
    ApiError, Object,
    plugin::{self, Mode, PluginSpec, World},
    rpc::Selection,
};
use sampan_sandbox::Loaded;
use std::sync::Arc;

/// Calls of shadows beyond this number are dropped, so that a slow shadow holds few threads.
pub const MAX_SHADOW_CALLS: usize = 16;

/// Why a plugin gave no answer, for users.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct PluginFailure(pub String);

type LoadResult = Result<Arc<Loaded>, PluginFailure>;

/// The plugins of a slot at one moment.
#[derive(Clone)]
pub struct OnDemandSlot {
    host: Arc<PluginHost>,
    /// In the order in which they are asked.
    plugins: Vec<(Arc<Plugin>, LoadResult)>,
    shadow: Option<Arc<Plugin>>,
    /// The failures of a comparison are not reported.
    is_trial: bool,
}

impl PluginHost {
    /// Returns the plugins that a slot has now, and loads those that decide. It asks a server, since the watch may be behind.
    ///
    /// # Errors
    /// If no server answers.
    pub async fn slot(self: &Arc<Self>, world: World, name: &str) -> Result<OnDemandSlot, ApiError> {
        // The name may be any text, and must not become part of a selector.
        if !sampan_api::is_name(name) {
            return self.slot_of(&[]).await;
        }
        let fields = format!("spec.world={world},spec.slot={name},spec.mode!=Standby");
        let objects = self
            .plane
            .list(Selection::of(plugin::RESOURCE).with_fields(fields))
            .await?;
        self.slot_of(&objects).await
    }

    pub(super) async fn slot_of(self: &Arc<Self>, objects: &[Object]) -> Result<OnDemandSlot, ApiError> {
        let mut deciding = Vec::new();
        let mut shadow = None;
        let mut plugins = Vec::new();
        for (mode, plugin) in objects.iter().filter_map(|object| self.plugin_of(object)) {
            match mode {
                Mode::Active | Mode::LastGood => deciding.push(((plugin.is_given_up(), mode != Mode::Active), plugin)),
                Mode::Shadow => shadow = Some(plugin),
                Mode::Standby => {}
            }
        }
        deciding.sort_by_key(|(rank, _)| *rank);
        for (_, plugin) in deciding {
            let loaded = self.fetched(&plugin).await?;
            plugins.push((plugin, loaded));
        }
        Ok(OnDemandSlot {
            host: self.clone(),
            plugins,
            shadow,
            is_trial: false,
        })
    }

    /// Returns a slot with only this plugin, which may have any mode, for a comparison.
    ///
    /// # Errors
    /// If it cannot be loaded.
    pub async fn trial_slot(self: &Arc<Self>, name: &str, spec: &PluginSpec) -> Result<OnDemandSlot, LoadError> {
        let plugin = self.plugin(name, None, spec.clone());
        let loaded = self.loaded(&plugin).await?;
        Ok(OnDemandSlot {
            host: self.clone(),
            plugins: vec![(plugin, Ok(loaded))],
            shadow: None,
            is_trial: true,
        })
    }

    /// Loads a plugin. A server that does not answer is no failure of the plugin.
    async fn fetched(&self, plugin: &Plugin) -> Result<LoadResult, ApiError> {
        match self.loaded(plugin).await {
            Ok(loaded) => Ok(Ok(loaded)),
            Err(LoadError::Fetch(error)) => Err(error),
            Err(LoadError::Transient(why) | LoadError::Invalid(why)) => Ok(Err(PluginFailure(format!(
                "cannot load the plugin {}: {why}",
                plugin.name
            )))),
        }
    }
}

impl OnDemandSlot {
    /// Returns the name of the plugin that is asked first.
    pub fn first(&self) -> Option<&str> {
        self.plugins.first().map(|(plugin, _)| plugin.name.as_str())
    }

    /// Returns a slot with only the first plugin, for a comparison.
    #[must_use]
    pub fn trial(&self) -> Self {
        OnDemandSlot {
            host: self.host.clone(),
            plugins: self.plugins.iter().take(1).cloned().collect(),
            shadow: None,
            is_trial: true,
        }
    }

    /// Returns the first answer of the plugins, or the first failure; None if the slot is empty. The shadow agrees if its answer
    /// has the same `text`, and `about` names the call in its events. Blocks, within a tokio runtime.
    pub fn call<T: 'static>(
        &self,
        about: &str,
        text: fn(&T) -> String,
        ask: impl Fn(&Plugin, &Loaded) -> Result<T, PluginFailure> + Send + 'static,
    ) -> Option<Result<T, PluginFailure>> {
        let mut failures = Vec::new();
        let answer = self.plugins.iter().find_map(|(plugin, loaded)| {
            let answer = loaded.clone().and_then(|loaded| ask(plugin, &loaded));
            answer.map_err(|failure| failures.push((plugin, failure))).ok()
        });

        for (plugin, PluginFailure(why)) in failures.iter().filter(|_| !self.is_trial) {
            // If all plugins fail, the input may be the cause, and a rollback would not help.
            if answer.is_some() {
                plugin.failed(why)
            } else {
                plugin.warn(why)
            }
        }

        let Some(answer) = answer else {
            return failures.into_iter().next().map(|(_, failure)| Err(failure));
        };

        if let Some(shadow) = self.shadow.clone()
            && let Ok(permit) = self.host.shadow_calls.clone().try_acquire_owned()
        {
            let host = self.host.clone();
            let about = about.to_owned();
            let active = text(&answer);
            // In a task of its own the shadow delays no caller.
            sampan_tasks::spawn(async move {
                let Ok(loaded) = host.fetched(&shadow).await else {
                    return;
                };
                sampan_tasks::spawn_blocking(move || {
                    let _permit = permit;
                    match loaded.and_then(|loaded| ask(&shadow, &loaded)).map(|own| text(&own)) {
                        Ok(own) if own == active => {}
                        Ok(own) => shadow.differs(&about, &own, &active),
                        Err(PluginFailure(why)) => shadow.warn(&why),
                    }
                });
            });
        }

        Some(Ok(answer))
    }
}
