//! The held frontends as waiting connections see them, and the limits of waiting. The agent holds packets with it, and the
//! ingress requests.
use imbl::ordmap::DiffItem;
use parking_lot::Mutex;
use sampan_node_plugins::network::FrontendKey;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

/// Longest time that a connection or a request waits.
pub const HOLD_TIMEOUT: Duration = Duration::from_secs(30);

/// Packets and requests that may wait at this node, for one Service and for all.
const MAX_PER_SERVICE: usize = 2048;
pub const MAX_WAITING: usize = 8192;

/// Interval of the calls that wake a workload, while connections wait for it.
pub const WAKE_INTERVAL: Duration = Duration::from_secs(1);

/// Why a frontend is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Hold {
    /// It has no backend.
    Asleep,
    /// Its first backend may not listen yet.
    Starting(SocketAddr),
}

/// The held frontends. Copies are cheap.
#[derive(Clone, Default)]
pub struct Holds {
    services: imbl::OrdMap<Arc<str>, Service>,
    by_frontend: imbl::OrdMap<FrontendKey, Arc<str>>,
}

#[derive(Clone, Default, PartialEq)]
struct Service {
    autoscalers: BTreeSet<String>,
    frontends: BTreeMap<FrontendKey, Hold>,
}

/// A Service that can be woken, as a row.
#[derive(Serialize, Deserialize)]
pub struct HeldService {
    autoscalers: BTreeSet<String>,
    frontends: Vec<(FrontendKey, Hold)>,
}

impl HeldService {
    pub(crate) fn is_asleep(&self) -> bool {
        self.frontends.iter().any(|(_, hold)| *hold == Hold::Asleep)
    }
}

/// Returns the Service in the name of a frontend or a pool, such as `default/web:http`.
pub fn service_of(name: &str) -> &str {
    name.split_once(':').map_or(name, |(service, _)| service)
}

impl Holds {
    /// Sets the Services that can be woken, each with an autoscaler. The frontends of others are no longer held.
    pub fn set_autoscalers(&mut self, marks: impl Iterator<Item = (String, String)>) {
        let before = std::mem::take(self);
        for (service, autoscaler) in marks {
            let service = self.services.entry(service.into()).or_default();
            service.autoscalers.insert(autoscaler);
        }
        for (name, service) in &before.services {
            for (key, hold) in &service.frontends {
                self.set(name, *key, *hold);
            }
        }
    }

    /// Holds a frontend if its Service can be woken. Returns whether that is a change.
    pub fn set(&mut self, service: &str, key: FrontendKey, hold: Hold) -> bool {
        if self.service_at(&key).is_some_and(|known| **known == *service) && self.get(&key) == Some(hold) {
            return false;
        }
        let was_held = self.remove(&key);
        let Some(known) = self.services.get_mut(service) else {
            return was_held;
        };
        known.frontends.insert(key, hold);
        self.by_frontend.insert(key, service.into());
        true
    }

    /// Returns whether the frontend was held.
    pub fn remove(&mut self, key: &FrontendKey) -> bool {
        let service = self
            .by_frontend
            .remove(key)
            .and_then(|name| self.services.get_mut(&name));
        service.is_some_and(|service| service.frontends.remove(key).is_some())
    }

    pub fn get(&self, key: &FrontendKey) -> Option<Hold> {
        self.services.get(self.service_at(key)?)?.frontends.get(key).copied()
    }

    /// Returns the Service of a held frontend.
    pub fn service_at(&self, key: &FrontendKey) -> Option<&Arc<str>> {
        self.by_frontend.get(key)
    }

    pub fn frontends(&self) -> impl Iterator<Item = FrontendKey> {
        self.by_frontend.keys().copied()
    }

    /// Returns the frontends that wait for a backend to listen.
    pub fn starting(&self) -> impl Iterator<Item = (FrontendKey, SocketAddr)> {
        let all = self.services.values().flat_map(|service| &service.frontends);
        all.filter_map(|(key, hold)| match hold {
            Hold::Asleep => None,
            Hold::Starting(backend) => Some((*key, *backend)),
        })
    }

    /// Returns the Services that differ from those of `before`.
    pub fn changes_since(&self, before: &Holds) -> Vec<(String, Option<HeldService>)> {
        let row = |service: &Service| HeldService {
            autoscalers: service.autoscalers.clone(),
            frontends: service.frontends.iter().map(|(key, hold)| (*key, *hold)).collect(),
        };
        let changes = before.services.diff(&self.services).map(|item| match item {
            DiffItem::Add(name, now) | DiffItem::Update { new: (name, now), .. } => (name.to_string(), Some(row(now))),
            DiffItem::Remove(name, _) => (name.to_string(), None),
        });
        changes.collect()
    }

    /// Applies one of [`Holds::changes_since`].
    pub(crate) fn put(&mut self, name: &str, row: Option<HeldService>) {
        for key in self.services.remove(name).unwrap_or_default().frontends.keys() {
            self.by_frontend.remove(key);
        }
        let Some(HeldService { autoscalers, frontends }) = row else {
            return;
        };
        self.services.entry(name.into()).or_default().autoscalers = autoscalers;
        for (key, hold) in frontends {
            self.set(name, key, hold);
        }
    }

    fn has(&self, service: &str, hold: Hold) -> bool {
        let service = self.services.get(service);
        service.is_some_and(|service| service.frontends.values().any(|known| *known == hold))
    }
}

/// The Services whose connections this node holds.
pub struct HeldServices {
    on_wake: Box<dyn Fn(String, String) + Send + Sync>,
    holds: watch::Sender<Holds>,
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    total: usize,
    /// For each Service, the number of its permits and the time of its last wake call. The numbers are above 0, and add
    /// up to `total`.
    by_service: HashMap<Arc<str>, (usize, Option<Instant>)>,
}

/// Allows one packet or request to wait. It counts towards the limits until it is dropped.
pub struct Permit {
    services: Arc<HeldServices>,
    service: Arc<str>,
}

impl HeldServices {
    /// `on_wake` gets the namespace and the name of an autoscaler whose workload is needed.
    pub fn new(on_wake: impl Fn(String, String) + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(HeldServices {
            on_wake: Box::new(on_wake),
            holds: watch::Sender::default(),
            waiting: Mutex::default(),
        })
    }

    pub fn wake(&self, namespace: String, autoscaler: String) {
        (self.on_wake)(namespace, autoscaler);
    }

    pub fn publish(&self, holds: &Holds) {
        self.holds.send_replace(holds.clone());
    }

    pub fn subscribe(&self) -> watch::Receiver<Holds> {
        self.holds.subscribe()
    }

    /// Returns a permit to wait for a Service, unless too many wait.
    pub fn permit(self: &Arc<Self>, service: Arc<str>) -> Option<Permit> {
        let Waiting { total, by_service } = &mut *self.waiting.lock();
        if *total >= MAX_WAITING
            || by_service
                .get(&service)
                .is_some_and(|(count, _)| *count >= MAX_PER_SERVICE)
        {
            return None;
        }
        by_service.entry(service.clone()).or_default().0 += 1;
        *total += 1;
        let services = self.clone();
        Some(Permit { services, service })
    }

    /// Returns whether a request for a pool of the ingress must wait.
    pub(crate) fn holds(&self, pool: &str) -> bool {
        let holds = self.holds.borrow();
        let service = holds.services.get(service_of(pool));
        service.is_some_and(|service| !service.frontends.is_empty())
    }

    /// Wakes the Service of a pool, and returns when its backend listens or a limit is reached. `backend` returns the
    /// pool's current first backend.
    pub(crate) async fn wait(self: &Arc<Self>, pool: &str, backend: impl Fn() -> Option<SocketAddr>) {
        let service = service_of(pool);
        let Some(permit) = self.permit(service.into()) else {
            return;
        };
        let mut holds = self.subscribe();
        let is_awake = |holds: &Holds| {
            !holds.has(service, Hold::Asleep) && backend().is_none_or(|at| !holds.has(service, Hold::Starting(at)))
        };
        let awake = async {
            permit.wake();
            while timeout(WAKE_INTERVAL, holds.wait_for(&is_awake)).await.is_err() {
                permit.wake();
            }
        };
        let _ = timeout(HOLD_TIMEOUT, awake).await;
    }
}

impl Permit {
    /// Asks for a pod, if the Service has no backend and none was asked for just now.
    pub fn wake(&self) {
        let holds = self.services.holds.borrow().clone();
        let (Some(service), Some((namespace, _))) = (holds.services.get(&self.service), self.service.split_once('/'))
        else {
            return;
        };
        let mut waiting = self.services.waiting.lock();
        let Some((_, asked)) = waiting.by_service.get_mut(&self.service) else {
            return;
        };
        if !holds.has(&self.service, Hold::Asleep) || asked.is_some_and(|at| at.elapsed() < WAKE_INTERVAL / 2) {
            return;
        }
        *asked = Some(Instant::now());
        drop(waiting);
        for autoscaler in &service.autoscalers {
            self.services.wake(namespace.to_owned(), autoscaler.clone());
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let Waiting { total, by_service } = &mut *self.services.waiting.lock();
        *total -= 1;
        match by_service.get_mut(&self.service) {
            Some((count @ 2.., _)) => *count -= 1,
            _ => drop(by_service.remove(&self.service)),
        }
    }
}
