//! Finds the paths that several Ingresses have, of which only the oldest is served.
use crate::problem::Problem;
use network_annotations::ingress::{Route, routes};
use sampan_sdk::controller::{Key, Object};
use std::collections::{BTreeMap, BTreeSet};

/// The order in which Ingresses get a route, as in the plugin `ingress`.
type Rank = (u64, Key);

#[derive(Default)]
pub struct Conflicts {
    by_ingress: BTreeMap<Key, (Rank, BTreeSet<Route>)>,
    /// No set is empty.
    by_route: BTreeMap<Route, BTreeSet<Rank>>,
}

impl Conflicts {
    /// Sets or removes a served Ingress. Returns the others that have won or lost a route.
    pub fn set(&mut self, key: &Key, ingress: Option<&Object>) -> BTreeSet<Key> {
        let next = ingress.map(|ingress| ((ingress.created_ms(), key.clone()), routes(ingress.spec())));
        let mut affected = BTreeSet::new();
        if next.as_ref() == self.by_ingress.get(key) {
            return affected;
        }
        let first = |ranks: &BTreeSet<Rank>| ranks.first().map(|(_, key)| key.clone());
        if let Some((rank, routes)) = self.by_ingress.remove(key) {
            for route in routes {
                let mut ranks = self.by_route.remove(&route).unwrap_or_default();
                ranks.remove(&rank);
                affected.extend(first(&ranks));
                self.by_route.extend((!ranks.is_empty()).then_some((route, ranks)));
            }
        }
        if let Some((rank, routes)) = next {
            for route in &routes {
                let ranks = self.by_route.entry(route.clone()).or_default();
                affected.extend(first(ranks));
                ranks.insert(rank.clone());
            }
            self.by_ingress.insert(key.clone(), (rank, routes));
        }
        affected
    }

    /// Returns the first route of an Ingress that another one serves.
    pub fn of(&self, key: &Key) -> Option<Problem> {
        self.by_ingress.get(key)?.1.iter().find_map(|route| {
            let (_, other) = self.by_route.get(route)?.first().filter(|(_, first)| first != key)?;
            Some(Problem {
                reason: "PathConflict",
                message: format!(
                    "{route} is served by the older Ingress {}/{}, without the backend, login, ranges, filter and redirect \
                     of this one: remove the path from one of them",
                    other.namespace, other.name
                ),
            })
        })
    }
}
