//! Follows the names and addresses of one pool to their owners.
//!
//! The name of a Service is replaced by its addresses, so that no later answer of DNS can lead elsewhere. The proxy lets no other
//! name lead into the cluster.
use super::{Input, Reach};
use crate::{
    addresses::{Addresses, has_only_own_endpoints, is_alias},
    pools,
};
use network_annotations::backends::{MAX_FOLLOWED, SHARE_SERVICE, ServiceName, is_public_port};
use sampan_sdk::{
    ingress_02::{Backend, DnsBackend, NamespacedName, Pool, View},
    network::Transport,
};
use std::collections::BTreeSet;

/// The namespace that has named an address or a name, and how.
#[derive(Clone, Copy)]
struct Origin<'a> {
    namespace: &'a str,
    is_login: bool,
    /// It is an `externalName` or in a URL, and not in an EndpointSlice.
    is_name: bool,
}

pub(super) struct Decision<'a, K> {
    pub reach: &'a Reach<K>,
    pub addresses: &'a Addresses,
    pub view: &'a View,
    pub inputs: BTreeSet<Input>,
    /// The number of Services that were followed for this pool. They may form a circle.
    pub followed: usize,
}

impl<K> Decision<'_, K> {
    pub fn limit(&mut self, pool: &mut Pool) {
        let name = pool.name.clone();
        let (namespace, service) = pools::user_of(&name);
        let service = service.map(|name| NamespacedName::new(namespace, name));
        if service
            .as_ref()
            .is_some_and(|service| has_only_own_endpoints(service, self.view))
        {
            return;
        }

        let origin = Origin {
            namespace,
            is_login: service.is_none(),
            is_name: service.is_none_or(|service| is_alias(&service, self.view)),
        };
        self.followed = 0;
        self.limit_from(origin, pool);
    }

    fn limit_from(&mut self, origin: Origin<'_>, pool: &mut Pool) {
        let backends = std::mem::take(&mut pool.backends);
        let dns = pool.dns.take();
        for backend in backends {
            self.add_backend(origin, backend, pool);
        }

        let Some(dns) = dns else { return };
        let Some(named) = ServiceName::parse(&dns.name) else {
            pool.dns = Some(dns);
            return;
        };
        let service = NamespacedName::new(named.namespace, named.name);
        if !named.is_of_endpoint {
            self.follow(origin, &service, dns.port, pool);
        } else if self.consents(&service, origin) && has_only_own_endpoints(&service, self.view) {
            pool.dns = Some(dns);
        }
    }

    /// Adds a backend, or those that it stands for, if the owner of its address allows that.
    fn add_backend(&mut self, origin: Origin<'_>, backend: Backend, pool: &mut Pool) {
        let address = backend.address;
        let addresses = self.addresses;
        self.inputs.extend([
            Input::Address(address),
            Input::Nodes,
            Input::Namespace(origin.namespace.to_owned()),
        ]);
        if let Some(service) = addresses.cluster_ip_of(address) {
            return self.follow(origin, service, backend.port, pool);
        }

        let is_public = origin.is_login && is_public_port(backend.port);
        let reaches_nodes = self.reach.reaching_nodes.contains(origin.namespace);
        let mut services = addresses.services_at(address).peekable();
        let is_allowed = if addresses.is_of_node(address) {
            is_public || reaches_nodes
        } else if pools::is_in_cluster(address, self.view) {
            services.any(|service| self.consents(service, origin))
        } else if services.peek().is_some() {
            is_public || services.any(|service| self.consents(service, origin))
        } else if origin.is_name && !reaches_nodes {
            // The machine may have addresses that its Node does not list. The proxy checks a name against those.
            pool.dns = Some(DnsBackend {
                name: address.to_string(),
                port: backend.port,
            });
            false
        } else {
            true
        };
        pool.backends.extend(is_allowed.then_some(backend));
    }

    /// Adds the backends that a port of a Service stands for, if that Service consents.
    fn follow(&mut self, origin: Origin<'_>, name: &NamespacedName, port: u16, pool: &mut Pool) {
        self.followed += 1;
        if self.followed > MAX_FOLLOWED || !self.consents(name, origin) {
            return;
        }

        let mut behind = self.behind(name, port);
        if !has_only_own_endpoints(name, self.view) {
            let next = Origin {
                namespace: &name.namespace,
                is_login: origin.is_login,
                is_name: is_alias(name, self.view),
            };
            self.limit_from(next, &mut behind);
        }

        pool.backends.extend(behind.backends);
        pool.backends.truncate(pools::MAX_BACKENDS);
        pool.dns = pool.dns.take().or(behind.dns);
    }

    fn behind(&self, name: &NamespacedName, port: u16) -> Pool {
        let Some(service) = self.view.services.get(name) else {
            return Pool::new("", Vec::new());
        };
        if service.spec.kind == "ExternalName" {
            return pools::external("", self.view.external_name(name), port);
        }

        let mut ports = service.spec.ports.iter();
        let declared = ports.find(|one| one.port == port && one.protocol == Transport::default());
        let backends = match service.cluster_addresses().first() {
            // A connection to it wakes the Service.
            Some(&address) if has_only_own_endpoints(name, self.view) => vec![Backend {
                address,
                port,
                weight: 1,
            }],
            Some(_) => Vec::from_iter(
                declared
                    .into_iter()
                    .flat_map(|port| pools::backends(name, port, self.view)),
            ),
            // A headless Service translates no port.
            None => pools::addresses(name, port, self.view),
        };
        Pool::new("", backends)
    }

    fn consents(&mut self, service: &NamespacedName, origin: Origin<'_>) -> bool {
        let NamespacedName { namespace, name } = service;
        self.inputs
            .extend([Input::Service(service.clone()), Input::Grants(namespace.clone())]);

        let stored = self.view.services.get(service);
        let shared_with = stored.and_then(|stored| stored.metadata.annotations.get(SHARE_SERVICE));
        let grants = self.reach.grants.range(NamespacedName::new(namespace, "")..);
        let grants = grants.take_while(|(grant, _)| grant.namespace == *namespace);
        let named = ServiceName::new(namespace, name);
        named.admits(
            origin.namespace,
            shared_with.map(String::as_str),
            grants.map(|(_, spec)| spec),
        )
    }
}
