//! The Ingresses of Sampan's classes, with the indexes by which a change touches only what depends on it.
use crate::{
    Key, access,
    classes::is_ours,
    parsed::{Parsed, host_name, text_of, wildcard_of},
    pools::PoolKey,
};
use network_annotations::hosts::{Hosts, Id, OWNED_HOSTS};
use sampan_sdk::{
    Value,
    ingress_02::{Change, Delta, HostName, NamespacedName, View},
    network::Service,
    serde_json,
    views::Namespace,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

/// The Ingresses with each key, by age and name. No inner map is empty.
pub struct Index<K>(BTreeMap<K, BTreeMap<(u64, NamespacedName), Rc<Parsed>>>);

impl<K> Default for Index<K> {
    fn default() -> Self {
        Index(BTreeMap::new())
    }
}

impl<K: Ord + Clone> Index<K> {
    /// Returns the oldest first.
    pub fn of<'a>(&'a self, key: &K) -> impl Iterator<Item = &'a Parsed> + use<'a, K> {
        self.0.get(key).into_iter().flat_map(BTreeMap::values).map(Rc::as_ref)
    }

    /// Returns whether the index has changed.
    fn set(&mut self, key: &K, ingress: &Rc<Parsed>, is_present: bool) -> bool {
        let rank = (ingress.created, ingress.name.clone());
        let ingresses = self.0.entry(key.clone()).or_default();
        let before = if is_present {
            ingresses.insert(rank, ingress.clone())
        } else {
            ingresses.remove(&rank)
        };
        if ingresses.is_empty() {
            self.0.remove(key);
        }
        before.is_some() != is_present
    }
}

#[derive(Default)]
pub struct Served {
    pub ingresses: BTreeMap<NamespacedName, Rc<Parsed>>,
    pub owners: Hosts,
    pub by_certificate: Index<HostName>,
    /// Those that name each host in `spec.tls`, with or without a Secret.
    pub by_tls_host: Index<HostName>,
    pub by_unlisted_host: Index<HostName>,
    /// Those that [affect](Parsed::affects) each host.
    pub affecting: Index<HostName>,
    /// Those that are not [open](access::is_open), and the [anonymous](access::is_anonymous) ones with regular expressions. Each
    /// sort depends on the other.
    pub restricted: Index<HostName>,
    pub anonymous_patterns: Index<HostName>,
    pub by_host: Index<HostName>,
    by_pool: Index<PoolKey>,
    /// Canaries and Ingresses with passthrough: the keys of others return their pools.
    by_service: Index<NamespacedName>,
}

impl Served {
    /// Follows the record of a Namespace's hosts, and adds the keys that it touches.
    pub fn receive(&mut self, delta: &Delta, view: &View, keys: &mut BTreeSet<Key>) {
        let (key, json) = match delta {
            Delta::Changed(object) => (&object.key, object.json.as_str()),
            Delta::Gone(key) => (key, ""),
        };
        if key.resource != "namespaces" {
            return;
        }

        let namespace = serde_json::from_str::<Value>(json).unwrap_or_default();
        let record = Namespace::new(&namespace).metadata().annotations().get(OWNED_HOSTS);
        let (hosts, changed) = self.owners.set_record(&key.name, record.unwrap_or_default());
        for host in hosts.iter().filter_map(|host| host_name(host)) {
            self.touch_host(&host, keys);
            self.touch_rules(&host, keys);
        }
        for other in changed {
            self.read(&NamespacedName::new(&other.namespace, &other.name), view, keys);
        }
    }

    /// Follows a change, and adds the keys that it touches.
    pub fn update(&mut self, change: &Change<'_>, view: &View, keys: &mut BTreeSet<Key>) {
        match change {
            Change::Ingress(pair) if pair.before != pair.after => self.read(pair.name, view, keys),
            Change::IngressClass(_) => {
                for (name, ingress) in &view.ingresses {
                    if is_ours(ingress, view) != self.ingresses.contains_key(name) {
                        self.read(name, view, keys);
                    }
                }
            }
            Change::Service(pair) => {
                self.touch_service(pair.name.clone(), keys);
                let closure = |service: Option<&Service>| service.and_then(access::closure_by);
                if closure(pair.before) != closure(pair.after) {
                    let users = self.pools_of(pair.name).flat_map(|pool| self.by_pool.of(pool));
                    for name in BTreeSet::from_iter(users.map(|ingress| ingress.name.clone())) {
                        self.read(&name, view, keys);
                    }
                }
            }
            Change::EndpointSlice(pair) => {
                for service in pair.both().filter_map(|slice| slice.service()) {
                    self.touch_service(NamespacedName::new(&pair.name.namespace, service), keys);
                }
            }
            _ => {}
        }
    }

    /// Returns the pools that Ingresses make of a Service.
    pub fn pools_of<'a>(&'a self, service: &'a NamespacedName) -> impl Iterator<Item = &'a PoolKey> {
        let first = PoolKey {
            service: service.clone(),
            ..PoolKey::default()
        };
        let pools = self.by_pool.0.range(first..).map(|(pool, _)| pool);
        pools.take_while(move |pool| pool.service == *service)
    }

    /// Reads an Ingress, and those that gain or lose a host by it.
    fn read(&mut self, name: &NamespacedName, view: &View, keys: &mut BTreeSet<Key>) {
        let ingress = view.ingresses.get(name).filter(|ingress| is_ours(ingress, view));
        let parsed = ingress.map(|ingress| Parsed::new(name, ingress));
        let claims = parsed
            .as_ref()
            .zip(ingress)
            .map(|(parsed, ingress)| parsed.claims(ingress));

        let named = parsed
            .iter()
            .chain(self.ingresses.get(name).map(Rc::as_ref))
            .flat_map(|one| &one.hosts);
        let owned = Vec::from_iter(named.map(|host| (host.clone(), self.owner_of(host))));
        let changed = self.owners.set(&Id::new(&name.namespace, &name.name), claims.clone());
        for (host, _) in owned.iter().filter(|(host, before)| self.owner_of(host) != *before) {
            self.touch_rules(host, keys);
        }

        let hosts = claims.iter().flat_map(|claims| claims.hosts.keys());
        let refused = hosts.filter(|host| self.owners.refusal(&name.namespace, host).is_some());
        let refused = refused.filter_map(|host| host_name(host)).collect();
        self.replace(name, parsed.map(|parsed| parsed.without(refused)), view, keys);

        for other in changed {
            self.read(&NamespacedName::new(&other.namespace, &other.name), view, keys);
        }
    }

    fn replace(&mut self, name: &NamespacedName, after: Option<Parsed>, view: &View, keys: &mut BTreeSet<Key>) {
        let was_empty = self.ingresses.is_empty();
        if let Some(before) = self.ingresses.remove(name) {
            self.index(&before, false);
            self.index_access(&before, None, keys);
            self.touch(&before, keys);
        }
        if let Some(after) = after.map(Rc::new) {
            self.index(&after, true);
            self.index_access(&after, after.settings.canary.is_none().then_some(view), keys);
            self.touch(&after, keys);
            self.ingresses.insert(name.clone(), after);
        }
        if was_empty != self.ingresses.is_empty() {
            keys.extend(self.owners.names().filter_map(host_name).map(Key::Host));
        }
    }

    fn index(&mut self, ingress: &Rc<Parsed>, is_present: bool) {
        for (host, _) in ingress
            .certificates
            .iter()
            .filter(|(host, _)| !ingress.refused.contains(host))
        {
            self.by_certificate.set(host, ingress, is_present);
        }
        for host in ingress.tls_hosts.difference(&ingress.refused) {
            self.by_tls_host.set(host, ingress, is_present);
        }
        for host in &ingress.unlisted_hosts {
            self.by_unlisted_host.set(host, ingress, is_present);
        }
        for host in ingress.hosts.iter().filter(|host| ingress.affects(host)) {
            self.affecting.set(host, ingress, is_present);
        }
        for rule in &ingress.rules {
            self.by_host.set(&rule.host, ingress, is_present);
            self.by_pool.set(&rule.pool, ingress, is_present);
            if ingress.settings.canary.is_some() || ingress.settings.access.passthrough {
                self.by_service.set(&rule.pool.service, ingress, is_present);
            }
        }
    }

    /// Updates `restricted` and `anonymous_patterns`. None: the Ingress has no routes.
    fn index_access(&mut self, ingress: &Rc<Parsed>, view: Option<&View>, keys: &mut BTreeSet<Key>) {
        let key = |other: &Parsed| Key::Ingress(other.name.clone());
        let has_patterns = ingress.settings.uses_regex && view.is_some_and(|view| access::is_anonymous(ingress, view));
        let is_restricted = view.is_some_and(|view| !access::is_open(ingress, view));
        for host in &ingress.hosts {
            if self.restricted.set(host, ingress, is_restricted) {
                keys.extend(self.anonymous_patterns.of(host).map(key));
            }
            if self.anonymous_patterns.set(host, ingress, has_patterns) {
                keys.extend(self.restricted.of(host).map(key));
            }
        }
    }

    fn owner_of(&self, host: &HostName) -> Option<String> {
        Some(self.owners.owner(&text_of(host))?.id.namespace.clone())
    }

    fn touch_rules(&self, host: &HostName, keys: &mut BTreeSet<Key>) {
        keys.extend(self.by_host.of(host).map(|other| Key::Ingress(other.name.clone())));
    }

    fn touch(&self, ingress: &Parsed, keys: &mut BTreeSet<Key>) {
        keys.insert(Key::Ingress(ingress.name.clone()));
        keys.extend(ingress.rules.iter().map(|rule| Key::Service(rule.pool.service.clone())));
        for host in ingress.hosts.iter().filter(|host| ingress.affects(host)) {
            self.touch_rules(host, keys);
        }
        let listed = ingress.certificates.iter().map(|(host, _)| host);
        // The first entry for a host turns the redirect of its other Ingresses on, and the last one off.
        let secured = ingress
            .tls_hosts
            .iter()
            .filter(|host| self.by_tls_host.of(host).nth(1).is_none());
        let redirected = secured.flat_map(|host| self.by_host.of(host));
        keys.extend(redirected.map(|other| Key::Ingress(other.name.clone())));
        // Rules without a host concern no other host.
        let named = ingress
            .hosts
            .iter()
            .filter(|host| **host != HostName::Any || ingress.affects(host));
        for host in listed.chain(named).chain(&ingress.refused) {
            self.touch_host(host, keys);
        }

        // While rules without a host validate clients, each named host has an entry that keeps it from that.
        let validates = |one: &Parsed| one.settings.access.clients.is_some() && one.hosts.contains(&HostName::Any);
        let has_default = ingress.certificates.iter().any(|(host, _)| *host == HostName::Any);
        if validates(ingress) || (has_default && self.affecting.of(&HostName::Any).any(validates)) {
            keys.extend(self.by_host.0.keys().cloned().map(Key::Host));
        }
    }

    /// A host that is unlisted, or validates clients, also has the certificates of wider hosts, and any host may fall to its
    /// wildcard. Such hosts are added only with the first touch of a wider one, since each that comes later adds itself.
    fn touch_host(&self, host: &HostName, keys: &mut BTreeSet<Key>) {
        if keys.insert(Key::Host(host.clone())) && !matches!(host, HostName::Exact(_)) {
            let others = self.affecting.0.keys().chain(self.by_unlisted_host.0.keys());
            let narrower = others.filter(|other| *host == HostName::Any || wildcard_of(other).as_ref() == Some(host));
            keys.extend(narrower.cloned().map(Key::Host));
            keys.extend(self.owners.below(&text_of(host)).filter_map(host_name).map(Key::Host));
        }
    }

    fn touch_service(&self, service: NamespacedName, keys: &mut BTreeSet<Key>) {
        for ingress in self.by_service.of(&service) {
            self.touch(ingress, keys);
        }
        keys.insert(Key::Service(service));
    }
}
