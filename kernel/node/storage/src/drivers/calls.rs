//! The calls of one volume's driver. All block.
use super::{DriverResponse, Drivers, with_parameters};
use crate::StorageError;
use sampan_node_plugins::{
    OnDemandSlot, Plugin, PluginFailure,
    storage::{Layout, Node, Probe, PublishPlan, Removal, Request, Room, Share, StagePlan, StoragePlugin, Volume},
};
use sampan_sandbox::{CallError, Loaded};
use std::sync::Arc;

/// The driver of one volume.
#[derive(Clone)]
pub struct Driver {
    pub volume: Volume,
    pub slot: String,
    plugins: OnDemandSlot,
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
    pub(super) fn new(drivers: Arc<Drivers>, slot: &str, plugins: OnDemandSlot, volume: Volume) -> Self {
        Driver {
            volume,
            slot: slot.to_owned(),
            plugins,
            drivers,
            trial: None,
        }
    }

    /// Returns the name of the plugin that is asked first.
    pub fn plugin(&self) -> Option<&str> {
        self.plugins.first()
    }

    pub fn facts(&self) -> std::io::Result<Node> {
        self.trial.clone().map_or_else(|| self.drivers.machine.facts(), Ok)
    }

    /// Returns a driver of the first plugin alone, for a comparison.
    pub fn trial(&self, volume: Volume, node: Node) -> Self {
        Driver {
            volume,
            plugins: self.plugins.trial(),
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
        let step = format!("expand/{}", self.volume.bytes);
        let current = current.clone();
        self.call(&step, move |plugin, request, _| plugin.expand(request, &current))
    }

    pub fn modify(&self, current: &Layout, before: Vec<(String, String)>, class: &str) -> Result<Layout, StorageError> {
        let step = format!("modify/{class}");
        let current = current.clone();
        self.call(&step, move |plugin, request, _| {
            plugin.modify(request, &current, &before)
        })
    }

    pub fn snapshot(&self, current: &Layout, name: &str) -> Result<(), StorageError> {
        let step = format!("snapshot/{name}");
        let current = current.clone();
        self.call(&step, move |plugin, request, _| plugin.snapshot(request, &current))
    }

    pub fn delete(&self, current: &Layout) -> Result<Removal, StorageError> {
        let current = current.clone();
        self.call("delete", move |plugin, request, _| plugin.delete(request, &current))
    }

    pub fn attach(&self, current: &Layout, epoch: u64) -> Result<(), StorageError> {
        let step = format!("attach/{epoch}");
        let current = current.clone();
        self.call(&step, move |plugin, request, _| plugin.attach(request, &current, epoch))
    }

    pub fn detach(&self, current: &Layout, epoch: u64) -> Result<(), StorageError> {
        let step = format!("detach/{epoch}");
        let current = current.clone();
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
        let step = format!("publish/{pod}");
        let current = current.clone();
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
    fn call<T: DriverResponse + 'static>(
        &self,
        step: &str,
        call: impl Fn(StoragePlugin, &Request, &[String]) -> Result<T, CallError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let request = Request {
            token: format!("{}/{step}", self.volume.name),
            volume: self.volume.clone(),
            node: self.facts()?,
        };

        let token = request.token.clone();
        let slot = &self.slot;
        let ask = move |plugin: &Plugin, loaded: &Loaded| {
            let answer = StoragePlugin::new(loaded).and_then(|instance| call(instance, &request, &plugin.spec.grants));
            match answer {
                Ok(answer) => Ok(Ok(answer)),
                Err(CallError::Refused(why)) => Ok(Err(StorageError::Refused(why))),
                Err(error) => {
                    let slot = &plugin.spec.slot;
                    let token = &request.token;
                    Err(PluginFailure(format!("the driver {slot} failed on {token}: {error}")))
                }
            }
        };

        let answer = self.plugins.call(&token, <Result<T, StorageError>>::text, ask);
        let missing = || {
            PluginFailure(format!(
                "there is no storage driver \"{slot}\": activate a plugin in that slot"
            ))
        };
        let answer = answer.unwrap_or_else(|| Err(missing()));
        answer.map_err(|PluginFailure(why)| StorageError::Driver(why))?
    }
}

impl DriverResponse for Staging {
    fn text(&self) -> String {
        let mut words = vec![match &self.plan.share {
            None => "mount".to_owned(),
            Some(Share::Nfs(nfs)) => format!("NFS {}:{} [{}]", nfs.server, nfs.path, nfs.options.join(",")),
            Some(Share::Fuse(fuse)) => format!("{} {}", fuse.program, fuse.source),
        }];
        let flags = self.plan.mount_flags.iter().map(|flag| format!("{flag:?}"));
        words.extend(flags.map(|flag| flag.trim_start_matches("MountFlag::").to_lowercase()));
        words.join(" ")
    }
}
