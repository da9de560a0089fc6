//! Computes the listeners and hosts of a Gateway, the entries of a route, and their pools.
use super::{Gateways, Key, PoolKey, restriction_of};
use crate::pools;
use gateway_model::{
    Cluster, GATEWAYS, LISTENER_SETS,
    backends::{self, Traffic},
    listeners,
    parents::{self, Parent},
    routes,
};
use network_annotations::service::{PROXY, PROXY_GATEWAY};
use sampan_sdk::{
    controller::{Key as ObjectKey, Object},
    ingress_02::{Entry, HostKey, Listener, NamespacedName, Pool, Protocol, View, VirtualHost},
    network::{self, ServicePort},
};
use std::rc::Rc;

/// All objects that the plugin received.
struct Objects<'a> {
    own: &'a Gateways,
    view: &'a View,
}

impl Gateways {
    pub fn desired(&self, key: &Key, view: &View) -> Vec<Entry> {
        let objects = Objects { own: self, view };
        match key {
            Key::Pool(pool) => Vec::from_iter(objects.pool(pool).map(Entry::Pool)),
            Key::Object(key) if key.resource == GATEWAYS => objects.listeners(key).unwrap_or_default(),
            Key::Object(key) => {
                let parents = self
                    .objects
                    .get(key)
                    .into_iter()
                    .flat_map(|route| routes::resolve(route, &objects));
                parents.flat_map(|one| one.entries).map(Entry::Route).collect()
            }
        }
    }
}

fn name_of(key: &ObjectKey) -> NamespacedName {
    NamespacedName::new(&key.namespace, &key.name)
}

impl Objects<'_> {
    fn port(&self, service: &ObjectKey, (number, is_udp): listeners::Port) -> Option<&ServicePort> {
        let protocol = if is_udp {
            network::Protocol::Udp
        } else {
            network::Protocol::Tcp
        };
        let mut ports = self.view.services.get(&name_of(service))?.spec.ports.iter();
        ports.find(|port| port.port == number && port.protocol.0 == protocol)
    }

    fn listeners(&self, gateway: &ObjectKey) -> Option<Vec<Entry>> {
        let service = parents::service_of(gateway);
        let annotations = &self.view.services.get(&name_of(&service))?.metadata.annotations;
        if annotations.get(PROXY)? != PROXY_GATEWAY {
            return None;
        }

        let merged = listeners::merge(Parent::get(gateway, self)?, self);
        let mut entries = Vec::new();
        for one in merged.into_iter().flat_map(|(_, listeners)| listeners) {
            let port = self.port(&service, one.port).filter(|port| port.node_port != 0);
            let (Some(port), Some((protocol, name))) = (port, one.binding) else {
                continue;
            };

            let listener = format!("{}/{}", name_of(gateway), listeners::port_name(one.port));
            entries.push(Entry::Listener(Listener {
                name: listener.clone(),
                node_port: port.node_port,
                port: port.port,
                protocol,
            }));
            entries.push(Entry::Host(VirtualHost {
                key: HostKey { listener, name },
                group: one.group,
                tls: one.tls,
            }));
        }
        Some(entries)
    }

    /// Returns `None` also if the backend's TLS is invalid. Its requests then get status 503.
    fn pool(&self, key: &PoolKey) -> Option<Pool> {
        let ((backend, parent), _) = self.own.pools.get_key_value(key)?;
        let gateway = Parent::get(parent, self)?.gateway;
        let port = self.port(&backend.service, (backend.port, backend.traffic == Traffic::Udp))?;
        let name = backend.pool(&gateway);
        let service = name_of(&backend.service);
        let mut pool = match &self.view.services.get(&service)?.spec {
            spec if spec.kind == "ExternalName" => pools::external(&name, self.view.external_name(&service), port.port),
            _ => Pool::new(&name, pools::backends(&service, port, self.view)),
        };
        pool.tls = backend.tls(&port.name, &gateway, self).ok()?;
        if backend.traffic == Traffic::Grpc || (backend.traffic == Traffic::Http && port.app_protocol == pools::H2C) {
            pool.protocol = Protocol::Http2;
        }
        Some(pool)
    }
}

impl Cluster for Objects<'_> {
    fn get(&self, key: &ObjectKey) -> Option<Rc<Object>> {
        self.own.objects.get(key).cloned()
    }

    fn list(&self, resource: &str, namespace: &str) -> Vec<Rc<Object>> {
        self.own.in_namespace(resource, namespace).cloned().collect()
    }

    fn listener_sets(&self, gateway: &ObjectKey) -> Vec<Rc<Object>> {
        let dependents = self.own.dependents_of(gateway);
        dependents
            .filter(|one| one.key.resource == LISTENER_SETS)
            .cloned()
            .collect()
    }

    fn service_port(&self, service: &ObjectKey, port: u16, is_udp: bool) -> Option<backends::Port> {
        let port = self.port(service, (port, is_udp))?;
        Some(backends::Port {
            name: port.name.clone(),
            app_protocol: port.app_protocol.clone(),
            restriction: restriction_of(self.view.services.get(&name_of(service))?),
        })
    }
}
