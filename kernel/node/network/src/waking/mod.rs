//! Holds connections to Services whose workload is scaled to zero, and asks the servers for its first pod.
//!
//! The autoscaler marks such a Service with an EndpointSlice that has no endpoints. While a frontend of the Service has
//! no backend, the first packet of each connection waits in the kernel (`packets`), and requests of the ingress wait in
//! the data plane. Nothing is proxied: a released connection keeps its source, and policies apply to it.
mod packets;

use crate::{datapath::HoldingTable, objects::endpoints};
use sampan_api::{ApiError, Key, pod_model::well_known::WAKES, rpc};
use sampan_client::ControlPlane;
use sampan_data_plane::{
    Changes,
    held::{self, HOLD_TIMEOUT, HeldServices, Hold, Holds},
    tables,
};
use sampan_node_plugins::{
    ObjectChange,
    network::{Entry, EntryKey, Frontend, FrontendKey, Op, Protocol},
};
use sampan_tasks::supervision::spawn_loop;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};
use tokio::{net::TcpStream, runtime::Handle, time::timeout};
use tokio_util::task::AbortOnDropHandle;

/// Longest time for which a ready pod may refuse connections before they are released.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(10);

/// A pod that neither accepts nor refuses a connection within this time has a NetworkPolicy against this node.
const PROBE_TIMEOUT: Duration = Duration::from_millis(100);

/// The Services that can be woken, and their held frontends.
pub struct Waking {
    runtime: Handle,
    on_listen: Arc<dyn Fn(FrontendKey, SocketAddr) + Send + Sync>,
    services: Arc<HeldServices>,
    /// The Service, as `default/web`, and the autoscaler of each marking EndpointSlice.
    marks: BTreeMap<Key, (String, String)>,
    have_marks_changed: bool,
    holds: Holds,
    /// The holds that the data plane has. None: it has those of the previous agent.
    published: Option<Holds>,
    /// True while the kernel or the waiting connections lack a change of `holds`.
    is_stale: bool,
    /// The probes of the frontends whose first backend may not listen yet.
    probes: BTreeMap<FrontendKey, AbortOnDropHandle<()>>,
    kernel: Option<(HoldingTable, AbortOnDropHandle<()>)>,
    /// Why the kernel does not hold connections.
    failure: Option<String>,
}

impl Waking {
    /// `on_listen` is called when the first backend of a held frontend accepts connections. Must be called within a tokio
    /// runtime.
    pub fn new(plane: &ControlPlane, on_listen: impl Fn(FrontendKey, SocketAddr) + Send + Sync + 'static) -> Self {
        let plane = plane.clone();
        let runtime = Handle::current();
        Waking {
            runtime: runtime.clone(),
            on_listen: Arc::new(on_listen),
            services: HeldServices::new(move |namespace, autoscaler| {
                drop(runtime.spawn(wake(plane.clone(), namespace, autoscaler)));
            }),
            marks: BTreeMap::new(),
            have_marks_changed: false,
            holds: Holds::default(),
            published: None,
            is_stale: false,
            probes: BTreeMap::new(),
            kernel: None,
            failure: None,
        }
    }

    /// Wakes a workload for which a request waits in the data plane.
    pub fn wake(&self, namespace: String, autoscaler: String) {
        self.services.wake(namespace, autoscaler);
    }

    /// Adds the changes of the holds for the data plane. Call it only once the EndpointSlices are known.
    pub fn publish(&mut self, changes: &mut Changes) {
        let before = self.published.replace(self.holds.clone()).unwrap_or_else(|| {
            changes.clear::<tables::HeldServices>();
            Holds::default()
        });
        for (name, service) in self.holds.changes_since(&before) {
            changes.set::<tables::HeldServices>(&name, service.as_ref());
        }
    }

    pub fn failure(&self) -> Option<&String> {
        self.failure.as_ref()
    }

    /// Follows the marks of Services.
    pub fn update(&mut self, ObjectChange { key, object }: &ObjectChange) {
        if *key.resource != *endpoints::RESOURCE {
            return;
        }
        let mark = object.as_ref().and_then(|slice| {
            let autoscaler = slice.metadata.annotations.get(WAKES)?;
            let service = slice.metadata.labels.get(endpoints::SERVICE_NAME)?;
            Some((format!("{}/{service}", key.namespace), autoscaler.clone()))
        });
        let before = match mark {
            Some(mark) => self.marks.insert(key.clone(), mark),
            None => self.marks.remove(key),
        };
        self.have_marks_changed |= before.as_ref() != self.marks.get(key);
    }

    /// Holds the frontends that lose their backends by these operations. Call it before the datapath gets them, which
    /// then refuses no connection. `entries` are all entries, with the operations applied.
    pub fn hold<'a>(&mut self, ops: &'a [Op], entries: impl Iterator<Item = &'a Entry>) {
        if std::mem::take(&mut self.have_marks_changed) {
            self.holds.set_autoscalers(self.marks.values().cloned());
            self.is_stale = true;
            entries.for_each(|entry| self.take(entry));
        }
        if self.marks.is_empty() {
            return;
        }
        for op in ops {
            match op {
                Op::Set(entry) => self.take(entry),
                Op::Remove(EntryKey::Frontend(key)) => self.is_stale |= self.holds.remove(key),
                Op::Remove(_) => {}
            }
        }
        if self.is_stale {
            self.services.publish(&self.holds);
            // Frontends are removed from the kernel only when the datapath has their backends.
            self.set_kernel();
        }
    }

    fn take(&mut self, entry: &Entry) {
        let Entry::Frontend(frontend) = entry else { return };
        let service = held::service_of(&frontend.service);
        let hold = match (first_backend(frontend), self.holds.get(&frontend.key)) {
            (None, _) => Hold::Asleep,
            (Some(backend), Some(_)) => Hold::Starting(backend),
            (Some(_), None) => return,
        };
        if self.holds.set(service, frontend.key, hold) {
            self.probes.remove(&frontend.key);
            self.is_stale = true;
        }
    }

    /// Records that the backend of a frontend accepts connections.
    pub fn listens(&mut self, key: &FrontendKey, backend: SocketAddr) {
        if self.holds.get(key) == Some(Hold::Starting(backend)) {
            self.is_stale |= self.holds.remove(key);
        }
    }

    /// Releases the connections to the frontends that have backends. Call it after the datapath has got them.
    pub fn release(&mut self) {
        if !self.is_stale {
            return;
        }
        self.probes.retain(|key, _| self.holds.get(key).is_some());
        for (key, backend) in self.holds.starting() {
            self.probes.entry(key).or_insert_with(|| {
                let on_listen = self.on_listen.clone();
                AbortOnDropHandle::new(self.runtime.spawn(async move {
                    if key.protocol == Protocol::Tcp {
                        let _ = timeout(LISTEN_TIMEOUT, until_listens(backend)).await;
                    }
                    on_listen(key, backend);
                }))
            });
        }
        self.services.publish(&self.holds);
        if self.marks.is_empty() {
            self.kernel = None;
        }
        self.is_stale = !self.set_kernel();
    }

    /// Gives the held frontends to the kernel. Returns whether it has them.
    fn set_kernel(&mut self) -> bool {
        let held: BTreeSet<FrontendKey> = self.holds.frontends().collect();
        let result = match &mut self.kernel {
            Some((table, _)) => table.set(held),
            None if held.is_empty() => Ok(()),
            None => self.open().and_then(|kernel| self.kernel.insert(kernel).0.set(held)),
        };
        self.failure = result.err().map(|error| {
            format!(
                "cannot hold connections to workloads without replicas, so only Ingresses wake them: {error}: this needs \
                 Linux 5.12 with CONFIG_NETFILTER_NETLINK_QUEUE and CONFIG_NFT_QUEUE"
            )
        });
        self.failure.is_none()
    }

    fn open(&self) -> io::Result<(HoldingTable, AbortOnDropHandle<()>)> {
        let _runtime = self.runtime.enter();
        let packets = packets::HeldPackets::open(self.services.clone())?;
        let table = HoldingTable::create(packets.queue_number())?;
        Ok((table, AbortOnDropHandle::new(spawn_loop(packets.run()))))
    }
}

/// Asks the servers for the first pod of an autoscaler's workload.
async fn wake(plane: ControlPlane, namespace: String, autoscaler: String) {
    let request = rpc::WakeRequest {
        namespace,
        autoscaler: autoscaler.clone(),
    };
    let connection = plane.connection();
    if let Ok(Err(status)) = timeout(HOLD_TIMEOUT, plane.nodes().wake(request)).await {
        let error = ApiError::from(status);
        tracing::warn!(autoscaler, %error, "cannot wake a workload for which connections wait");
        plane.failed(connection, &error);
    }
}

/// Returns a backend that takes new connections. A terminating one may close its port at any moment.
fn first_backend(frontend: &Frontend) -> Option<SocketAddr> {
    let mut backends = frontend.inside.backends.iter();
    let backend = backends.find(|backend| backend.weight > 0 && !backend.terminating)?;
    Some(SocketAddr::new(backend.address.into(), backend.port))
}

/// Returns when a backend no longer refuses connections. A pod without a readiness probe is ready before its program
/// listens.
async fn until_listens(backend: SocketAddr) {
    let started = tokio::time::Instant::now();
    while let Ok(Err(error)) = timeout(PROBE_TIMEOUT, TcpStream::connect(backend)).await
        && error.kind() == io::ErrorKind::ConnectionRefused
    {
        // The delay is a twentieth of the time waited so far, so polling prolongs the start by at most that share.
        tokio::time::sleep(started.elapsed() / 20).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{credentials, frontend, in_namespace};
    use sampan_api::Object;
    use serde_json::json;

    #[test]
    fn a_kernel_that_holds_nothing_is_a_failure_while_a_service_sleeps() {
        in_namespace(|| {
            // Capabilities belong to the thread.
            let mut sets = rustix::thread::capabilities(None).unwrap();
            sets.effective.remove(sets.permitted);
            rustix::thread::set_capabilities(None, sets).unwrap();
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap();
            let _runtime = runtime.enter();
            let plane = ControlPlane::new("https://127.0.0.1:1", credentials()).unwrap();
            let mut waking = Waking::new(&plane, |_, _| {});
            let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": {"name": "web",
                "namespace": "default", "labels": {"kubernetes.io/service-name": "web"}, "annotations": {WAKES: "web"}}});
            let slice = Object::from_value(&slice).unwrap();
            let key = slice.key().unwrap();
            for object in [Some(Box::new(slice)), None] {
                let change = ObjectChange {
                    key: key.clone(),
                    object,
                };
                waking.update(&change);
                waking.hold(&[], [frontend(0)].iter());
                waking.release();
                assert_eq!(waking.failure().is_some(), change.object.is_some());
            }
        });
    }
}
