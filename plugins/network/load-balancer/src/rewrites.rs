//! Limits how often the same addresses are written to a Service whose status another controller keeps clearing.
use sampan_sdk::controller::{Object, Plan};
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

const WINDOW_MS: u64 = 60_000;
const MAX_WRITES: usize = 10;

/// The recent writes, by the uid of the Service.
#[derive(Default)]
pub struct Rewrites(RefCell<BTreeMap<String, Writes>>);

struct Writes {
    addresses: BTreeSet<IpAddr>,
    until_ms: u64,
    /// The revisions that were written to, so that the retry of a plan does not count.
    revisions: BTreeSet<u64>,
}

impl Rewrites {
    /// Counts a write. If it is one too many, warns, schedules a retry and returns false.
    pub fn admit(&self, plan: &mut Plan, service: &Object, given: &BTreeSet<IpAddr>, now_ms: u64) -> bool {
        let mut all = self.0.borrow_mut();
        all.retain(|uid, writes| now_ms < writes.until_ms && (uid != service.uid() || writes.addresses == *given));
        let writes = all.entry(service.uid().to_owned()).or_insert_with(|| Writes {
            addresses: given.clone(),
            until_ms: now_ms + WINDOW_MS,
            revisions: BTreeSet::new(),
        });
        if writes.revisions.len() < MAX_WRITES {
            writes.revisions.insert(service.revision);
            return true;
        }
        let message = "another controller keeps changing the addresses in the status: if it is to serve the Service, set \
                       requireClass in the configuration of the plugin load-balancer";
        plan.warning(service, "AddressConflict", message.to_owned());
        plan.requeue_after(&service.key, writes.until_ms - now_ms);
        false
    }
}
