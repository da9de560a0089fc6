//! Decides which addresses the routes of a namespace may reach: its own Services, those that consent, and the world outside.
//!
//! The proxy runs on the node, so a route that names another namespace's pod would publish it.
//!
//! Keeps the invariant I11 of `docs/internals/networking.md`.
use crate::{
    list,
    nginx::{Rules, Settings},
};
use object_views::{HTTPIngressPath, Ingress, IngressServiceBackend, IngressSpec, Service};
use pod_model::gateway_api::{ObjectReference, ReferenceGrantSpec};
use serde_json::Value;
use std::collections::BTreeSet;

/// This annotation of a Service lets the Ingresses of other namespaces reach it. Each item is a namespace or `*`.
pub const SHARE_SERVICE: &str = "ingress.sampan.dev/share-service-with";

/// With this label set to `true`, the routes of a Namespace may reach the nodes' own addresses.
pub const NODE_BACKENDS: &str = "ingress.sampan.dev/node-backends";

/// The most Services that are followed from one backend, by their names and cluster IPs.
pub const MAX_FOLLOWED: usize = 32;

/// The values of the label `managed-by` on the EndpointSlices that the cluster writes, and no client can.
const MANAGERS: [&str; 3] = [
    "endpointslice-controller.k8s.io",
    "endpoints.sampan.dev",
    "servers.sampan.dev",
];

/// Returns whether the addresses in an EndpointSlice with this label `managed-by` are known to be those of its Service.
pub fn is_of_cluster(managed_by: Option<&str>) -> bool {
    managed_by.is_some_and(|manager| MANAGERS.contains(&manager))
}

/// Returns whether a login may ask a node or a load balancer at a port. A login server's public name often leads there.
pub fn is_public_port(port: u16) -> bool {
    [80, 443].contains(&port)
}

/// The Service in a name of the cluster's DNS.
#[derive(Debug, PartialEq)]
pub struct ServiceName<'a> {
    pub namespace: &'a str,
    pub name: &'a str,
    /// The name is that of one endpoint, as in `db-0.db.shop.svc`.
    pub is_of_endpoint: bool,
}

impl<'a> ServiceName<'a> {
    pub fn new(namespace: &'a str, name: &'a str) -> Self {
        ServiceName {
            namespace,
            name,
            is_of_endpoint: false,
        }
    }

    /// Returns `None` for any other name.
    ///
    /// ```
    /// use network_annotations::backends::ServiceName;
    ///
    /// assert_eq!(ServiceName::parse("ledger.bank.svc.cluster.local.").unwrap().namespace, "bank");
    /// assert_eq!(ServiceName::parse("ledger.bank.svc.example.com"), None);
    /// ```
    pub fn parse(host: &'a str) -> Option<Self> {
        let host = host.trim_end_matches('.');
        let relative = host.strip_suffix(".cluster.local").unwrap_or(host);
        let mut labels = relative.strip_suffix(".svc")?.rsplit('.');
        Some(ServiceName {
            namespace: labels.next()?,
            name: labels.next()?,
            is_of_endpoint: labels.next().is_some(),
        })
    }

    /// Returns whether the routes of a namespace may reach this Service. `shared_with` is its annotation [`SHARE_SERVICE`], and
    /// `grants` are the specs of the ReferenceGrants in its namespace.
    pub fn admits<'b>(
        &self,
        from: &str,
        shared_with: Option<&str>,
        mut grants: impl Iterator<Item = &'b Value>,
    ) -> bool {
        from == self.namespace
            || list(shared_with.unwrap_or_default()).any(|guest| guest == from || guest == "*")
            || grants.any(|grant| self.is_granted(from, grant))
    }

    fn is_granted(&self, from: &str, grant: &Value) -> bool {
        let is_source = |one: ObjectReference<'_>| {
            let is_route = one.group() == "gateway.networking.k8s.io" && one.kind().ends_with("Route");
            let is_ingress = one.group() == "networking.k8s.io" && one.kind() == "Ingress";
            one.namespace() == Some(from) && (is_route || is_ingress)
        };
        let is_target = |one: ObjectReference<'_>| {
            let is_named = one.name().is_none_or(|name| name == self.name);
            // An unreadable name must not stand for all Services.
            one.group().is_empty()
                && one.kind() == "Service"
                && is_named
                && ObjectReference::checked(one.json()).is_ok()
        };

        let grant = ReferenceGrantSpec::new(grant);
        grant.from().iter().any(is_source) && grant.to().iter().any(is_target)
    }

    /// Returns the cause and the remedy if it does not admit a namespace.
    pub fn refusal(&self, from: &str) -> String {
        let ServiceName { namespace, name, .. } = self;
        format!(
            "the Service {name} of the namespace {namespace} has not consented: run `sampan annotate -n {namespace} service \
             {name} {SHARE_SERVICE}={from}`, or add {from} to that annotation or to a ReferenceGrant"
        )
    }
}

/// Returns the names of the Services in the spec of an Ingress.
pub fn services(spec: &Value) -> BTreeSet<&str> {
    let spec = IngressSpec::new(spec);
    let paths = spec.rules().iter().flat_map(|rule| rule.http().paths());
    let backends = paths.map(HTTPIngressPath::backend).chain([spec.default_backend()]);
    backends
        .filter_map(|backend| backend.service().json()[IngressServiceBackend::NAME].as_str())
        .collect()
}

/// Returns a Service in JSON, by its namespace and name.
pub type GetService<'a> = &'a dyn Fn(&str, &str) -> Option<Value>;

/// Returns the specs of the ReferenceGrants in a namespace.
pub type ListGrants<'a> = &'a dyn Fn(&str) -> Vec<Value>;

/// Returns a message for each backend of an Ingress, and for its login, that leads by names to a Service without its consent.
pub fn refusals(ingress: &Value, service: GetService<'_>, grants: ListGrants<'_>) -> Vec<String> {
    let namespace = Ingress::new(ingress).metadata().namespace();
    let spec = Ingress::new(ingress).spec().json();
    let of_backends = services(spec).into_iter().filter_map(|name| {
        let cause = refusal_of_name(namespace, &format!("{name}.{namespace}.svc"), service, grants)?;
        Some(format!(
            "requests for Service \"{name}\" get status 503, because {cause}"
        ))
    });

    let login = Settings::read(crate::of(ingress), &Rules::of(namespace, spec))
        .access
        .external;
    let of_login = login.and_then(|login| refusal_of_name(namespace, &login.url.host?, service, grants));
    let of_login = of_login.map(|cause| format!("the login of auth-url fails with status 500, because {cause}"));
    of_login.into_iter().chain(of_backends).collect()
}

/// Follows a name of DNS through ExternalName Services. Returns the cause and the remedy if one of them does not admit the last.
pub fn refusal_of_name(from: &str, host: &str, service: GetService<'_>, grants: ListGrants<'_>) -> Option<String> {
    let mut from = from.to_owned();
    let mut host = host.to_owned();
    for _ in 0..=MAX_FOLLOWED {
        let named = ServiceName::parse(&host)?;
        let stored = service(named.namespace, named.name).unwrap_or_default();
        let stored = Service::new(&stored);
        let shared_with = stored.metadata().annotations().get(SHARE_SERVICE);
        if from != named.namespace && !named.admits(&from, shared_with, grants(named.namespace).iter()) {
            return Some(named.refusal(&from));
        }

        from = named.namespace.to_owned();
        host = stored.spec().external_name().to_owned();
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_service_consents_by_its_annotation_or_by_a_grant() {
        let ledger = ServiceName::parse("db-0.ledger.bank.svc").unwrap();
        assert!(ledger.is_of_endpoint && ledger.admits("bank", None, [].iter()));
        let annotated = [None, Some("blog"), Some("blog, shop"), Some("*")];
        assert_eq!(
            annotated.map(|value| ledger.admits("shop", value, [].iter())),
            [false, false, true, true]
        );

        for (group, kind, namespace, to, expected) in [
            ("networking.k8s.io", "Ingress", "shop", json!({"kind": "Service"}), true),
            (
                "gateway.networking.k8s.io",
                "HTTPRoute",
                "shop",
                json!({"kind": "Service", "name": "ledger"}),
                true,
            ),
            (
                "gateway.networking.k8s.io",
                "Gateway",
                "shop",
                json!({"kind": "Service"}),
                false,
            ),
            (
                "networking.k8s.io",
                "Ingress",
                "blog",
                json!({"kind": "Service"}),
                false,
            ),
            ("networking.k8s.io", "Ingress", "shop", json!({"kind": "Secret"}), false),
            (
                "networking.k8s.io",
                "Ingress",
                "shop",
                json!({"kind": "Service", "name": "other"}),
                false,
            ),
            (
                "networking.k8s.io",
                "Ingress",
                "shop",
                json!({"kind": "Service", "name": 7}),
                false,
            ),
        ] {
            let grant = json!({"from": [{"group": group, "kind": kind, "namespace": namespace}], "to": [to]});
            assert_eq!(ledger.admits("shop", None, [&grant].into_iter()), expected, "{grant}");
        }
    }
}
