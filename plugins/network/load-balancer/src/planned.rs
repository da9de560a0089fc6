//! Remembers the addresses and ports of plans that the snapshot does not show yet. The keys of one call share a snapshot, so their
//! Services would all get the same free one, and clients would reach another's until that was corrected.
use sampan_sdk::{
    controller::{Key, Object},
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

impl<T: Clone> Planned<T> {
    pub fn insert(&self, service: &Object, new: BTreeSet<T>) {
        if !new.is_empty() {
            self.0.borrow_mut().insert(service.key.clone(), (service.revision, new));
        }
    }

    /// Returns a set for each of these Services, and forgets those of all other Services and revisions.
    pub fn of(&self, services: &[Object]) -> Vec<BTreeSet<T>> {
        let mut before = self.0.take();
        let of = |service: &Object| match before.remove(&service.key) {
            Some((revision, new)) if revision == service.revision => {
                self.insert(service, new.clone());
                new
            }
            _ => BTreeSet::new(),
        };
        services.iter().map(of).collect()
    }
}

impl Planned<IpAddr> {
    /// Adds the planned addresses to the statuses of these Services.
    pub fn add_to(&self, services: &mut [Object]) {
        for (new, service) in self.of(services).into_iter().zip(services) {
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
