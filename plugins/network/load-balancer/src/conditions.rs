//! The conditions by which the plugin tells nodes and other controllers about a Service.
use crate::{
    cordons,
    holders::{self, Port},
};
use network_annotations::service::{ANNOUNCED, PENDING};
use sampan_sdk::{
    Value,
    controller::Object,
    serde_json::json,
    views::{Condition, ServiceStatus},
};
use std::{collections::BTreeSet, net::IpAddr};

#[derive(Default)]
pub struct Conditions {
    /// The ports of the nodes that the Service holds.
    pub held: BTreeSet<Port>,
    pub cordoned: BTreeSet<IpAddr>,
    pub announced: BTreeSet<IpAddr>,
    /// The reason why an address is missing or unusable.
    pub pending: String,
}

impl Conditions {
    /// Returns the patch of a status that has exactly these of the plugin's conditions.
    pub fn patch(&self, service: &Object, now_ms: u64) -> Value {
        let listed = |addresses: &BTreeSet<IpAddr>| Vec::from_iter(addresses.iter().map(IpAddr::to_string)).join(",");
        let mut patch = holders::record(service, &self.held, now_ms);
        for (kind, reason, message) in [
            (cordons::CONDITION, "StillServed", listed(&self.cordoned)),
            (ANNOUNCED, "Allocated", listed(&self.announced)),
            (PENDING, "AllocationFailed", self.pending.clone()),
        ] {
            let known = service.condition(kind).map(|found| Condition::new(found).message());
            if known.unwrap_or_default() == message {
                continue;
            }

            // A merge patch replaces the whole list.
            let before = patch
                .get(ServiceStatus::CONDITIONS.name)
                .unwrap_or(ServiceStatus::new(service.status()).conditions());
            let mut all = before.as_array().cloned().unwrap_or_default();
            all.retain(|condition| Condition::new(condition).type_() != kind);
            if !message.is_empty() {
                all.push(holders::condition(kind, reason, &message, now_ms));
            }
            patch[ServiceStatus::CONDITIONS] = json!((!all.is_empty()).then_some(all));
        }
        patch
    }
}
