//! The Secrets and ConfigMaps that objects name for the nodes' proxies. Servers and nodes both limit reads by them.
use crate::{
    Key, Object,
    views::{IngressSpec, IngressTLS},
};
use pod_model::gateway_api::{BackendTlsPolicySpec, GatewaySpec, ObjectReference, PortTls};
use serde_json::Value;

pub const GATEWAY_GROUP: &str = "gateway.networking.k8s.io";
pub const INGRESSES: &str = "ingresses.networking.k8s.io";
pub const GATEWAYS: &str = "gateways.gateway.networking.k8s.io";
pub const LISTENER_SETS: &str = "listenersets.gateway.networking.k8s.io";
pub const BACKEND_POLICIES: &str = "backendtlspolicies.gateway.networking.k8s.io";

/// The resources whose objects have such references.
pub const RESOURCES: [&str; 4] = [INGRESSES, GATEWAYS, LISTENER_SETS, BACKEND_POLICIES];

/// The data that a reference asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    Certificate,
    /// The key `ca.crt`.
    Authority,
    /// The key `auth`.
    PasswordFile,
    /// A key for each user.
    Passwords,
}

/// Returns whether a resource is one of the Gateway API.
pub fn is_of_gateway_api(resource: &str) -> bool {
    resource
        .split_once('.')
        .is_some_and(|(_, group)| group == GATEWAY_GROUP)
}

/// Returns the references of an object, also those to other namespaces, for which it may have no right.
pub fn of(key: &Key, object: &Object) -> Vec<(Key, Content)> {
    let spec = object.field_value("spec");
    if key.resource == INGRESSES {
        return of_ingress(&key.namespace, object, IngressSpec::new(&spec));
    }
    of_gateway_api(&key.namespace, &spec)
}

fn of_gateway_api(namespace: &str, spec: &Value) -> Vec<(Key, Content)> {
    let gateway = GatewaySpec::new(spec);
    let certificates = gateway
        .listeners()
        .iter()
        .flat_map(|listener| listener.tls().certificate_refs());
    let certificates = certificates.chain([gateway.tls().backend().client_certificate_ref()]);

    let frontend = gateway.tls().frontend();
    let of_clients = frontend.per_port().iter().map(PortTls::tls).chain([frontend.default()]);
    let of_backends = BackendTlsPolicySpec::new(spec).validation();
    let validations = of_clients.map(|tls| tls.validation()).chain([of_backends]);
    let authorities = validations.flat_map(|validation| validation.ca_certificate_refs());

    let resolve = |named: ObjectReference<'_>, content| {
        let resource = match (named.group(), named.kind()) {
            ("", "" | "Secret") => "secrets",
            ("", "ConfigMap") => "configmaps",
            _ => return None,
        };
        let namespace = named.namespace().unwrap_or(namespace);
        Some((Key::new(resource, namespace, named.name()?), content))
    };
    let authorities = authorities.filter_map(|named| resolve(named, Content::Authority));
    certificates
        .filter_map(|named| resolve(named, Content::Certificate))
        .chain(authorities)
        .collect()
}

fn of_ingress(namespace: &str, ingress: &Object, spec: IngressSpec<'_>) -> Vec<(Key, Content)> {
    let annotation = |name: &str| {
        let key = format!("nginx.ingress.kubernetes.io/{name}");
        ingress.metadata.annotations.get(&key).map(|value| value.trim())
    };
    let passwords = match annotation("auth-secret-type") {
        Some("auth-map") => Content::Passwords,
        _ => Content::PasswordFile,
    };
    let login_authority = ingress.metadata.annotations.get("ingress.sampan.dev/login-ca-secret");
    let annotated = [
        (login_authority.map(|value| value.trim()), Content::Authority),
        (annotation("auth-secret"), passwords),
        (annotation("auth-tls-secret"), Content::Authority),
        (annotation("proxy-ssl-secret"), Content::Authority),
        (annotation("proxy-ssl-secret"), Content::Certificate),
    ];

    let annotated = annotated.into_iter().filter_map(|(text, content)| {
        let (namespace, name) = text?.split_once('/').unwrap_or((namespace, text?));
        Some((Key::new("secrets", namespace, name), content))
    });

    let names = spec
        .tls()
        .iter()
        .filter_map(|tls| tls.json()[IngressTLS::SECRET_NAME].as_str());
    let certificates = names.map(|name| (Key::new("secrets", namespace, name), Content::Certificate));
    certificates.chain(annotated).collect()
}
