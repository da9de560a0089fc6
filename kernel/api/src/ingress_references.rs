//! The Secrets and ConfigMaps that objects name for the nodes' proxies. Servers and nodes both limit reads by them.
use crate::{
    Key, Object,
    json::FieldValue,
    views::{IngressSpec, IngressTLS},
};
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
    let listeners = spec["listeners"].items().iter();
    let certificates = listeners.flat_map(|listener| listener["tls"]["certificateRefs"].items());
    let certificates = certificates.chain([&spec["tls"]["backend"]["clientCertificateRef"]]);

    let frontend = &spec["tls"]["frontend"];
    let of_ports = frontend["perPort"].items().iter().map(|port| &port["tls"]);
    let validating = of_ports.chain([&frontend["default"], spec]);
    let authorities = validating.flat_map(|tls| tls["validation"]["caCertificateRefs"].items());

    let resolve = |named: &Value, content| {
        let resource = match (named["group"].text(), named["kind"].text()) {
            ("", "" | "Secret") => "secrets",
            ("", "ConfigMap") => "configmaps",
            _ => return None,
        };
        let namespace = named["namespace"].as_str().unwrap_or(namespace);
        Some((Key::new(resource, namespace, named["name"].as_str()?), content))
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
