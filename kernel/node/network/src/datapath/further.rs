//! The cluster IPs beyond the cluster's own ranges of Services. Each is routed and refused as those ranges are, so a further
//! ServiceCIDR takes from the machine's networks only the addresses that Services have.
use super::{changes::Changes, layout, registers::named, settings::Settings};
use imbl::{OrdMap, OrdSet};
use sampan_node_plugins::network::{Destination, Frontend, FrontendKey, Range, Scope};
use std::collections::BTreeSet;

/// The frontends at each such address.
#[derive(Clone, Default)]
pub(super) struct FurtherClusterIps(OrdMap<Range, BTreeSet<FrontendKey>>);

impl FurtherClusterIps {
    pub(super) fn ranges(&self) -> OrdSet<Range> {
        self.0.keys().copied().collect()
    }

    /// Applies a changed frontend. Returns whether that adds or removes an address.
    pub(super) fn set(&mut self, key: &FrontendKey, frontend: Option<&Frontend>, settings: &Settings) -> bool {
        let Destination::Address(address) = key.destination else {
            return false;
        };
        if settings.service_ranges.iter().any(|range| range.contains(address)) {
            return false;
        }
        let prefix = address.width();
        let before = self.0.len();
        let range = Range { address, prefix };
        let mut keys = self.0.remove(&range).unwrap_or_default();
        keys.remove(key);
        keys.extend(
            frontend
                .filter(|frontend| frontend.scope == Scope::Cluster)
                .map(|_| *key),
        );
        if !keys.is_empty() {
            self.0.insert(range, keys);
        }
        self.0.len() != before
    }

    /// Records the differences of the table since `before`.
    pub(super) fn record(&self, before: &Self, changes: &mut Changes) {
        changes.clear_origin();
        for range in before.0.keys().filter(|range| !self.0.contains_key(*range)) {
            let family = range.address.family();
            changes.remove_all(&named("services", family), layout::elements(&[*range], family));
        }
        for range in self.0.keys().filter(|range| !before.0.contains_key(*range)) {
            layout::reject(&[*range], range.address.family(), changes);
        }
    }
}
