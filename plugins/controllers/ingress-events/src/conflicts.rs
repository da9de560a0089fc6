//! Finds the paths that several Ingresses have, of which only the oldest is served.
use crate::problem::Problem;
use sampan_sdk::{
    controller::{Key, Object},
    items,
};
use std::collections::{BTreeMap, BTreeSet};

/// A host with a path, and whether that is exact.
type Route = (String, bool);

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
        let next = ingress.map(|ingress| ((ingress.created_ms(), key.clone()), routes(ingress)));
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
                    "{} is served by the older Ingress {}/{}, without the backend, login, ranges, filter and redirect \
                     of this one: remove the path from one of them",
                    route.0, other.namespace, other.name
                ),
            })
        })
    }
}

pub fn routes(ingress: &Object) -> BTreeSet<Route> {
    let mut routes = BTreeSet::new();
    for rule in items(&ingress.spec()["rules"]) {
        let host = rule["host"].as_str().unwrap_or_default();
        for path in items(&rule["http"]["paths"]) {
            let text = path["path"].as_str().unwrap_or_default();
            routes.insert(match path["pathType"].as_str() {
                Some("Exact") => (format!("{host}{text}"), true),
                _ => (format!("{host}{}/", text.trim_end_matches('/')), false),
            });
        }
    }
    routes
}
