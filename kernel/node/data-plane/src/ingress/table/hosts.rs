//! Values by host name, within a scope: a listener or a group of routes.
use imbl::OrdMap;
use sampan_node_plugins::ingress::HostName;
use std::iter::once_with;

/// No scope is empty.
#[derive(Clone)]
pub struct HostIndex<V>(OrdMap<String, Scope<V>>);

/// A map for each case of [`HostName`]. That of any host has only the empty key.
type Scope<V> = [OrdMap<String, V>; 4];

impl<V> Default for HostIndex<V> {
    fn default() -> Self {
        HostIndex(OrdMap::new())
    }
}

impl<V: Clone> HostIndex<V> {
    /// Replaces the value of a host; None: it has none.
    pub fn update(&mut self, scope: &str, host: &HostName, change: impl FnOnce(Option<V>) -> Option<V>) {
        let mut maps = self.0.remove(scope).unwrap_or_default();
        let [exact, wildcards, suffixes, any] = &mut maps;
        let (map, name) = match host {
            HostName::Exact(name) => (exact, name.as_str()),
            HostName::Wildcard(name) => (wildcards, name.as_str()),
            HostName::Suffix(name) => (suffixes, name.as_str()),
            HostName::Any => (any, ""),
        };
        if let Some(value) = change(map.remove(name)) {
            map.insert(name.to_owned(), value);
        }
        if !maps.iter().all(OrdMap::is_empty) {
            self.0.insert(scope.to_owned(), maps);
        }
    }

    /// Returns the values of the hosts that match a name, in the order of their precedence.
    pub fn matching<'a>(&'a self, scope: &str, name: &str) -> impl Iterator<Item = &'a V> {
        let parents = move || name.match_indices('.').map(move |(at, _)| &name[at + 1..]);
        let in_scope = move |[exact, wildcards, suffixes, any]: &'a Scope<V>| {
            once_with(move || exact.get(name))
                .chain(once_with(move || wildcards.get(parents().next()?)))
                .chain(parents().map(move |parent| suffixes.get(parent)))
                .chain(once_with(move || any.get("")))
                .flatten()
        };
        self.0.get(scope).into_iter().flat_map(in_scope)
    }
}
