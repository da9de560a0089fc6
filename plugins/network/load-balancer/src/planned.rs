//! Remembers the addresses and ports of plans that the snapshot does not show yet. The keys of one call share a snapshot, so their
//! Services would all get the same free one, and clients would reach another's until that was corrected.
use sampan_sdk::{
    controller::{Key, Object, Snapshot},
    views::{LoadBalancerIngress, LoadBalancerStatus, Service, ServiceStatus},
};
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// For each Service, the revision that its plan was made from, and its new addresses or ports.
pub struct Planned<T>(RefCell<BTreeMap<Key, (u64, BTreeSet<T>)>>);

impl<T> Default for Planned<T> {
    fn default() -> Self {
        Planned(RefCell::default())
    }
}

impl<T: Clone + Ord> Planned<T> {
    pub fn insert(&self, service: &Object, new: BTreeSet<T>) {
        if !new.is_empty() {
            self.0.borrow_mut().insert(service.key.clone(), (service.revision, new));
        }
    }

    pub fn remove(&self, key: &Key) {
        self.0.borrow_mut().remove(key);
    }

    /// Forgets the plans of the Services that have changed since.
    pub fn prune(&self, snapshot: &dyn Snapshot) {
        let mut all = self.0.borrow_mut();
        all.retain(|key, (revision, _)| snapshot.get(key).is_some_and(|service| service.revision == *revision));
    }

    /// Returns what is planned for this revision of a Service.
    pub fn of(&self, service: &Object) -> BTreeSet<T> {
        match self.0.borrow().get(&service.key) {
            Some((revision, new)) if *revision == service.revision => new.clone(),
            _ => BTreeSet::new(),
        }
    }

    /// Returns what is planned for any revision of any Service.
    pub fn all(&self) -> BTreeSet<T> {
        self.0.borrow().values().flat_map(|(_, new)| new).cloned().collect()
    }

    /// Returns the Services for which one of these was planned.
    pub fn services(&self, wanted: &BTreeSet<T>, snapshot: &dyn Snapshot) -> Vec<Object> {
        let all = self.0.borrow();
        let found = all.iter().filter(|(_, (_, new))| !new.is_disjoint(wanted));
        found.filter_map(|(key, _)| snapshot.get(key)).collect()
    }
}

impl Planned<IpAddr> {
    /// Adds the planned addresses to the statuses of these Services.
    pub fn add_to(&self, services: &mut [Object]) {
        for service in services {
            let new = self.of(service);
            if !new.is_empty() {
                let all = &crate::addresses(service) | &new;
                let listed = all
                    .iter()
                    .map(|ip| LoadBalancerIngress::builder().ip(ip.to_string()).build());
                let status = &mut service.json[Service::STATUS];
                status[ServiceStatus::LOAD_BALANCER][LoadBalancerStatus::INGRESS] = listed.collect();
            }
        }
    }
}
