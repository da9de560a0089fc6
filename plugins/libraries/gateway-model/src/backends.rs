//! Resolves the Services that routes refer to, and names their pools.
use crate::{
    Cluster, GRPC_ROUTES, HTTP_ROUTES, ObjectRef, Problem, TLS_ROUTES, UDP_ROUTES, full_name, references, tls,
    views::{GatewaySpec, RouteSpec},
};
use sampan_sdk::{
    controller::{Key, Object},
    ingress_02::BackendTls,
};
use std::rc::Rc;

/// The traffic that a route sends to a backend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Traffic {
    #[default]
    Http,
    Grpc,
    /// The bytes of a TLS connection that the proxy has decrypted.
    Decrypted,
    Tcp,
    Udp,
}

impl Traffic {
    pub fn of(route: &Object, is_passthrough: bool) -> Self {
        match route.key.resource.as_str() {
            HTTP_ROUTES => Traffic::Http,
            GRPC_ROUTES => Traffic::Grpc,
            TLS_ROUTES if !is_passthrough => Traffic::Decrypted,
            UDP_ROUTES => Traffic::Udp,
            _ => Traffic::Tcp,
        }
    }
}

/// A port of a Service, as a route uses it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Backend {
    pub service: Key,
    pub port: u16,
    pub traffic: Traffic,
}

/// The facts about a port of a Service that decide whether a route may use it.
pub struct Port {
    pub name: String,
    pub app_protocol: String,
    /// The [key](crate::annotations::restriction_of_backend) of a restriction on its Service.
    pub restriction: Option<String>,
}

/// Returns the references of a route to backends and mirrors. The rule of an unreadable one is refused.
pub fn references(route: &Object) -> impl Iterator<Item = ObjectRef<'_>> {
    let all = RouteSpec::new(route.spec()).rules().iter().flat_map(|rule| {
        let mirrors = rule
            .filters()
            .iter()
            .map(|filter| filter.request_mirror().backend_ref().json());
        let backends = rule.backend_refs().as_slice().iter();
        backends.chain(mirrors.filter(|mirror| !mirror.is_null()))
    });
    all.filter_map(|one| ObjectRef::read(one).ok())
}

/// Returns the Services that these references name.
pub fn services(route: &Object) -> impl Iterator<Item = Key> {
    references(route).map(|one| one.key("services", route))
}

impl Backend {
    /// Returns the backend that a reference names, valid or not.
    pub fn named(route: &Object, reference: &ObjectRef<'_>, traffic: Traffic) -> Self {
        Backend {
            service: reference.key("services", route),
            port: reference.port.unwrap_or_default(),
            traffic,
        }
    }

    /// # Errors
    /// If the route may not use the Service, the port does not exist, or it asks for a protection that the proxy would not give.
    pub fn resolve(
        route: &Object,
        reference: &ObjectRef<'_>,
        traffic: Traffic,
        cluster: &dyn Cluster,
    ) -> Result<Self, Problem> {
        let service = references::follow(route, reference, "Service", "InvalidKind", cluster)?;
        let port = reference.port.unwrap_or_default();
        let is_udp = traffic == Traffic::Udp;
        let Some(facts) = cluster.service_port(&service, port, is_udp) else {
            let Key { namespace, name, .. } = service;
            let protocol = if is_udp { "UDP" } else { "TCP" };
            let message = format!("Service {namespace}/{name} does not exist, or has no port {port}/{protocol}");
            return Err(Problem::new("BackendNotFound", &message));
        };
        let backend = Backend { service, port, traffic };
        backend.check_protections(&facts, cluster)?;
        Ok(backend)
    }

    fn check_protections(&self, facts: &Port, cluster: &dyn Cluster) -> Result<(), Problem> {
        let name = &self.service.name;
        let port = self.port;
        if let Some(key) = &facts.restriction {
            let message = format!(
                "Service {name} has the annotation {key}, which may restrict access and is not enforced: replace it with \
                 an ExtensionRef in the filters of the rule, or remove it to admit everyone"
            );
            return Err(Problem::new("UnsupportedValue", &message));
        }

        let is_http = matches!(self.traffic, Traffic::Http | Traffic::Grpc);
        if is_http && facts.app_protocol == "kubernetes.io/wss" && self.policy(&facts.name, cluster).is_none() {
            let message = format!(
                "port {port} of Service {name} has the appProtocol kubernetes.io/wss, and needs TLS: add a BackendTLSPolicy"
            );
            return Err(Problem::new("UnsupportedProtocol", &message));
        }
        Ok(())
    }

    /// Returns its BackendTLSPolicy. One for the port goes before one for the whole Service.
    fn policy(&self, port_name: &str, cluster: &dyn Cluster) -> Option<Rc<Object>> {
        let mut sections = [port_name, ""].into_iter();
        sections.find_map(|section| tls::policy_for(&self.service, section, cluster))
    }

    /// Returns the name of its pool. Gateways share a pool unless they have a client certificate.
    pub fn pool(&self, gateway: &Object) -> String {
        let Backend { service, port, traffic } = self;
        let name = format!("{}/{}:{port}/{traffic:?}", service.namespace, service.name).to_ascii_lowercase();
        if GatewaySpec::new(gateway.spec()).tls().backend().is_set() {
            format!("{name}/{}", full_name(gateway))
        } else {
            name
        }
    }

    /// Returns how a Gateway encrypts its connections.
    ///
    /// # Errors
    /// If the policy or the Gateway's certificate is invalid.
    pub fn tls(&self, port_name: &str, gateway: &Object, cluster: &dyn Cluster) -> Result<Option<BackendTls>, Problem> {
        let policy = self.policy(port_name, cluster);
        let Some(policy) = policy.filter(|_| !matches!(self.traffic, Traffic::Tcp | Traffic::Udp)) else {
            return Ok(None);
        };
        let mut policy = tls::Policy::new(&policy, cluster);
        policy.tls.client_certificate = tls::client_certificate(gateway, cluster)?;
        policy.refusal.or(policy.unresolved).map_or(Ok(Some(policy.tls)), Err)
    }
}
