//! Gives the data plane the rows of the routing table, and finds the Secrets and ConfigMaps that it needs for them.
//!
//! Keeps the invariant I2 of `docs/internals/networking.md`.
use super::{
    credentials::{IngressCredentials, Wanted},
    sources,
};
use crate::NetworkConfig;
use sampan_client::ControlPlane;
use sampan_data_plane::{
    Changes, DataPlane,
    tables::{CredentialSource, Hosts, Pools, Routes},
};
use sampan_node_plugins::ingress::{Bounds, Entry, EntryKey, HostName, Listener, Pool};
use sampan_tasks::supervision::spawn_loop;
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

#[derive(Default)]
pub struct IngressRoutes {
    pub listeners: BTreeMap<String, Listener>,
    /// The entries that need the ports for Ingresses.
    served: BTreeMap<EntryKey, HostName>,
    /// The pools whose backends the proxy resolves.
    named: BTreeSet<EntryKey>,
    /// No list is empty.
    sources: BTreeMap<EntryKey, Vec<CredentialSource>>,
    /// `wanted` must be computed again.
    is_stale: bool,
    wanted: watch::Sender<Option<Wanted>>,
    _credentials: Option<AbortOnDropHandle<()>>,
}

impl IngressRoutes {
    /// Must be called within a tokio runtime.
    pub fn new(config: &NetworkConfig, plane: &ControlPlane, data_plane: &DataPlane) -> Self {
        let (wanted, receiver) = watch::channel(None);
        let following = IngressCredentials::restore(config, data_plane).follow(plane.clone(), receiver);
        IngressRoutes {
            wanted,
            _credentials: Some(AbortOnDropHandle::new(spawn_loop(following))),
            ..Self::default()
        }
    }

    /// Returns whether the listener for Ingresses has anything to serve.
    pub fn has_hosts(&self) -> bool {
        !self.served.is_empty()
    }

    /// Returns whether the proxy resolves the name of any backend.
    pub fn has_names(&self) -> bool {
        !self.named.is_empty()
    }

    pub fn hosts(&self) -> BTreeSet<&HostName> {
        self.served.values().collect()
    }

    /// Replaces the whole routing table.
    pub fn set<'a>(&mut self, entries: impl IntoIterator<Item = &'a Entry>, changes: &mut Changes) {
        changes.clear::<Pools>();
        changes.clear::<Hosts>();
        changes.clear::<Routes>();
        (self.listeners, self.served, self.named, self.sources) = Default::default();
        self.is_stale = true;
        for entry in entries {
            self.change(entry.key(), Some(entry), changes);
        }
    }

    /// Sets or removes an entry.
    pub fn change(&mut self, key: EntryKey, entry: Option<&Entry>, changes: &mut Changes) {
        match (entry, &key) {
            (Some(Entry::Pool(pool)), _) => changes.set::<Pools>(&pool.name, Some(pool)),
            (Some(Entry::Route(route)), _) => changes.set::<Routes>(&route.key, Some(&route.clone().into())),
            (Some(Entry::Host(host)), _) => changes.set::<Hosts>(&host.key, Some(host)),
            (Some(Entry::Listener(one)), _) => drop(self.listeners.insert(one.name.clone(), one.clone())),
            (None, EntryKey::Pool(name)) => changes.set::<Pools>(name, None),
            (None, EntryKey::Route(key)) => changes.set::<Routes>(key, None),
            (None, EntryKey::Host(key)) => changes.set::<Hosts>(key, None),
            (None, EntryKey::Listener(name)) => drop(self.listeners.remove(name)),
        }
        match entry {
            Some(Entry::Route(route)) if route.key.group.is_empty() => {
                self.served.insert(key.clone(), route.key.host.clone())
            }
            Some(Entry::Host(host)) if host.key.listener.is_empty() && !host.group.is_empty() => {
                self.served.insert(key.clone(), host.key.name.clone())
            }
            _ => self.served.remove(&key),
        };
        match entry {
            Some(Entry::Pool(Pool { dns: Some(_), .. })) => self.named.insert(key.clone()),
            _ => self.named.remove(&key),
        };
        let named = entry.map(sources::named_by).unwrap_or_default();
        self.is_stale |= self.sources.remove(&key).unwrap_or_default() != named;
        self.sources.extend((!named.is_empty()).then_some((key, named)));
    }

    /// Notes that objects may refer to other Secrets and ConfigMaps.
    pub fn references_changed(&mut self) {
        self.is_stale |= !self.sources.is_empty();
    }

    /// Has the sources of all entries read. A plugin cannot name one of the other Secrets that the node may read.
    pub fn want_credentials(&mut self, bounds: &Bounds) {
        if !std::mem::take(&mut self.is_stale) {
            return;
        }
        let key = |source| sources::key_of(source).filter(|key| bounds.references.contains_key(key));
        let all = BTreeSet::from_iter(self.sources.values().flatten());
        let wanted = Some(all.into_iter().map(|source| (source.clone(), key(source))).collect());
        self.wanted
            .send_if_modified(|known| std::mem::replace(known, wanted) != *known);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::Key;
    use sampan_node_plugins::ingress::{Action, BasicAuth, Path, Reference, Route, RouteKey};

    #[test]
    fn a_secret_is_fetched_while_a_route_and_an_object_name_it() {
        let entries = [("a", "shop"), ("b", "shop"), ("c", "blog"), ("d", "of-a-pod")].map(|(id, name)| {
            let key = RouteKey::new("gateway", HostName::Any, id);
            let mut route = Route::new(key, Path::Prefix("/".into()), Action::respond(200, ""));
            let secret = Reference {
                namespace: "a".into(),
                name: name.into(),
            };
            route.access.basic = Some(BasicAuth {
                realm: String::new(),
                secret,
                key_per_user: false,
            });
            Entry::Route(route)
        });
        let bounds = Bounds {
            references: ["shop", "blog"].map(|name| (Key::new("secrets", "a", name), 1)).into(),
            ..Bounds::default()
        };
        let fetched = |routes: &mut IngressRoutes| {
            routes.want_credentials(&bounds);
            let wanted = routes.wanted.borrow().clone().unwrap();
            Vec::from_iter(wanted.into_values().flatten().map(|key| key.name.to_string()))
        };
        let (mut routes, mut changes) = (IngressRoutes::default(), Changes::default());
        routes.set(&entries, &mut changes);
        assert_eq!(fetched(&mut routes), ["blog", "shop"]);
        assert!(!routes.has_hosts(), "a Gateway opens no port for Ingresses");
        for removed in &entries[1..3] {
            routes.change(removed.key(), None, &mut changes);
        }
        assert_eq!(fetched(&mut routes), ["shop"]);
    }
}
