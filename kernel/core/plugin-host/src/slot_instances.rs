//! The plugin instances of a slot: the active one, the shadow, and the one that takes over after a failure.
//!
//! Creating an instance and sending it the state of a large cluster takes a while, in which nothing is decided. So
//! instances are kept while they can be of use: the shadow's when the shadow becomes active, and the previous active
//! one for as long as its plugin is the last good one.
//!
//! Keeps the invariant P7 of `docs/internals/plugins.md`.
use crate::registry::{FailureAction, LoadedPlugin, PluginRegistry, SlotAssignment};
use sampan_api::plugin::World;
use sampan_sandbox::CallError;
use std::sync::Arc;
use tokio::sync::watch;

/// An instance of a plugin.
pub struct SlotInstance<P> {
    pub plugin: LoadedPlugin,
    pub instance: P,
}

#[derive(Clone, Copy, Debug)]
pub enum Role {
    /// Its decisions are committed.
    Active,
    /// Receives the same calls; its decisions are only compared.
    Shadow,
}

/// The instances of a slot.
pub struct SlotInstances<P> {
    pub active: Option<SlotInstance<P>>,
    pub shadow: Option<SlotInstance<P>>,
    /// The previous active instance, which takes over again if the active one fails.
    previous: Option<SlotInstance<P>>,
    registry: Arc<PluginRegistry>,
    assignment: watch::Receiver<SlotAssignment>,
    term: Option<u64>,
    /// Plugins that failed too often while the assignment still names them.
    excluded: Vec<LoadedPlugin>,
}

impl<P> SlotInstances<P> {
    /// Creates an empty set of instances for a slot.
    pub fn new(registry: Arc<PluginRegistry>, world: World, slot: &str) -> Self {
        SlotInstances {
            active: None,
            shadow: None,
            previous: None,
            assignment: registry.assignment(world, slot),
            registry,
            term: None,
            excluded: Vec::new(),
        }
    }

    /// Waits until the assignment changes. The change stays unread for [`SlotInstances::apply_assignment`], which tries
    /// excluded plugins again after one, and reports which plugin decides.
    pub async fn assignment_changed(&mut self) {
        // The sender belongs to the registry, which is kept here, so this does not fail.
        let _ = self.assignment.changed().await;
        self.assignment.mark_changed();
    }

    /// Returns whether the slot has a last good plugin.
    pub fn has_last_good(&self) -> bool {
        self.assignment.borrow().last_good.is_some()
    }

    /// Returns the last good plugin of the slot.
    pub fn last_good(&self) -> Option<LoadedPlugin> {
        self.assignment.borrow().last_good.clone()
    }

    /// Calls an instance of the last good plugin, which is then kept for later calls and for a rollback. `None` if there
    /// is no such plugin, or if it fails. It does not decide, so its failures are not counted.
    pub fn ask_last_good<R>(
        &mut self,
        make: impl FnOnce(&LoadedPlugin) -> Result<P, CallError>,
        ask: impl FnOnce(&mut P) -> Result<R, CallError>,
    ) -> Option<R> {
        let plugin = self.last_good()?;
        let mut instance = match self.previous.take_if(|running| running.plugin == plugin) {
            Some(running) => running.instance,
            None => make(&plugin).ok()?,
        };
        let answer = ask(&mut instance).ok()?;
        self.previous = Some(SlotInstance { plugin, instance });
        Some(answer)
    }

    /// Adopts the current assignment. Instances of plugins that it still names stay; others are created with `make`.
    pub fn apply_assignment(&mut self, term: Option<u64>, mut make: impl FnMut(&LoadedPlugin) -> Result<P, CallError>) {
        let assignment = self.assignment.borrow_and_update();
        let is_changed = assignment.has_changed() || self.term != term;
        let SlotAssignment {
            active,
            shadow,
            last_good,
            ..
        } = SlotAssignment::clone(&assignment);
        drop(assignment);

        self.term = term;
        if is_changed {
            self.excluded.clear();
        }

        let mut left = None;
        for (role, wanted) in [(Role::Active, active), (Role::Shadow, shadow)] {
            let excluded = wanted.as_ref().is_some_and(|wanted| self.excluded.contains(wanted));
            let current = self.at_mut(role).as_ref().map(|running| &running.plugin);
            if current != wanted.as_ref() && !excluded {
                if let (Role::Shadow, Some(wanted)) = (role, &wanted) {
                    wanted.comparison.lock().begin();
                }
                let before = self.at_mut(role).take();
                if matches!(role, Role::Active) {
                    left = before;
                }
                let running = wanted.and_then(|plugin| self.instance_of(plugin, &mut make));
                *self.at_mut(role) = running;
            }
        }

        self.previous = left
            .or_else(|| self.previous.take())
            .filter(|running| last_good.as_ref() == Some(&running.plugin));
        if is_changed {
            self.report_active();
        }
    }

    /// Reports that the active plugin of the assignment decides from now on, if it does.
    fn report_active(&self) {
        let SlotAssignment {
            active,
            generation,
            term,
            ..
        } = self.assignment.borrow().clone();
        let decides = self.active.as_ref().map(|running| &running.plugin);
        if let (Some(term), Some(generation), Some(plugin)) = (term, generation, decides)
            && self.may_decide()
            && active.as_ref() == Some(plugin)
        {
            self.registry.decides(term, &plugin.name, generation);
        }
    }

    /// Drops all instances.
    pub fn clear(&mut self) {
        (self.active, self.shadow, self.previous) = (None, None, None);
    }

    /// Returns whether the instances are those that the state of this term assigns: in a new term the assignment must
    /// be published first.
    pub fn may_decide(&self) -> bool {
        self.term.is_some() && self.assignment.borrow().term == self.term
    }

    /// Calls the instance of a role and, if it fails, its successors. `None` if there is none left.
    pub fn ask<R>(
        &mut self,
        role: Role,
        mut make: impl FnMut(&LoadedPlugin) -> Result<P, CallError>,
        mut ask: impl FnMut(&mut SlotInstance<P>) -> Result<R, CallError>,
    ) -> Option<R> {
        loop {
            match self.ask_once(role, &mut ask)? {
                Ok(answer) => return Some(answer),
                Err((plugin, error)) => self.replace_failed(role, plugin, &error, &mut make),
            }
        }
    }

    /// Counts decisions of the active plugin that it should not have made as one failure, and replaces the instance,
    /// whose view of the cluster may be wrong.
    pub fn reject_decisions(
        &mut self,
        count: usize,
        error: &CallError,
        mut make: impl FnMut(&LoadedPlugin) -> Result<P, CallError>,
    ) {
        let Some(running) = self.active.take() else { return };
        if let Some(term) = self.term {
            self.registry.count_refused_bindings(term, &running.plugin.name, count);
        }
        self.replace_failed(Role::Active, running.plugin, error, &mut make);
    }

    /// Fills a role after a failure: with a fresh instance of the same plugin, or with its successor.
    fn replace_failed(
        &mut self,
        role: Role,
        plugin: LoadedPlugin,
        error: &CallError,
        make: &mut impl FnMut(&LoadedPlugin) -> Result<P, CallError>,
    ) {
        let next = self.after(plugin, error);
        let running = next.and_then(|plugin| self.instance_of(plugin, make));
        *self.at_mut(role) = running;
    }

    /// Calls the instance of a role once. If it fails, it is dropped, and the caller decides how to continue.
    pub fn ask_once<R>(
        &mut self,
        role: Role,
        ask: impl FnOnce(&mut SlotInstance<P>) -> Result<R, CallError>,
    ) -> Option<Result<R, (LoadedPlugin, CallError)>> {
        let mut running = self.at_mut(role).take()?;
        match ask(&mut running) {
            Ok(answer) => {
                *self.at_mut(role) = Some(running);
                Some(Ok(answer))
            }
            Err(error) => Some(Err((running.plugin, error))),
        }
    }

    /// Creates a fresh instance of a plugin that failed, or of its successor if that fails, too.
    pub fn restart(
        &mut self,
        role: Role,
        plugin: LoadedPlugin,
        mut make: impl FnMut(&LoadedPlugin) -> Result<P, CallError>,
    ) {
        let running = self.instance_of(plugin, &mut make);
        *self.at_mut(role) = running;
    }

    /// Excludes a plugin from the slot. The last good one takes over, if there is one.
    pub fn exclude_plugin(
        &mut self,
        role: Role,
        plugin: LoadedPlugin,
        error: &CallError,
        mut make: impl FnMut(&LoadedPlugin) -> Result<P, CallError>,
    ) {
        let next = self.registry.give_up(self.term, &plugin, error);
        self.excluded.push(plugin);
        let running = next.and_then(|plugin| self.instance_of(plugin, &mut make));
        *self.at_mut(role) = running;
    }

    /// Returns all instances, including the previous active one.
    pub fn all(&mut self) -> impl Iterator<Item = &mut SlotInstance<P>> {
        let assigned = self.active.iter_mut().chain(&mut self.shadow);
        assigned.chain(&mut self.previous)
    }

    fn at_mut(&mut self, role: Role) -> &mut Option<SlotInstance<P>> {
        match role {
            Role::Active => &mut self.active,
            Role::Shadow => &mut self.shadow,
        }
    }

    /// Returns an instance of a plugin, kept or new, or of its successor if none can be created.
    fn instance_of(
        &mut self,
        plugin: LoadedPlugin,
        make: &mut impl FnMut(&LoadedPlugin) -> Result<P, CallError>,
    ) -> Option<SlotInstance<P>> {
        let mut next = Some(plugin);
        while let Some(plugin) = next {
            let is_it = |running: &mut SlotInstance<P>| running.plugin == plugin;
            let known = self.previous.take_if(is_it).or_else(|| self.shadow.take_if(is_it));
            if known.is_some() {
                return known;
            }
            match make(&plugin) {
                Ok(instance) => return Some(SlotInstance { plugin, instance }),
                Err(error) => next = self.after(plugin, &error),
            }
        }
        None
    }

    /// Returns the successor of a plugin that failed: the plugin itself, until the circuit breaker opens.
    fn after(&mut self, plugin: LoadedPlugin, error: &CallError) -> Option<LoadedPlugin> {
        match self.registry.failed(self.term, &plugin, error) {
            FailureAction::TryAgain => Some(plugin),
            FailureAction::RolledBack(next) => {
                self.excluded.push(plugin);
                next
            }
        }
    }
}
