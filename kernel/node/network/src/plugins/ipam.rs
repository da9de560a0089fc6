//! Assigns addresses to pods. The plugin in the slot `ipam` chooses an address, and the node checks it. If no plugin
//! returns a valid one, the node assigns an address itself.
//!
//! A pod's address is chosen once. The task that sets up the pod calls the plugin, not the network controller's thread,
//! so no pod waits for the datapath of others. The controller only starts the plugin.
use super::events::{EventSink, PluginEvent};
use crate::interfaces::{AddressPool, AddressPoolExhausted, Addresses, PodCidr};
use parking_lot::Mutex;
use sampan_api::plugin::{self, World};
use sampan_node_plugins::{
    Assignments,
    ipam::{Identity, IpamSlot, Pod, Refusal},
};
use std::{net::Ipv4Addr, sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    task::{JoinError, spawn_blocking},
    time::timeout,
};

/// Assigns addresses on this node.
pub struct Ipam {
    /// The assigned addresses. It is locked after `slot`.
    pool: Arc<Mutex<AddressPool>>,
    pub slot: Mutex<IpamSlot>,
    /// True if it is clear which plugin to call: one is running, or none is being loaded.
    known: watch::Sender<bool>,
    sink: EventSink,
}

impl Ipam {
    pub fn new(node: &str, range: PodCidr, pool: Arc<Mutex<AddressPool>>, sink: EventSink) -> Self {
        let v4 = range.ranges().v4;
        let me = Identity {
            node: node.to_owned(),
            base: v4.addr().into(),
            prefix: v4.prefix_len(),
            reserved: range.reserved().map(u32::from).into(),
        };
        Ipam {
            pool,
            slot: Mutex::new(IpamSlot::new(me)),
            known: watch::channel(false).0,
            sink,
        }
    }

    /// Starts the plugins that are assigned to the slot.
    pub fn assign(&self, assignments: &Assignments) {
        let mut slot = self.slot.lock();
        slot.assign(assignments.get(World::Ipam, plugin::IPAM));
        let known = slot.is_running() || !assignments.is_loading(World::Ipam);
        self.known
            .send_if_modified(|before| std::mem::replace(before, known) != known);
    }

    /// Adds a pod that existed before the agent started, with its address.
    pub fn found(&self, pod: Pod, address: Ipv4Addr) {
        self.with_slot(|slot| slot.keep(pod, address));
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
        spawn_blocking(move || self.with_slot(|slot| self.claim_now(slot, pod))).await?
    }

    /// Blocks until the plugin returns.
    fn claim_now(&self, slot: &mut IpamSlot, pod: Pod) -> Result<Addresses, ClaimError> {
        let has = self.pool.lock().of(&pod.uid);
        if let Some(has) = has {
            return Ok(has);
        }
        let chosen = slot
            .claim(&pod, |address| self.pool.lock().check(address))
            .transpose()?;
        if let Some(address) = chosen {
            self.pool.lock().keep(&pod.uid, address);
        }
        let addresses = self.pool.lock().claim(&pod.uid)?;
        if chosen.is_none() {
            slot.keep(pod, addresses.v4);
        }
        Ok(addresses)
    }

    /// Releases the addresses of a pod.
    pub async fn release(self: Arc<Self>, uid: String) {
        let released = spawn_blocking(move || {
            self.with_slot(|slot| {
                self.pool.lock().release(&uid);
                slot.release(&uid);
            });
        });
        if let Err(error) = released.await {
            tracing::error!(%error, "cannot release a pod's address");
        }
    }

    /// Calls the slot. After a failure, wakes the network controller, which starts the next plugin.
    fn with_slot<T>(&self, call: impl FnOnce(&mut IpamSlot) -> T) -> T {
        let mut slot = self.slot.lock();
        let result = call(&mut slot);
        if slot.due().is_some() {
            self.sink.send(PluginEvent::Failed);
        }
        result
    }
}

/// Why a pod gets no address. The message is for users.
#[derive(Debug, thiserror::Error)]
pub enum ClaimError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Exhausted(#[from] AddressPoolExhausted),
    #[error(transparent)]
    Task(#[from] JoinError),
}
