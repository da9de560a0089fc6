//! Assigns addresses to pods. The plugin in the slot `ipam` chooses an address, and the node checks it. If no plugin
//! returns a valid one, the node assigns an address itself.
//!
//! A pod's address is chosen once. The task that sets up the pod calls the plugin, not the network controller's thread,
//! so no pod waits for the datapath of others. The controller only starts the plugin. A new plugin receives the
//! addresses of all pods before any other call.
use super::{
    events::{EventSink, PluginEvent},
    failover::Failover,
    failures::PluginFailure,
    registry::{PluginRegistry, SlotAssignment},
    slot::LoadedPlugin,
};
use crate::{
    interfaces::{AddressPool, AddressPoolExhausted, Addresses, PodCidr},
    objects::ObjectIndex,
};
use parking_lot::Mutex;
use sampan_api::{
    plugin::{self, World},
    rpc::Activation,
};
use sampan_sandbox::{
    CallError,
    ipam::{Holder, Identity, IpamPlugin, Pod},
};
use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::watch,
    task::{JoinError, spawn_blocking},
    time::timeout,
};

/// Maximum length of a plugin's message to users, in characters.
const MAX_MESSAGE: usize = 512;

/// Assigns addresses on this node.
pub struct Ipam {
    me: Identity,
    /// The assigned addresses. It is locked after `state`.
    pool: Arc<Mutex<AddressPool>>,
    state: Mutex<IpamState>,
    /// True if it is clear which plugin to call: one is running, or none is being loaded.
    known: watch::Sender<bool>,
    sink: EventSink,
}

/// The plugin, and the addresses that it must know.
#[derive(Default)]
struct IpamState {
    instance: Option<(LoadedPlugin, IpamPlugin)>,
    failover: Failover,
    /// By uid.
    holders: BTreeMap<String, Holder>,
}

impl Ipam {
    pub fn new(node: &str, range: PodCidr, pool: Arc<Mutex<AddressPool>>, sink: EventSink) -> Self {
        let v4 = range.ranges().v4;
        Ipam {
            me: Identity {
                node: node.to_owned(),
                base: v4.addr().into(),
                prefix: v4.prefix_len(),
                reserved: range.reserved().map(u32::from).into(),
            },
            pool,
            state: Mutex::default(),
            known: watch::channel(false).0,
            sink,
        }
    }

    /// Returns the time of the next attempt to start a plugin after a failure.
    pub fn due(&self) -> Option<Instant> {
        self.state.lock().failover.due()
    }

    /// Starts the plugin that the Plugin objects assign to the slot. Until it is loaded, the previous one is used.
    pub fn assign(&self, registry: &mut PluginRegistry, objects: &ObjectIndex) -> Option<PluginFailure> {
        let assignment = registry.assignments(World::Ipam, objects).remove(plugin::IPAM);
        let mut state = self.state.lock();
        let failure = state.assign(assignment, &self.me);
        let known = state.instance.is_some() || !registry.is_loading_world(World::Ipam);
        self.known
            .send_if_modified(|before| std::mem::replace(before, known) != known);
        failure
    }

    pub fn activation(&self, plugin: &LoadedPlugin) -> Activation {
        let state = self.state.lock();
        let running = state.instance.as_ref().map(|(running, _)| running);
        state.failover.activation(plugin, running)
    }

    /// Adds a pod that existed before the agent started, with its address.
    pub fn found(&self, pod: Pod, address: Ipv4Addr) {
        let holder = holder(pod, address);
        let mut state = self.state.lock();
        let outcome = state.call_plugin(|plugin| plugin.keep(std::slice::from_ref(&holder)));
        state.holders.insert(holder.pod.uid.clone(), holder);
        self.report(outcome);
    }

    /// Returns the addresses of a pod, and assigns new ones if it has none. Waits up to `load_timeout` for a plugin that is
    /// being loaded.
    ///
    /// # Errors
    /// If no address is free, or the plugin refuses.
    pub async fn claim(self: Arc<Self>, pod: Pod, load_timeout: Duration) -> Result<Addresses, ClaimError> {
        let mut known = self.known.subscribe();
        if timeout(load_timeout, known.wait_for(|known| *known)).await.is_err() {
            tracing::warn!(
                pod = pod.name,
                "no ipam plugin is loaded yet: the node assigns an address itself"
            );
        }
        spawn_blocking(move || self.claim_now(pod)).await?
    }

    /// Blocks until the plugin returns.
    fn claim_now(&self, pod: Pod) -> Result<Addresses, ClaimError> {
        let mut state = self.state.lock();
        let has = self.pool.lock().of(&pod.uid);
        if let Some(has) = has {
            return Ok(has);
        }
        let check = |address| self.pool.lock().check(address).map_err(|error| error.to_string());
        let answer = state.call_plugin(|plugin| match plugin.claim(&pod, check) {
            Err(CallError::Refused(message)) => Ok(Err(ClaimError::Refused(one_line(&message)))),
            answer => answer.map(Ok),
        });
        match answer {
            Ok(Some(answer)) => {
                state.failover.succeeded();
                let address = answer?;
                self.pool.lock().keep(&pod.uid, address);
            }
            outcome => self.report(outcome),
        }
        let addresses = self.pool.lock().claim(&pod.uid)?;
        state.holders.insert(pod.uid.clone(), holder(pod, addresses.v4));
        Ok(addresses)
    }

    /// Releases the addresses of a pod.
    pub async fn release(self: Arc<Self>, uid: String) {
        let released = spawn_blocking(move || self.release_now(&uid)).await;
        if let Err(error) = released {
            tracing::error!(%error, "cannot release a pod's address");
        }
    }

    fn release_now(&self, uid: &str) {
        let mut state = self.state.lock();
        self.pool.lock().release(uid);
        if state.holders.remove(uid).is_some() {
            let outcome = state.call_plugin(|plugin| plugin.release(uid));
            self.report(outcome);
        }
    }

    /// Passes a failure to the network controller, which reports it and starts the next plugin.
    fn report<T>(&self, outcome: Result<T, PluginFailure>) {
        if let Err(failure) = outcome {
            self.sink.send(PluginEvent::Failed(failure));
        }
    }
}

/// Why a pod gets no address. The message is for users.
#[derive(Debug, thiserror::Error)]
pub enum ClaimError {
    /// The plugin's message.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Exhausted(#[from] AddressPoolExhausted),
    #[error(transparent)]
    Task(#[from] JoinError),
}

impl IpamState {
    fn assign(&mut self, assignment: Option<SlotAssignment>, me: &Identity) -> Option<PluginFailure> {
        let Some(assignment) = assignment else {
            // No plugin is assigned any more.
            (self.instance, self.failover) = Default::default();
            return None;
        };
        let current = self.instance.as_ref().map(|(loaded_plugin, _)| loaded_plugin);
        let wanted = self.failover.next(&assignment, current)?;
        let holders: Vec<Holder> = self.holders.values().cloned().collect();
        match instantiate(wanted, me, &holders) {
            Ok(plugin) => {
                tracing::info!(plugin = wanted.name, "started the ipam plugin");
                self.instance = Some((wanted.clone(), plugin));
                None
            }
            Err(error) => Some(self.failover.failed(wanted.clone(), &error)),
        }
    }

    /// Calls the plugin. None: no plugin is running. A plugin that fails is removed.
    fn call_plugin<T>(
        &mut self,
        call: impl FnOnce(&mut IpamPlugin) -> Result<T, CallError>,
    ) -> Result<Option<T>, PluginFailure> {
        let Some((loaded_plugin, mut plugin)) = self.instance.take() else {
            return Ok(None);
        };
        match call(&mut plugin) {
            Ok(answer) => {
                self.instance = Some((loaded_plugin, plugin));
                Ok(Some(answer))
            }
            Err(error) => Err(self.failover.failed(loaded_plugin, &error)),
        }
    }
}

fn instantiate(loaded_plugin: &LoadedPlugin, me: &Identity, holders: &[Holder]) -> Result<IpamPlugin, CallError> {
    let mut plugin = loaded_plugin.loaded.ipam()?;
    plugin.start(me)?;
    plugin.keep(holders)?;
    Ok(plugin)
}

fn holder(pod: Pod, address: Ipv4Addr) -> Holder {
    Holder {
        pod,
        address: address.into(),
    }
}

/// Returns a plugin's message on one line, and short enough for an event.
fn one_line(message: &str) -> String {
    message.chars().filter(|c| !c.is_control()).take(MAX_MESSAGE).collect()
}
