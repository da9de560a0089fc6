//! Remembers the addresses of plans that the snapshot does not show yet. The keys of one call share a snapshot, so their
//! Services would all get the first free address, and clients would reach another's until that was corrected.
use sampan_sdk::{
    controller::{Key, Object},
    serde_json::json,
};
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// For each Service, the revision that its plan was made from, and its new addresses.
#[derive(Default)]
pub struct Planned(RefCell<BTreeMap<Key, (u64, BTreeSet<IpAddr>)>>);

impl Planned {
    pub fn insert(&self, service: &Object, given: &BTreeSet<IpAddr>) {
        let new = given - &crate::addresses(service);
        if !new.is_empty() {
            self.0.borrow_mut().insert(service.key.clone(), (service.revision, new));
        }
    }

    /// Adds the planned addresses to these Services, and forgets those of all other Services and revisions.
    pub fn add_to(&self, services: &mut [Object]) {
        let mut before = self.0.take();
        for service in services {
            if let Some((revision, new)) = before.remove(&service.key)
                && revision == service.revision
            {
                self.insert(service, &new);
                let all = &crate::addresses(service) | &new;
                service.json["status"]["loadBalancer"]["ingress"] =
                    all.iter().map(|ip| json!({"ip": ip.to_string()})).collect();
            }
        }
    }
}
