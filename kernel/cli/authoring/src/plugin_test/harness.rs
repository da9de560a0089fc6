//! Loads plugins for `plugin test` and `plugin replay`.
//!
//! The limits and checks are those of a server: no imports, bounded memory, validated decisions. Only the timeout is
//! longer, so that the latency of slow plugins can be measured.
use anyhow::{Context, Result, anyhow};
use sampan_api::plugin::World;
use sampan_sandbox::{CallError, Compiler, Limits, Loaded, PluginEngine, Precompiled, scheduler::SchedulerPlugin};
use scheduler_harness::{
    Subject,
    types::{Changes, Explanation, Placement, Pod, PodGroup},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// Timeout of a plugin's call.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns an engine, the parsed config, and the limits, in which worlds differ only by their timeout.
fn setting(config: &str, precompiled: Precompiled) -> Result<(Arc<PluginEngine>, Value, Limits)> {
    let config = serde_json::from_str(config).context("the plugin's config is not JSON")?;
    let worlds = [sampan_worlds::WORLDS, &[sampan_worlds::admission::CONTRACT]].concat();
    let engine = PluginEngine::compiled_by(Compiler::Here(precompiled), None, &worlds)
        .map_err(|error| anyhow!("this machine cannot run Wasm: {error:#}"))?;
    let limits = Limits {
        deadline: CALL_TIMEOUT,
        ..Limits::default()
    };
    Ok((engine, config, limits))
}

/// Shows a spinner during a load: a component with an interpreter takes many seconds to compile.
fn compiling<T>(load: impl FnOnce() -> T) -> T {
    let spinner = sampan_output::progress::spinner("compiling the plugin");
    let loaded = load();
    spinner.finish_and_clear();
    loaded
}

/// A compiled component that has accepted its config.
pub struct Component {
    loaded: Loaded,
}

impl Component {
    /// Compiles a component, unless it is precompiled.
    ///
    /// # Errors
    /// If it is not a component, implements another world, or has imports.
    pub fn load(bytes: &[u8], config: &str, precompiled: Precompiled) -> Result<Self> {
        let (engine, config, limits) = setting(config, precompiled)?;
        let loaded = compiling(|| engine.load(World::Scheduler, bytes, &config, limits))
            .context("not a valid scheduler plugin")?;
        Ok(Component { loaded })
    }

    /// Compiles a component of any world.
    ///
    /// # Errors
    /// If it is not a component, implements no world, or has other imports.
    pub fn load_any(bytes: &[u8], config: &str) -> Result<(World, Self)> {
        let (engine, config, limits) = setting(config, Precompiled::default())?;
        let (world, loaded) = compiling(|| engine.load_any(bytes, &config, limits)).context("not a valid plugin")?;
        Ok((world, Component { loaded }))
    }

    pub fn loaded(&self) -> &Loaded {
        &self.loaded
    }

    /// Starts an instance for the harness of schedulers.
    ///
    /// # Errors
    /// If it cannot be started, or rejects its config.
    pub fn instance(&self) -> Result<Instance> {
        let plugin = self.plugin()?;
        Ok(Instance { plugin, took: None })
    }

    /// Starts an instance with the interface of the server.
    ///
    /// # Errors
    /// As [`Component::instance`].
    pub fn plugin(&self) -> Result<SchedulerPlugin> {
        Ok(self.loaded.scheduler()?)
    }

    /// Returns name, version and summary in one line.
    pub fn describe(&self) -> String {
        let described = self.loaded.description();
        let line = format!("{} {}: {}", described.name, described.version, described.summary);
        line.chars().take(200).collect()
    }

    /// Returns the name that the component declares.
    pub fn name(&self) -> &str {
        &self.loaded.description().name
    }
}

/// An instance of a component.
pub struct Instance {
    plugin: SchedulerPlugin,
    /// Duration of the last `place` call, without the conversion of types.
    took: Option<Duration>,
}

/// Converts between the generated types of the harness and of the server, which have the same fields.
fn over<T: DeserializeOwned>(value: &impl Serialize) -> Result<T, String> {
    let value = serde_json::to_value(value).and_then(serde_json::from_value);
    value.map_err(|error| format!("the contracts of SDK and server differ: {error}"))
}

fn failed(error: &CallError) -> String {
    format!("the plugin failed: {error}")
}

impl Subject for Instance {
    fn sync(&mut self, base: u64, next: u64, changes: Changes) -> Result<(), String> {
        let synced = self.plugin.sync(base, next, &over(&changes)?);
        synced.map_err(|error| failed(&error))
    }

    fn place(&mut self, pods: &[Pod], groups: &[PodGroup]) -> Result<Placement, String> {
        let pods: Vec<_> = over(&pods)?;
        let groups: Vec<_> = over(&groups)?;
        let started = Instant::now();
        let placed = self.plugin.place(&pods, &groups);
        self.took = Some(started.elapsed());
        over(&placed.map_err(|error| failed(&error))?)
    }

    fn explain(&mut self, pod: &Pod, most: u32) -> Result<Explanation, String> {
        let explained = self.plugin.explain(&over(pod)?, most);
        over(&explained.map_err(|error| failed(&error))?)
    }

    fn took(&self) -> Option<Duration> {
        self.took
    }
}
