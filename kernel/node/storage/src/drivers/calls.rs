//! The calls of one volume's driver: to the active plugin, to the last good one if that fails, and to a shadow. All block.
use super::{DriverResponse, Drivers, Plugin, with_parameters};
use crate::StorageError;
use sampan_client::{NodeEvent, ObjectReference};
use sampan_sandbox::{
    CallError, Loaded,
    storage::{Layout, Node, Probe, PublishPlan, Removal, Request, Room, StagePlan, StoragePlugin, Volume},
};
use std::sync::Arc;

/// Why a plugin cannot be loaded. Each call of the driver fails with it.
#[derive(Clone)]
pub(super) struct LoadFailure(pub(super) String);

/// The driver of one volume.
#[derive(Clone)]
pub struct Driver {
    pub volume: Volume,
    pub slot: String,
    /// The active plugin, and then the last good one; each loaded, or with the reason why not.
    pub(super) plugins: Vec<(Plugin, Result<Arc<Loaded>, LoadFailure>)>,
    pub(super) shadow: Option<Plugin>,
    drivers: Arc<Drivers>,
    /// Set for a comparison: the node's facts that all its calls use. A comparison emits no events.
    trial: Option<Node>,
}

/// A plan to mount a volume, with the context of its FUSE program.
pub struct Staging {
    pub plan: StagePlan,
    /// The grants of the plugin that answered.
    pub grants: Vec<String>,
    pub token: String,
    pub epoch: u64,
}

impl Driver {
    pub(super) fn new(drivers: Arc<Drivers>, slot: &str, volume: Volume) -> Self {
        Driver {
            volume,
            slot: slot.to_owned(),
            plugins: Vec::new(),
            shadow: None,
            drivers,
            trial: None,
        }
    }

    /// Returns the name of the plugin that is asked first.
    pub fn plugin(&self) -> Option<&str> {
        self.plugins.first().map(|(plugin, _)| plugin.about.name.as_str())
    }

    pub fn facts(&self) -> std::io::Result<Node> {
        self.trial.clone().map_or_else(|| self.drivers.machine.facts(), Ok)
    }

    /// Returns a driver of the first plugin alone, for a comparison.
    pub fn trial(&self, volume: Volume, node: Node) -> Self {
        Driver {
            volume,
            plugins: self.plugins.iter().take(1).cloned().collect(),
            shadow: None,
            trial: Some(node),
            ..self.clone()
        }
    }

    pub fn create(&self, source: Option<Layout>) -> Result<Layout, StorageError> {
        self.call("create", move |plugin, request, _| {
            plugin.create(request, source.as_ref())
        })
    }

    pub fn expand(&self, current: &Layout) -> Result<u64, StorageError> {
        let (step, current) = (format!("expand/{}", self.volume.bytes), current.clone());
        self.call(&step, move |plugin, request, _| plugin.expand(request, &current))
    }

    pub fn modify(&self, current: &Layout, before: Vec<(String, String)>, class: &str) -> Result<Layout, StorageError> {
        let (step, current) = (format!("modify/{class}"), current.clone());
        self.call(&step, move |plugin, request, _| {
            plugin.modify(request, &current, &before)
        })
    }

    pub fn snapshot(&self, current: &Layout, name: &str) -> Result<(), StorageError> {
        let (step, current) = (format!("snapshot/{name}"), current.clone());
        self.call(&step, move |plugin, request, _| plugin.snapshot(request, &current))
    }

    pub fn delete(&self, current: &Layout) -> Result<Removal, StorageError> {
        let current = current.clone();
        self.call("delete", move |plugin, request, _| plugin.delete(request, &current))
    }

    pub fn attach(&self, current: &Layout, epoch: u64) -> Result<(), StorageError> {
        let (step, current) = (format!("attach/{epoch}"), current.clone());
        self.call(&step, move |plugin, request, _| plugin.attach(request, &current, epoch))
    }

    pub fn detach(&self, current: &Layout, epoch: u64) -> Result<(), StorageError> {
        let (step, current) = (format!("detach/{epoch}"), current.clone());
        self.call(&step, move |plugin, request, _| plugin.detach(request, &current, epoch))
    }

    pub fn stage(&self, current: &Layout, epoch: u64) -> Result<Staging, StorageError> {
        let current = current.clone();
        self.call(&format!("stage/{epoch}"), move |plugin, request, grants| {
            Ok(Staging {
                plan: plugin.stage(request, &current, epoch, grants)?,
                grants: grants.to_vec(),
                token: request.token.clone(),
                epoch,
            })
        })
    }

    /// `pod` is a uid.
    pub fn publish(&self, current: &Layout, pod: &str) -> Result<PublishPlan, StorageError> {
        let (step, current) = (format!("publish/{pod}"), current.clone());
        self.call(&step, move |plugin, request, _| plugin.publish(request, &current))
    }

    pub fn topology(&self, current: &Layout) -> Result<Vec<String>, StorageError> {
        let current = current.clone();
        self.call("topology", move |plugin, request, _| plugin.topology(request, &current))
    }

    pub fn capacity(&self) -> Result<Room, StorageError> {
        self.call("capacity", |plugin, request, _| {
            plugin.capacity(&Request {
                volume: with_parameters(request.volume.parameters.clone()),
                ..request.clone()
            })
        })
    }

    pub fn health(&self, current: &Layout, probe: Probe) -> Result<Option<String>, StorageError> {
        let current = current.clone();
        self.call("health", move |plugin, request, _| {
            plugin.health(request, &current, &probe)
        })
    }

    /// The token depends only on the volume and the step, so it is the same after a crash.
    fn call<T: DriverResponse>(
        &self,
        step: &str,
        call: impl Fn(StoragePlugin, &Request, &[String]) -> Result<T, CallError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let request = Request {
            token: format!("{}/{step}", self.volume.name),
            volume: self.volume.clone(),
            node: self.facts()?,
        };
        let ask = move |plugin: &Plugin, loaded: &Loaded, request: &Request| {
            let answer = loaded
                .storage()
                .and_then(|instance| call(instance, request, &plugin.spec.grants));
            answer.map_err(|error| match error {
                CallError::Refused(why) => StorageError::Refused(why),
                error => StorageError::Driver(format!(
                    "the driver {} failed on {}: {error}",
                    plugin.spec.slot, request.token
                )),
            })
        };
        let mut failure = None;
        for (plugin, loaded) in &self.plugins {
            let loaded = loaded.clone().map_err(|LoadFailure(why)| StorageError::Driver(why));
            match loaded.and_then(|loaded| ask(plugin, &loaded, &request)) {
                Err(StorageError::Driver(why)) => {
                    if self.trial.is_none() {
                        self.drivers.warn(&plugin.about, "PluginFailed", why.clone());
                    }
                    failure.get_or_insert(why);
                }
                answer => {
                    self.ask_shadow(&answer, request, ask);
                    return answer;
                }
            }
        }
        let slot = &self.slot;
        let missing = || format!("there is no storage driver \"{slot}\": activate a plugin in that slot");
        Err(StorageError::Driver(failure.unwrap_or_else(missing)))
    }

    /// Repeats a call in a task of its own, so that the shadow delays no volume.
    fn ask_shadow<T: DriverResponse>(
        &self,
        active: &Result<T, StorageError>,
        request: Request,
        ask: impl Fn(&Plugin, &Loaded, &Request) -> Result<T, StorageError> + Send + 'static,
    ) {
        let (Some(shadow), drivers) = (self.shadow.clone(), self.drivers.clone()) else {
            return;
        };
        let Ok(permit) = drivers.shadow_calls.clone().try_acquire_owned() else {
            return;
        };
        let active = active.text();
        tokio::spawn(async move {
            let loaded = drivers.loaded(&shadow).await;
            tokio::task::spawn_blocking(move || {
                let _permit = permit;
                match loaded.and_then(|loaded| ask(&shadow, &loaded, &request)) {
                    Err(StorageError::Api(_)) => {}
                    Err(StorageError::Driver(why)) => drivers.warn(&shadow.about, "PluginFailed", why),
                    answer if answer.text() == active => {}
                    answer => {
                        let (token, own) = (&request.token, answer.text());
                        let message = format!("{token}: the shadow answers {own}, and the active plugin {active}");
                        drivers.warn(&shadow.about, "PluginDiffers", message);
                    }
                }
            });
        });
    }
}

impl Drivers {
    fn warn(&self, about: &ObjectReference, reason: &'static str, message: String) {
        self.writer.event(NodeEvent::warning(about.clone(), reason, message));
    }
}
