//! The options of routes that the proxy itself acts on: restrictions, redirects to HTTPS, and timeouts. The routes of plugins
//! have no such fields, so a route has the options of the oldest Ingress with its host and path.
//!
//! Keeps the invariant I8 of `docs/internals/networking.md`.
use super::annotated::{Annotated, CLASSES, restrictions};
use sampan_api::{Key, Object};
use sampan_data_plane::ingress::{Access, ClosedPrefix, DefaultBackend, Host, RouteOptions};
use sampan_node_plugins::{
    ObjectChange, ObjectIndex,
    ingress::{HostName, MAX_ROUTES, Path, Route, VirtualHost},
};
use std::collections::{BTreeMap, BTreeSet};

const RESOURCE: &str = "ingresses.networking.k8s.io";

/// The host and the path of a route. A default backend has no path.
pub type RouteKey = (HostName, Option<Path>);

/// Returns the key of a route. Trailing slashes of a prefix have no meaning.
pub fn route_key(host: &HostName, path: &Path) -> RouteKey {
    let path = match path {
        Path::Prefix(path) => Path::Prefix(path.trim_end_matches('/').to_owned()),
        exact => exact.clone(),
    };
    (host.clone(), Some(path))
}

/// Ingresses on disk, each after its namespace and name; None: removed. A later item replaces an earlier one.
pub(crate) type StoredOptions = Vec<(String, String, Option<Annotated>)>;

/// The order in which Ingresses get a route, as in the plugin `ingress`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_foreign: bool,
    /// The route is the default backend for all hosts, and the Ingress names hosts.
    is_for_others: bool,
    created_ms: u64,
    key: Key,
}

impl Rank {
    fn of(key: &Key, ingress: &Annotated, route: &RouteKey) -> Self {
        Rank {
            is_foreign: ingress.is_foreign,
            is_for_others: *route == (HostName::Any, None)
                && ingress.routes.iter().any(|(host, _)| *host != HostName::Any),
            created_ms: ingress.created_ms,
            key: key.clone(),
        }
    }
}

/// The number of different paths of each host.
#[derive(Default)]
struct PathCounts {
    /// No number is 0.
    by_host: BTreeMap<HostName, usize>,
    /// The hosts with more than a plan may have.
    excessive: BTreeSet<HostName>,
}

impl PathCounts {
    fn change(&mut self, (host, path): &RouteKey, by: isize) {
        if path.is_none() {
            return;
        }
        let count = self.by_host.remove(host).unwrap_or(0).saturating_add_signed(by);
        self.by_host.extend((count > 0).then(|| (host.clone(), count)));
        if count > MAX_ROUTES {
            self.excessive.insert(host.clone());
        } else {
            self.excessive.remove(host);
        }
    }
}

/// The options of all Ingresses.
#[derive(Default)]
pub struct IngressOptions {
    ingresses: BTreeMap<Key, Annotated>,
    /// The Ingresses with each route. No set is empty.
    by_route: BTreeMap<RouteKey, BTreeSet<Rank>>,
    paths: PathCounts,
    /// The Ingresses that close prefixes of each host. No set is empty.
    closing: BTreeMap<HostName, BTreeSet<Key>>,
    restricted_services: BTreeSet<Key>,
    /// The Ingresses that must be read again.
    pending: BTreeSet<Key>,
    changed_hosts: BTreeSet<HostName>,
    are_unknown: bool,
}

impl IngressOptions {
    /// Starts with the options of the stored routes, if these were stored.
    pub(crate) fn resuming(stored: Option<StoredOptions>) -> Self {
        let mut options = IngressOptions {
            are_unknown: stored.is_none(),
            ..Self::default()
        };
        for (namespace, name, ingress) in stored.into_iter().flatten() {
            let key = Key::new(RESOURCE, &namespace, &name);
            options.replace(&key, ingress);
            options.pending.insert(key);
        }
        options
    }

    pub(crate) fn are_unknown(&self) -> bool {
        self.are_unknown
    }

    /// Returns a message if a host has more paths than a plan may have, so that some are not served.
    pub(crate) fn excess(&self) -> Option<String> {
        let host = match self.paths.excessive.first()? {
            HostName::Exact(name) => name.clone(),
            HostName::Wildcard(domain) => format!("*.{domain}"),
            HostName::Any => "*".to_owned(),
        };
        Some(format!(
            "the Ingresses of the host {host} have more than {MAX_ROUTES} paths, and the shortest prefixes are not served: use \
             more hosts"
        ))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.ingresses.keys()
    }

    pub(crate) fn stored<'a>(&self, keys: impl IntoIterator<Item = &'a Key>) -> StoredOptions {
        let one = |key: &Key| {
            (
                key.namespace.to_string(),
                key.name.to_string(),
                self.ingresses.get(key).cloned(),
            )
        };
        keys.into_iter().map(one).collect()
    }

    /// Notes a change of an object of any resource.
    pub(crate) fn update(&mut self, ObjectChange { key, object }: &ObjectChange) {
        let affects_all = match (&*key.resource, object) {
            ("services", Some(service)) if restrictions(service).next().is_some() => {
                self.restricted_services.insert(key.clone())
            }
            ("services", _) => self.restricted_services.remove(key),
            (resource, _) => resource == CLASSES,
        };
        if affects_all {
            self.pending.extend(self.ingresses.keys().cloned());
        } else if key.resource == RESOURCE {
            self.pending.insert(key.clone());
        }
    }

    /// Applies the noted changes, and returns the Ingresses that differ. The routes must follow from the same objects:
    /// otherwise the route of a deleted Ingress would stay without its restrictions.
    pub(crate) fn settle(&mut self, objects: &ObjectIndex) -> BTreeSet<Key> {
        self.are_unknown = false;
        let mut keys = std::mem::take(&mut self.pending);
        keys.retain(|key| self.replace(key, objects.get(key).map(|ingress| Annotated::of(ingress, objects))));
        keys
    }

    /// Sets or removes an Ingress, without regard to classes and Services. Returns whether its routes or options have changed.
    pub fn set(&mut self, key: &Key, ingress: Option<&Object>) -> bool {
        self.replace(
            key,
            ingress.map(|ingress| Annotated::of(ingress, &ObjectIndex::default())),
        )
    }

    fn replace(&mut self, key: &Key, after: Option<Annotated>) -> bool {
        if after.as_ref() == self.ingresses.get(key) {
            return false;
        }
        if let Some(before) = self.ingresses.remove(key) {
            for route in &before.routes {
                if remove(&mut self.by_route, route, &Rank::of(key, &before, route)) {
                    self.paths.change(route, -1);
                }
                self.changed_hosts.insert(route.0.clone());
            }
            for (host, _) in before.closed {
                remove(&mut self.closing, &host, key);
                self.changed_hosts.insert(host);
            }
        }
        if let Some(after) = after {
            for route in &after.routes {
                let ranks = self.by_route.entry(route.clone()).or_default();
                if ranks.is_empty() {
                    self.paths.change(route, 1);
                }
                ranks.insert(Rank::of(key, &after, route));
                self.changed_hosts.insert(route.0.clone());
            }
            for (host, _) in after.closed.iter().filter(|_| !after.is_foreign) {
                self.closing.entry(host.clone()).or_default().insert(key.clone());
                self.changed_hosts.insert(host.clone());
            }
            self.ingresses.insert(key.clone(), after);
        }
        true
    }

    /// Returns the hosts whose options may have changed since the last call.
    pub(crate) fn take_changed_hosts(&mut self) -> BTreeSet<HostName> {
        std::mem::take(&mut self.changed_hosts)
    }

    /// Returns the Ingresses that have a route for one of some hosts.
    pub(super) fn with_host(&self, is_meant: impl Fn(&HostName) -> bool) -> impl Iterator<Item = &Key> {
        let all = self.ingresses.iter();
        all.filter_map(move |(key, ingress)| ingress.routes.iter().any(|(host, _)| is_meant(host)).then_some(key))
    }

    fn with_route(&self, route: &RouteKey) -> impl Iterator<Item = &Annotated> {
        let ranks = self.by_route.get(route).into_iter().flatten();
        ranks.filter_map(|rank| self.ingresses.get(&rank.key))
    }

    /// Returns the options of a route. A path is also closed by an Ingress that is not its oldest.
    fn of(&self, route: &RouteKey) -> RouteOptions {
        let mut ingresses = self.with_route(route);
        let mut options = ingresses.next().map(|first| first.options).unwrap_or_default();
        if self.are_unknown {
            options.access = Access::Unknown;
        } else if route.1.is_some()
            && ingresses.any(|other| !other.is_foreign && other.options.access == Access::Closed)
        {
            options.access = Access::Closed;
        }
        options
    }

    /// Returns the row of a host. One without routes has a row for its closed prefixes, so that the rules for wider hosts do
    /// not serve them.
    pub(super) fn host(&self, name: &HostName, planned: Option<&VirtualHost>) -> Option<Host> {
        let closed = self.closed_prefixes(name);
        let Some(VirtualHost { routes, otherwise, .. }) = planned else {
            return (!closed.is_empty()).then(|| Host {
                closed,
                ..Host::default()
            });
        };
        let with_options = |route: &Route| (route.clone(), self.of(&route_key(name, &route.path)));
        let key = (name.clone(), None);
        Some(Host {
            routes: routes.iter().map(with_options).collect(),
            otherwise: otherwise.clone().map(|pool| DefaultBackend {
                pool,
                filter: self.with_route(&key).next().and_then(|first| first.filter.clone()),
                options: self.of(&key),
            }),
            closed,
        })
    }

    pub(super) fn hosts_with_closed_prefixes(&self) -> impl Iterator<Item = &HostName> {
        self.closing.keys()
    }

    fn closed_prefixes(&self, host: &HostName) -> Vec<ClosedPrefix> {
        let keys = self.closing.get(host).into_iter().flatten();
        let closed = keys
            .filter_map(|key| self.ingresses.get(key))
            .flat_map(|ingress| &ingress.closed);
        closed
            .filter(|(of, _)| of == host)
            .map(|(_, prefix)| prefix.clone())
            .collect()
    }
}

/// Returns whether the key has lost its last value.
fn remove<K: Ord, V: Ord>(index: &mut BTreeMap<K, BTreeSet<V>>, key: &K, value: &V) -> bool {
    let is_empty = index
        .get_mut(key)
        .is_some_and(|values| values.remove(value) && values.is_empty());
    is_empty && index.remove(key).is_some()
}

#[cfg(test)]
#[path = "options_tests.rs"]
mod tests;
