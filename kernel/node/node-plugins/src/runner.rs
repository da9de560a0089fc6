//! Keeps one instance of a slot running: replaces it when another plugin is wanted, and after a failure.
use crate::{Plugin, backoff::PluginBackoff};
use sampan_sandbox::{CallError, Loaded};
use std::{sync::Arc, time::Instant};

/// The instance that decides in a slot, or its shadow. `I` is the instance with what its world keeps about it.
pub struct Runner<I> {
    running: Option<(Arc<Plugin>, I)>,
    /// An instance that has started and waits to take over.
    successor: Option<(Arc<Plugin>, I)>,
    backoff: PluginBackoff,
}

impl<I> Default for Runner<I> {
    fn default() -> Self {
        Runner {
            running: None,
            successor: None,
            backoff: PluginBackoff::default(),
        }
    }
}

impl<I> Runner<I> {
    /// Returns the plugin of the running instance.
    pub fn plugin(&self) -> Option<&Arc<Plugin>> {
        self.running.as_ref().map(|(plugin, _)| plugin)
    }

    pub fn running(&self) -> Option<&I> {
        self.running.as_ref().map(|(_, instance)| instance)
    }

    pub fn running_mut(&mut self) -> Option<&mut I> {
        self.running.as_mut().map(|(_, instance)| instance)
    }

    pub fn successor(&self) -> Option<&I> {
        self.successor.as_ref().map(|(_, instance)| instance)
    }

    /// Returns the running instance and the successor, with their plugins.
    pub fn instances(&self) -> impl Iterator<Item = &(Arc<Plugin>, I)> {
        self.running.iter().chain(&self.successor)
    }

    /// Returns the time of the next attempt after a failure.
    pub fn due(&self) -> Option<Instant> {
        self.backoff.due()
    }

    /// Starts a plugin as the successor, unless it has started already or it is too early after a failure.
    pub fn prepare(
        &mut self,
        wanted: Option<&Arc<Plugin>>,
        start: impl FnOnce(&Plugin, &Loaded) -> Result<I, CallError>,
    ) {
        let last = self.successor.as_ref().or(self.running.as_ref());
        let wanted = wanted.filter(|wanted| last.is_none_or(|(last, _)| !Arc::ptr_eq(last, wanted)));
        if wanted.is_some() && self.backoff.is_early(Instant::now()) {
            return;
        }
        self.backoff.began();
        if let Some(plugin) = wanted
            && let Some(loaded) = plugin.code::<Loaded>()
        {
            let started = self.checked(plugin, start(plugin, &loaded));
            self.successor = started.map(|instance| (plugin.clone(), instance));
        }
    }

    /// As [`Runner::prepare`], and the successor takes over at once.
    pub fn switch(&mut self, wanted: Option<&Arc<Plugin>>, start: impl FnOnce(&Loaded) -> Result<I, CallError>) {
        self.prepare(wanted, |_, loaded| start(loaded));
        self.running = self.successor.take().or(self.running.take());
    }

    /// Removes the running instance.
    pub fn stop(&mut self) {
        self.running = None;
    }

    /// Calls the successor, which takes over if the call succeeds.
    pub fn take_over<T>(&mut self, call: impl FnOnce(&mut I) -> Result<T, CallError>) -> Option<T> {
        let successor = self.successor.take()?;
        self.run(successor, call)
    }

    /// Calls the running instance. None: there is none, or it has failed and is removed.
    pub fn call<T>(&mut self, call: impl FnOnce(&mut I) -> Result<T, CallError>) -> Option<T> {
        let running = self.running.take()?;
        self.run(running, call)
    }

    fn run<T>(
        &mut self,
        (plugin, mut instance): (Arc<Plugin>, I),
        call: impl FnOnce(&mut I) -> Result<T, CallError>,
    ) -> Option<T> {
        let answer = self.checked(&plugin, call(&mut instance))?;
        self.backoff.succeeded();
        self.running = Some((plugin, instance));
        Some(answer)
    }

    fn checked<T>(&mut self, plugin: &Plugin, result: Result<T, CallError>) -> Option<T> {
        if let Err(error) = &result {
            plugin.failed(&error.to_string());
            self.backoff.failed(Instant::now(), plugin.is_given_up());
        }
        result.ok()
    }
}
