//! Keeps instances for further requests. Programs for WASI 0.3 expect that; those for 0.2 do not, unless the pod says so.
use super::pools::InstanceSlot;
use crate::host::Host;
use parking_lot::Mutex;
use std::time::{Duration, Instant};
use wasmtime::Store;
use wasmtime_wasi_http::{
    p2::{
        bindings::Proxy,
        body::{HostIncomingBody, HostOutgoingBody},
        types::{HostIncomingRequest, HostResponseOutparam},
    },
    p3::bindings::Service,
};

/// Limit of the instances that wait for a request.
pub(super) const MAX_IDLE: u32 = 32;

/// Default of the requests after which an instance for WASI 0.3 is dropped, so that its leaks are bounded.
const SERVICE_REQUESTS: u32 = 128;

/// Time without a request after which an instance may be dropped.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// The export of an instance, for WASI 0.2 or 0.3.
pub(super) enum Handler {
    Proxy(Proxy),
    Service(Service),
}

pub(super) struct Instance {
    pub store: Store<Host>,
    pub handler: Handler,
    pub route: usize,
    /// Requests that it has handled.
    pub requests: u32,
    /// Dropped after the store.
    pub slot: InstanceSlot,
}

impl Instance {
    /// Returns true if a handler for WASI 0.2 has returned without dropping a part of its request or response. The client
    /// waits for these parts until the store is dropped.
    fn holds_a_request(&mut self) -> bool {
        self.store.data_mut().table().iter_mut().any(|(_, held)| {
            let entry = held.entry();
            entry.is::<HostIncomingRequest>()
                || entry.is::<HostIncomingBody>()
                || entry.is::<HostResponseOutparam>()
                || entry.is::<HostOutgoingBody>()
        })
    }
}

pub(super) struct IdleInstances {
    /// With the time of their last request, oldest first.
    instances: Mutex<Vec<(Instant, Instance)>>,
    /// Limit of an instance's requests. None: by its version of WASI.
    max_requests: Option<u32>,
}

impl IdleInstances {
    pub fn new(max_requests: Option<u32>) -> Self {
        IdleInstances {
            instances: Mutex::default(),
            max_requests,
        }
    }

    pub fn take(&self, route: usize) -> Option<Instance> {
        let mut instances = self.instances.lock();
        let index = instances.iter().rposition(|(_, instance)| instance.route == route)?;
        Some(instances.remove(index).1)
    }

    /// Keeps an instance whose handler has returned, or drops it.
    pub fn put(&self, mut instance: Instance) {
        instance.requests += 1;
        let max_requests = self.max_requests.unwrap_or(match instance.handler {
            Handler::Proxy(_) => 1,
            Handler::Service(_) => SERVICE_REQUESTS,
        });
        if instance.requests >= max_requests || instance.store.data().limiter.refused() || instance.holds_a_request() {
            instance.store.data_mut().succeeded = true;
            return;
        }
        let mut instances = self.instances.lock();
        if instances.len() < MAX_IDLE as usize {
            instances.push((Instant::now(), instance));
        }
    }

    /// Drops the instances that have timed out. Returns false if there were none at all.
    pub fn expire(&self) -> bool {
        let mut instances = self.instances.lock();
        let had_any = !instances.is_empty();
        instances.retain(|(since, _)| since.elapsed() < IDLE_TIMEOUT);
        had_any
    }
}
