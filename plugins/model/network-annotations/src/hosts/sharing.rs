//! Finds the annotations with which namespaces go on sharing the hosts that they share without any.
use super::{Claims, Id, Use, rank, wildcard_of};
use std::collections::{BTreeMap, BTreeSet};

/// With more users than this, only the oldest Ingress of a host lists them, or the annotations would grow with the square.
const MAX_MUTUAL: usize = 32;

/// Returns the new value of [`SHARE_HOSTS`](super::SHARE_HOSTS) for each Ingress that needs one.
///
/// Every Ingress with rules for a host admits all its users, so it does not matter which one is the oldest, now or after one is
/// created again.
pub fn annotations_that_keep_sharing(all: &[Claims]) -> BTreeMap<Id, String> {
    // For each name that can be owned, the namespaces with the hosts that they need from its owner.
    let mut users = BTreeMap::<String, BTreeSet<(&str, &str)>>::new();
    for claims in all {
        // A wildcard's certificate serves the own hosts of its Ingress anyway.
        let needed = claims
            .hosts
            .iter()
            .filter(|(host, usage)| **usage > Use::Certificate || !host.starts_with('*'));
        for (host, _) in needed {
            for owned in wildcard_of(host).into_iter().chain([host.clone()]) {
                users.entry(owned).or_default().insert((&claims.id.namespace, host));
            }
        }
    }

    let mut by_age = Vec::from_iter(all);
    by_age.sort_by_cached_key(|claims| rank(claims, ""));
    let mut seen = BTreeSet::new();
    let annotation = |claims: &Claims| {
        let owned = claims.hosts.iter().filter(|(_, usage)| **usage == Use::Rules);
        let mut missing = BTreeSet::new();
        for (owned, _) in owned {
            let is_oldest = seen.insert(owned.clone());
            let users = users.get(owned).filter(|users| is_oldest || users.len() <= MAX_MUTUAL);
            for (guest, host) in users.into_iter().flatten() {
                if *guest != claims.id.namespace && !claims.shares(guest, host, owned) {
                    missing.insert(format!("{guest}/{host}"));
                }
            }
        }
        let has_news = !missing.is_empty();
        let items = Vec::from_iter(claims.shared_with.iter().cloned().chain(missing));
        has_news.then(|| (claims.id.clone(), items.join(",")))
    };
    by_age.into_iter().filter_map(annotation).collect()
}
