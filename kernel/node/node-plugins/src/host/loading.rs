//! Fetches the components of plugins from the binary or a server, checks their digests, and compiles them.
use super::PluginHost;
use crate::{Plugin, plugin::Code};
use sampan_api::{
    ApiError,
    plugin::{PluginSpec, World},
};
use sampan_sandbox::Loaded;
use serde_json::Value;
use std::{
    any::Any,
    borrow::Cow,
    sync::Arc,
    time::{Duration, Instant},
};

/// Delay before another attempt to fetch a plugin.
const FETCH_RETRY_DELAY: Duration = Duration::from_secs(2);

/// Delay before another attempt to compile a plugin, if memory or time was insufficient.
const LOAD_RETRY_DELAY: Duration = Duration::from_secs(10);

pub type Compile = Arc<dyn Fn(&[u8], &Value) -> Result<Code, LoadError> + Send + Sync>;

/// Why a plugin was not loaded.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error("it cannot fetch the plugin: {0}")]
    Fetch(ApiError),
    /// A later attempt may succeed.
    #[error("it cannot load the plugin now: {0}")]
    Transient(String),
    /// Its component or its configuration is invalid.
    #[error("{0}")]
    Invalid(String),
}

impl From<sampan_sandbox::LoadError> for LoadError {
    fn from(error: sampan_sandbox::LoadError) -> Self {
        let kind = if error.passes() { Self::Transient } else { Self::Invalid };
        kind(error.to_string())
    }
}

impl PluginHost {
    /// Sets the compiler of a world that does not run in the sandbox. It gets a component and its configuration, and may block.
    pub fn compile_with<T: Any + Send + Sync>(
        &self,
        world: World,
        compile: impl Fn(&[u8], &Value) -> Result<T, LoadError> + Send + Sync + 'static,
    ) {
        let compile: Compile = Arc::new(move |bytes, config| Ok(Arc::new(compile(bytes, config)?)));
        self.compilers.lock().insert(world, compile);
    }

    /// Loads a plugin in any mode, for a comparison.
    ///
    /// # Errors
    /// If it cannot be loaded.
    pub async fn candidate(&self, name: &str, spec: &PluginSpec) -> Result<Arc<Loaded>, LoadError> {
        self.loaded(&self.plugin(name, None, spec.clone())).await
    }

    pub(super) async fn loaded(&self, plugin: &Plugin) -> Result<Arc<Loaded>, LoadError> {
        self.load(plugin).await?;
        let world = plugin.spec.world;
        let elsewhere = || LoadError::Invalid(format!("plugins of the world {world} do not run in the sandbox"));
        plugin.code().ok_or_else(elsewhere)
    }

    /// Tries until a plugin is loaded or turns out to be invalid.
    pub(super) async fn load_and_publish(self: Arc<Self>, plugin: Arc<Plugin>) {
        while let Err(error) = self.load(&plugin).await {
            let delay = match &error {
                LoadError::Fetch(_) => {
                    tracing::debug!(plugin = plugin.name, %error, "cannot fetch a plugin now");
                    FETCH_RETRY_DELAY
                }
                LoadError::Transient(why) => {
                    tracing::warn!(plugin = plugin.name, why, "cannot load a plugin now");
                    LOAD_RETRY_DELAY
                }
                LoadError::Invalid(why) => {
                    plugin.give_up(why);
                    break;
                }
            };
            tokio::time::sleep(delay).await;
        }
        self.publish();
    }

    async fn load(&self, plugin: &Plugin) -> Result<(), LoadError> {
        plugin
            .code
            .get_or_try_init(|| self.fetch_and_compile(plugin))
            .await
            .map(drop)
    }

    async fn fetch_and_compile(&self, plugin: &Plugin) -> Result<Code, LoadError> {
        let PluginSpec {
            world, digest, config, ..
        } = plugin.spec.clone();
        let engine = self.engine.clone();
        let mut limits = self.engine.limits(world);
        if world == sampan_api::plugin::World::Ingress {
            limits.answer = crate::ingress::MAX_ANSWER_BYTES;
        }

        let bytes = match engine.precompiled().wasm(&digest) {
            Some(built_in) => Cow::Borrowed(built_in),
            None => Cow::Owned(
                self.plane
                    .fetch_plugin(&digest, limits.component)
                    .await
                    .map_err(LoadError::Fetch)?,
            ),
        };

        let compile = self.compilers.lock().get(&world).cloned();
        let started = Instant::now();
        let compiled = sampan_tasks::spawn_blocking(move || -> Result<Code, LoadError> {
            if engine.precompiled().digest_of(&bytes) != digest {
                return Err(LoadError::Invalid(format!(
                    "the received bytes do not have the digest {digest}"
                )));
            }
            if let Some(compile) = compile {
                return compile(&bytes, &config);
            }
            Ok(Arc::new(engine.load(world, &bytes, &config, limits)?))
        });

        let code = compiled
            .await
            .map_err(|error| LoadError::Invalid(error.to_string()))??;
        let digest = &plugin.spec.digest;
        let elapsed = started.elapsed();
        tracing::info!(plugin = plugin.name, digest, ?elapsed, "loaded a plugin");
        Ok(code)
    }
}
