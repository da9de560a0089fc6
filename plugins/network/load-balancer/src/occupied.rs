//! Remembers the addresses of the pools that were found in a status, so that the search for a free one skips them. An address
//! is free only if the state's index says so: outdated memory cannot give one to two Services.
use crate::others::ADDRESS;
use sampan_sdk::controller::{Query, Snapshot};
use std::{cell::RefCell, collections::BTreeSet, net::IpAddr};

#[derive(Default)]
pub struct Occupied(RefCell<BTreeSet<IpAddr>>);

impl Occupied {
    /// Returns whether a Service has an address, or has had it since the last [`Occupied::clear`].
    pub fn contains(&self, address: IpAddr, snapshot: &dyn Snapshot) -> bool {
        let mut known = self.0.borrow_mut();
        if known.contains(&address) {
            return true;
        }

        let is_used = snapshot.count(&Query::all("services").with_field(ADDRESS, &address.to_string())) > 0;
        if is_used {
            known.insert(address);
        }
        is_used
    }

    pub fn clear(&self) {
        self.0.borrow_mut().clear();
    }
}
