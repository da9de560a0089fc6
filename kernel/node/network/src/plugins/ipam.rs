//! Assigns addresses to pods. The plugin in the slot `ipam` chooses an address, and the node checks it. If no plugin
//! returns a valid one, the node assigns an address itself.
//!
//! A pod's address is chosen once. The task that sets up the pod calls the plugin, not the network controller's thread,
//! so no pod waits for the datapath of others. The controller only starts the plugin.
//!
//! The stored tables may name the address of a pod that is gone. So after a start no pod gets a new address before the
//! plugins have planned, and the tables are stored at once while an address changes its pod.
//!
//! Keeps the invariant N15 of `docs/internals/networking.md`.
use super::{
    events::{EventSink, PluginEvent},
    stale_addresses::{Risk, StaleAddresses},
};
use crate::interfaces::{AddressPool, AddressPoolExhausted, Addresses, PodCidr};
use parking_lot::Mutex;
use sampan_api::plugin::{self, World};
use sampan_node_plugins::{
    Assignments,
    ipam::{Identity, IpamSlot, Pod, Refusal},
};
use sampan_tasks::spawn_blocking;
use std::{
    collections::HashMap,
    net::Ipv4Addr,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{sync::watch, task::JoinError, time::timeout};

/// Time that a pod without an address waits for the first plans, before its sandbox fails.
const PLAN_TIMEOUT: Duration = Duration::from_secs(30);

/// Time after its release for which the stored tables may name an address: the EndpointSlices must follow, and the file
/// is written with a delay.
const NAMED_AFTER_RELEASE: Duration = Duration::from_secs(30);

/// Assigns addresses on this node.
pub struct Ipam {
    /// The assigned addresses. It is locked after `slot`.
    pool: Arc<Mutex<AddressPool>>,
    pub slot: Mutex<IpamSlot>,
    /// True if it is clear which plugin to call: one is running, or none is being loaded.
    known: watch::Sender<bool>,
    /// True once the tables are those of the plugins, and no longer the stored ones.
    planned: watch::Sender<bool>,
    reuse: Mutex<Reuse>,
    pub stale: Mutex<StaleAddresses>,
    sink: EventSink,
}

/// Notices when a pod gets an address that another has just had.
#[derive(Default)]
struct Reuse {
    /// The time of release of each free address that was used.
    released: HashMap<Ipv4Addr, Instant>,
    last: Option<Instant>,
}

impl Reuse {
    fn assigned(&mut self, address: Ipv4Addr, now: Instant) {
        let released = self.released.remove(&address);
        if released.is_some_and(|at| now < at + NAMED_AFTER_RELEASE) {
            self.last = Some(now);
        }
    }

    fn is_recent(&self, now: Instant) -> bool {
        self.last.is_some_and(|at| now < at + NAMED_AFTER_RELEASE)
    }
}

impl Ipam {
    /// Blocks while the stored state is read from the node's directory `data`.
    pub fn new(node: &str, data: &Path, range: PodCidr, pool: Arc<Mutex<AddressPool>>, sink: EventSink) -> Self {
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
            planned: watch::channel(false).0,
            reuse: Mutex::default(),
            stale: Mutex::new(StaleAddresses::restore(node, data)),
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

    /// Notes that the plugins have replaced the stored tables, so that pods may get new addresses.
    pub fn set_planned(&self) {
        if self
            .planned
            .send_if_modified(|planned| !std::mem::replace(planned, true))
        {
            // The earlier agent may have released any address.
            self.reuse.lock().last = Some(Instant::now());
        }
    }

    /// Returns whether the stored tables may name the address of a pod for an earlier pod, unless they are stored at once.
    pub fn has_recent_reuse(&self) -> bool {
        self.reuse.lock().is_recent(Instant::now())
    }

    /// Gives a pod the address that it had in an earlier sandbox, unless it has one, or that one is taken or out of range.
    /// Plugins are told, and not asked. Blocks.
    pub fn reserve(&self, pod: Pod, address: Ipv4Addr) {
        self.with_slot(|slot| {
            let mut pool = self.pool.lock();
            if pool.of(&pod.uid).is_some() {
                return;
            }
            if let Err(error) = pool.check(address) {
                return tracing::warn!(pod = pod.name, %error, "a pod cannot have its earlier address");
            }
            pool.keep(&pod.uid, address);
            drop(pool);
            self.assigned(&pod, address);
            slot.keep(pod, address);
        });
    }

    /// Adds a pod that existed before the agent started, with its address.
    pub fn found(&self, pod: Pod, address: Ipv4Addr) {
        self.stale.lock().assigned(address, &pod.namespace);
        self.with_slot(|slot| slot.keep(pod, address));
    }

    fn assigned(&self, pod: &Pod, address: Ipv4Addr) {
        self.reuse.lock().assigned(address, Instant::now());
        self.stale.lock().assigned(address, &pod.namespace);
    }

    /// Returns the addresses of a pod, and assigns new ones if it has none. Waits up to `load_timeout` for a plugin that is
    /// being loaded.
    ///
    /// # Errors
    /// If no address is free, the plugin refuses, or the tables are still the stored ones.
    pub async fn claim(self: Arc<Self>, pod: Pod, load_timeout: Duration) -> Result<Addresses, ClaimError> {
        let has = self.pool.lock().of(&pod.uid);
        if let Some(has) = has {
            return Ok(has);
        }
        let mut planned = self.planned.subscribe();
        let mut known = self.known.subscribe();
        if timeout(PLAN_TIMEOUT, planned.wait_for(|planned| *planned))
            .await
            .is_err()
        {
            return Err(ClaimError::NotPlanned);
        }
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

        let mut passed = Vec::new();
        let chosen = self.choose_harmless(slot, &pod, &mut passed);
        for (_, address) in &passed {
            self.forget(slot, &placeholder(*address).uid);
        }

        let addresses = match (chosen, passed.iter().min()) {
            (Err(_), Some((risk, address))) => {
                // A pod that accepts no other address has asked for this one, and can wait. Among several it must get one, or the
                // node would start no more pods.
                match (risk, passed.len()) {
                    (Risk::OtherNamespace(node), 1) => return Err(ClaimError::Stale(*address, node.clone())),
                    (
                        Risk::Recent {
                            is_of_other_namespace: true,
                            ..
                        },
                        1,
                    ) => return Err(ClaimError::Recent(*address)),
                    (Risk::OtherNamespace(node), _) => {
                        tracing::warn!(pod = pod.name, %address, node, "an unreachable node may know each free address as another pod's");
                    }
                    _ => {}
                }
                self.keep(slot, pod.clone(), *address);
                self.pool.lock().claim(&pod.uid)?
            }
            (chosen, _) => chosen?,
        };

        self.assigned(&pod, addresses.v4);
        Ok(addresses)
    }

    /// Asks until the pod gets an address with which it can inherit nothing. Placeholders keep the addresses in `passed`.
    fn choose_harmless(
        &self,
        slot: &mut IpamSlot,
        pod: &Pod,
        passed: &mut Vec<(Risk, Ipv4Addr)>,
    ) -> Result<Addresses, ClaimError> {
        loop {
            let chosen = slot.claim(pod, |address| self.pool.lock().check(address)).transpose()?;
            if let Some(address) = chosen {
                self.pool.lock().keep(&pod.uid, address);
            }
            let addresses = self.pool.lock().claim(&pod.uid)?;
            let risk = self.stale.lock().risk(addresses.v4, &pod.namespace, Instant::now());
            let Some(risk) = risk else {
                if chosen.is_none() {
                    slot.keep(pod.clone(), addresses.v4);
                }
                return Ok(addresses);
            };
            self.forget(slot, &pod.uid);
            self.keep(slot, placeholder(addresses.v4), addresses.v4);
            passed.push((risk, addresses.v4));
        }
    }

    fn keep(&self, slot: &mut IpamSlot, pod: Pod, address: Ipv4Addr) {
        self.pool.lock().keep(&pod.uid, address);
        slot.keep(pod, address);
    }

    fn forget(&self, slot: &mut IpamSlot, uid: &str) {
        self.pool.lock().release(uid);
        slot.release(uid);
    }

    /// Releases the addresses of a pod.
    pub async fn release(self: Arc<Self>, uid: String) {
        let released = spawn_blocking(move || {
            self.with_slot(|slot| {
                let had = self.pool.lock().of(&uid);
                if let Some(had) = had {
                    self.reuse.lock().released.insert(had.v4, Instant::now());
                    self.stale.lock().released(had.v4, Instant::now());
                }
                self.forget(slot, &uid);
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

/// Returns a pod that does not exist, for which the plugin regards an address as taken.
fn placeholder(address: Ipv4Addr) -> Pod {
    Pod {
        namespace: "kube-system".to_owned(),
        name: "placeholder".to_owned(),
        uid: format!("placeholder-{address}"),
        labels: Vec::new(),
        annotations: Vec::new(),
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
    #[error(
        "the node assigns no new address before it has reached a server and loaded the network's plugins: its stored \
         Services may still name any free one"
    )]
    NotPlanned,
    #[error(
        "the NetworkPolicies of the unreachable node {1} may still know {0} as a pod of another namespace: start the agent of \
         that node, delete the Node, or let the pod have another address"
    )]
    Stale(Ipv4Addr, String),
    #[error(
        "a pod of another namespace had {0} less than two minutes ago, and some node's NetworkPolicies may not know that it is \
         gone: wait, or let the pod have another address"
    )]
    Recent(Ipv4Addr),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plugins::stale_addresses::tests::tainted;
    use futures::FutureExt;
    use sampan_api::pod_model::well_known::UNREACHABLE;

    fn ipam() -> Arc<Ipam> {
        ipam_of("10.42.0.0/24,fd42::/64", tempfile::tempdir().unwrap().path())
    }

    fn ipam_of(range: &str, data: &Path) -> Arc<Ipam> {
        let range: PodCidr = range.parse().unwrap();
        let pool = Arc::new(Mutex::new(AddressPool::new(Some(range))));
        Arc::new(Ipam::new("n1", data, range, pool, EventSink(Arc::new(|_| {}))))
    }

    fn pod(uid: &str) -> Pod {
        Pod {
            namespace: "default".to_owned(),
            name: uid.to_owned(),
            uid: uid.to_owned(),
            labels: Vec::new(),
            annotations: Vec::new(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn before_the_first_plans_a_pod_gets_only_its_earlier_addresses() {
        let ipam = ipam();
        let earlier = Ipv4Addr::new(10, 42, 0, 9);
        ipam.reserve(pod("old"), earlier);
        ipam.reserve(pod("second"), earlier);
        ipam.reserve(pod("outside"), Ipv4Addr::new(10, 43, 0, 9));
        let claim = |uid: &str| ipam.clone().claim(pod(uid), Duration::ZERO);
        let old = claim("old").now_or_never().unwrap().unwrap();
        assert_eq!(old.texts(), ["10.42.0.9", "fd42::9"]);
        for uid in ["second", "outside"] {
            assert!(timeout(Duration::from_millis(20), claim(uid)).await.is_err(), "{uid}");
        }
        ipam.set_planned();
        assert_ne!(claim("second").await.unwrap(), old);
    }

    #[tokio::test]
    async fn an_address_that_an_unreachable_node_knows_is_the_last_choice() {
        let data = tempfile::tempdir().unwrap();
        let ipam = ipam_of("10.42.0.0/29", data.path());
        ipam.set_planned();
        let claim = async |namespace: &str, uid: &str| {
            let namespace = namespace.to_owned();
            let claimed = ipam.clone().claim(Pod { namespace, ..pod(uid) }, Duration::ZERO).await;
            claimed
                .map(|addresses| addresses.v4.octets()[3])
                .map_err(|error| error.to_string())
        };
        assert_eq!(claim("trusted", "peer").await, Ok(2));
        ipam.stale.lock().update(&tainted("away", UNREACHABLE));
        ipam.stale.lock().settle(true, Instant::now());
        ipam.clone().release("peer".to_owned()).await;
        for round in 0..10 {
            assert_ne!(claim("other", "short").await.unwrap(), 2, "round {round}");
            ipam.clone().release("short".to_owned()).await;
        }
        for uid in ["a", "b", "c", "d"] {
            assert_ne!(claim("other", uid).await.unwrap(), 2);
        }
        let refusal = claim("other", "last").await.unwrap_err();
        assert!(
            refusal.contains("unreachable node away may still know 10.42.0.2"),
            "{refusal}"
        );
        assert_eq!(claim("trusted", "successor").await, Ok(2));

        // Before any node is known to have missed it, a release already counts.
        ipam.stale.lock().update(&tainted("away", "other"));
        ipam.stale.lock().settle(true, Instant::now());
        ipam.clone().release("d".to_owned()).await;
        let refusal = claim("third", "early").await.unwrap_err();
        assert!(refusal.contains("less than two minutes ago"), "{refusal}");
        ipam.clone().release("successor".to_owned()).await;
        assert_ne!(
            claim("third", "early").await.unwrap(),
            2,
            "the earliest release goes first"
        );
    }

    #[tokio::test]
    async fn an_address_that_changes_its_pod_at_once_is_noticed() {
        let (ipam, address) = (ipam(), Ipv4Addr::new(10, 42, 0, 9));
        ipam.reserve(pod("first"), address);
        ipam.clone().release("first".to_owned()).await;
        assert!(!ipam.has_recent_reuse());
        ipam.reserve(pod("second"), address);
        assert!(ipam.has_recent_reuse());

        let (mut reuse, now) = (ipam.reuse.lock(), Instant::now());
        let later = now + NAMED_AFTER_RELEASE;
        reuse.released.insert(address, now);
        reuse.assigned(address, later);
        assert!(!reuse.is_recent(later));
    }
}
