//! Remembers what the Services that lack an address wait for, so that a change of a Service requeues only those that it can
//! help. The memory is a cache: an instance without it reads all load balancers once.
use crate::{LoadBalancer, addresses, families, load_balancers, pools::has_family, requests};
use sampan_sdk::controller::{Key, Object, Plan, Snapshot};
use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

#[derive(PartialEq)]
pub enum Cause {
    /// This instance has not reconciled the Service since it found it waiting.
    Unknown,
    /// An address of a pool.
    Pool,
    /// A port that another Service has at this revision.
    Holder(Key, u64),
}

#[derive(Default)]
pub struct Waiting {
    causes: RefCell<BTreeMap<Key, Cause>>,
    /// True once all load balancers have been read.
    is_complete: Cell<bool>,
    /// The Services whose last plan gives up an address. A Service that starts to wait before that plan commits needs a
    /// requeue after it.
    releasing: RefCell<BTreeSet<Key>>,
}

impl Waiting {
    pub fn insert(&self, service: &Object, cause: Cause) {
        self.causes.borrow_mut().insert(service.key.clone(), cause);
    }

    fn wake(&self, plan: &mut Plan, except: &Key, is_over: impl Fn(&Cause) -> bool) {
        for (key, cause) in &*self.causes.borrow() {
            if is_over(cause) && key != except {
                plan.requeue_after(key, 0);
            }
        }
    }
}

impl LoadBalancer {
    /// Forgets what a Service has waited for, and requeues those that have waited for it to change or to be deleted.
    pub fn note_change(&self, plan: &mut Plan, key: &Key, service: Option<&Object>, snapshot: &dyn Snapshot) {
        self.waiting.causes.borrow_mut().remove(key);

        let revision = service.map(|service| service.revision);
        let has_changed =
            |cause: &Cause| matches!(cause, Cause::Holder(holder, at) if holder == key && Some(*at) != revision);
        self.waiting.wake(plan, key, has_changed);

        let has_released = self.waiting.releasing.borrow_mut().remove(key);
        if has_released || service.is_none() {
            self.wake_for_address(plan, key, snapshot);
        }
    }

    /// Requeues the Services that wait for an address which this plan may free.
    pub fn note_release(&self, plan: &mut Plan, key: &Key, snapshot: &dyn Snapshot) {
        self.waiting.releasing.borrow_mut().insert(key.clone());
        self.wake_for_address(plan, key, snapshot);
    }

    /// Requeues the Services that wait for an address of a pool, since one may be available.
    pub fn wake_for_address(&self, plan: &mut Plan, key: &Key, snapshot: &dyn Snapshot) {
        self.occupied.clear();
        self.wake_unknown(plan, key, snapshot);
        self.waiting.wake(plan, key, |cause| *cause == Cause::Pool);
    }

    /// Requeues the Services that began to wait before this instance started.
    pub fn wake_unknown(&self, plan: &mut Plan, key: &Key, snapshot: &dyn Snapshot) {
        if !self.waiting.is_complete.replace(true) {
            let mut causes = self.waiting.causes.borrow_mut();
            for other in snapshot.list(&load_balancers()) {
                if self.waits(&other, &addresses(&other)) {
                    causes.entry(other.key).or_insert(Cause::Unknown);
                }
            }
        }
        self.waiting.wake(plan, key, |cause| *cause == Cause::Unknown);
    }

    /// Returns whether a Service with these addresses lacks one: it has none, not a requested one, or not one for each of its
    /// families that its pools have.
    pub fn waits(&self, service: &Object, known: &BTreeSet<IpAddr>) -> bool {
        let pools = self.pools_for(service);
        let lacks = |is_v6| has_family(&pools, is_v6) && known.iter().all(|one| one.is_ipv6() != is_v6);
        let is_missing = |asked: &IpAddr| self.pool_of(*asked).is_some() && !known.contains(asked);
        known.is_empty() || requests::parsed(service).iter().any(is_missing) || families(service).into_iter().any(lacks)
    }
}
