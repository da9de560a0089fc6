//! Computes the backends of Services, and of servers that are named by DNS.
use network_annotations::{
    ingress::{is_host_name, is_rootless_pod, may_be_backend},
    nginx::{self, Upstream},
};
use sampan_sdk::{
    ingress_02::{
        Address, Authority, Backend, BackendTls, DnsBackend, NamespacedName, Pool, Protocol, Range, Reference,
        ServerValidation, View, address,
    },
    network::{Endpoints, Family, IngressBackend, ServicePort, TrafficPolicy, Transport},
};
use std::{
    collections::BTreeSet,
    fmt,
    net::{IpAddr, Ipv4Addr},
};

/// The `appProtocol` of Service ports that use HTTP/2 without TLS.
pub const H2C: &str = "kubernetes.io/h2c";

/// The kernel's limit of backends per pool.
pub const MAX_BACKENDS: usize = 10_000;

/// A way in which Ingresses use a port of a Service. It is displayed as the name of its pool.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PoolKey {
    /// The name is empty if the backend is not a Service, which is not supported.
    pub service: NamespacedName,
    /// A name or a number.
    pub port: String,
    pub upstream: Upstream,
}

impl PoolKey {
    pub fn new(namespace: &str, backend: &IngressBackend, upstream: &Upstream) -> Self {
        let service = backend.service.clone().unwrap_or_default();
        PoolKey {
            service: NamespacedName::new(namespace, &service.name),
            port: if service.port.name.is_empty() {
                service.port.number.to_string()
            } else {
                service.port.name
            },
            upstream: upstream.clone(),
        }
    }

    /// Returns the key for the same port with another protocol.
    pub fn with(&self, upstream: Upstream) -> Self {
        PoolKey {
            upstream,
            ..self.clone()
        }
    }

    pub fn pool(&self, view: &View) -> Pool {
        let name = self.to_string();
        let number = self.port.parse().ok();
        let spec = view.services.get(&self.service).map(|service| &service.spec);
        let is_meant = |port: &&ServicePort| {
            port.protocol == Transport::default() && (Some(port.port) == number || port.name == self.port)
        };
        let port = spec.and_then(|spec| spec.ports.iter().find(is_meant));
        let mut pool = match spec.filter(|spec| spec.kind == "ExternalName") {
            Some(_) => external(
                &name,
                view.external_name(&self.service),
                port.map(|port| port.port).or(number).unwrap_or(0),
            ),
            None => Pool::new(
                &name,
                port.map(|port| backends(&self.service, port, view)).unwrap_or_default(),
            ),
        };
        if self.upstream.is_http2 || port.is_some_and(|port| port.app_protocol == H2C) {
            pool.protocol = Protocol::Http2;
        }
        pool.tls = self.upstream.tls.as_ref().map(|tls| self.tls(tls, pool.dns.as_ref()));
        pool
    }

    fn tls(&self, tls: &nginx::BackendTls, dns: Option<&DnsBackend>) -> BackendTls {
        let NamespacedName { namespace, name } = &self.service;
        let secret = tls.secret.clone().map(|name| Reference {
            namespace: namespace.clone(),
            name,
        });
        let named = tls.name.clone().or_else(|| Some(dns?.name.clone()));
        BackendTls {
            server_name: named.or_else(|| {
                tls.verifies
                    .then(|| format!("{name}.{namespace}.svc"))
                    .filter(|name| is_host_name(name))
            }),
            validation: tls.verifies.then(|| ServerValidation {
                authorities: vec![secret.clone().map_or(Authority::System, Authority::Secret)],
                names: Vec::new(),
            }),
            client_certificate: secret,
        }
    }
}

impl fmt::Display for PoolKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let version = if self.upstream.is_http2 { "+h2" } else { "" };
        write!(f, "{}:{}{version}", self.service, self.port)?;
        let Some(tls) = &self.upstream.tls else { return Ok(()) };
        f.write_str(if tls.verifies { "+tls+verify" } else { "+tls" })?;
        tls.name.iter().try_for_each(|name| write!(f, "+name={name}"))?;
        tls.secret.iter().try_for_each(|secret| write!(f, "+secret={secret}"))
    }
}

/// Returns the pool of a server's name or address. It is empty if the kernel would refuse that.
pub fn external(name: &str, host: &str, port: u16) -> Pool {
    let mut pool = Pool::new(name, Vec::new());
    let host = host.trim_matches(['[', ']', '.']);
    match address(host) {
        Some(address) => pool.backends.extend(
            Some(Backend {
                address,
                port,
                weight: 1,
            })
            .filter(is_allowed),
        ),
        None => {
            pool.dns = (port != 0 && is_host_name(host)).then(|| DnsBackend {
                name: host.to_owned(),
                port,
            })
        }
    }
    pool
}

fn is_allowed(backend: &Backend) -> bool {
    backend.port != 0 && may_be_backend(backend.address.into())
}

/// Returns the name of the pool at which the Ingresses of a namespace ask a login server.
pub fn of_login(namespace: &str, url: &str) -> String {
    format!("{url} for {namespace}")
}

/// Returns the namespace in the name of a pool, and its Service unless it is that of a login.
pub fn user_of(pool: &str) -> (&str, Option<&str>) {
    match pool.split(':').next().and_then(|service| service.split_once('/')) {
        Some((namespace, service)) => (namespace, Some(service)),
        None => (pool.rsplit_once(" for ").unwrap_or_default().1, None),
    }
}

/// Returns whether an address is a node's, or one that a pod or a Service may get.
pub fn is_in_cluster(address: Address, view: &View) -> bool {
    let mut ranges = view.service_ranges.iter().chain(&view.pod_ranges);
    view.is_within_nodes(address) || ranges.any(|range| range.contains(address)) || IpAddr::from(address).is_loopback()
}

/// Returns the address of IPv4 that a node has among its pods.
pub fn gateway(pod_ranges: &[Range]) -> Option<Address> {
    pod_ranges.iter().find_map(|range| match range.address {
        Address::V4(base) => base.checked_add(1).map(Address::V4),
        Address::V6(_) => None,
    })
}

/// Returns the ready endpoints of a headless Service, all with the same port.
pub fn addresses(service: &NamespacedName, port: u16, view: &View) -> Vec<Backend> {
    let endpoints = view.slices_of(service).flat_map(|slice| &slice.endpoints);
    let ready = endpoints.filter(|endpoint| endpoint.conditions.is_ready());
    let mut addresses = BTreeSet::from_iter(ready.filter_map(|endpoint| address(endpoint.addresses.first()?)));
    if addresses.iter().any(|one| one.family() == Family::V4) {
        addresses.retain(|one| one.family() == Family::V4);
    }

    let backends = addresses.into_iter().map(|address| Backend {
        address,
        port,
        weight: 1,
    });
    backends.filter(is_allowed).collect()
}

/// A pod with `hostNetwork` on a node at 127.0.0.1 is reached at the gateway of the node's pods, as by its Service. So a program
/// that listens only on the loopback stays out of reach.
fn reachable(address: Address, is_local: bool, view: &View) -> Address {
    gateway(&view.pod_ranges)
        .filter(|_| is_local && IpAddr::from(address) == Ipv4Addr::LOCALHOST)
        .unwrap_or(address)
}

/// Returns the endpoints of a port that receive connections: those of IPv4, or else those of IPv6.
pub fn backends(service: &NamespacedName, port: &ServicePort, view: &View) -> Vec<Backend> {
    // A node without root has no range for pods.
    let is_own = |one: &Backend| view.pod_ranges.is_empty() && one.port != 0 && is_rootless_pod(one.address.into());
    let of_family = |family| {
        let endpoints = Endpoints::of(view, service, port, family);
        let backends = endpoints.chosen(TrafficPolicy::Cluster).map(|one| Backend {
            address: reachable(one.address, one.local, view),
            port: one.port,
            weight: 1,
        });
        backends
            .filter(|one| is_allowed(one) || is_own(one))
            .take(MAX_BACKENDS)
            .collect::<Vec<_>>()
    };
    let backends = of_family(Family::V4);
    if backends.is_empty() {
        of_family(Family::V6)
    } else {
        backends
    }
}
