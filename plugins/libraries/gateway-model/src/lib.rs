//! Resolves the objects of the Gateway API 1.6: <https://gateway-api.sigs.k8s.io/reference/spec/>.
//!
//! Each function returns both the entries for a node's tables and the problems for a status. The plugin `ingress` uses the
//! first and the controller `gateway-api` the second, so status and traffic agree.
//!
//! Absent fields get the defaults of the API: a cluster may have the definitions of any release. Each match, filter, listener
//! and reference is read into a struct of its own, so that an unreadable one is refused as an unsupported one is.
pub mod annotations;
pub mod backends;
mod filters;
pub mod hostnames;
pub mod listeners;
mod matches;
pub mod parents;
mod references;
pub mod routes;
pub mod tls;

pub use references::ObjectRef;
pub use sampan_sdk::{items, pod_model::gateway_api as views};

use sampan_sdk::{
    Value,
    controller::{Key, Object},
    serde_json,
    views::AnyObject,
};
use serde::Deserialize;
use std::rc::Rc;

pub const GROUP: &str = "gateway.networking.k8s.io";

/// The `controllerName` of the GatewayClasses that Sampan serves.
pub const CONTROLLER: &str = "sampan.dev/gateway";

/// The GatewayClass that the controller creates.
pub const CLASS: &str = "sampan";

pub const CLASSES: &str = "gatewayclasses.gateway.networking.k8s.io";
pub const GATEWAYS: &str = "gateways.gateway.networking.k8s.io";
pub const LISTENER_SETS: &str = "listenersets.gateway.networking.k8s.io";
pub const HTTP_ROUTES: &str = "httproutes.gateway.networking.k8s.io";
pub const GRPC_ROUTES: &str = "grpcroutes.gateway.networking.k8s.io";
pub const TLS_ROUTES: &str = "tlsroutes.gateway.networking.k8s.io";
pub const TCP_ROUTES: &str = "tcproutes.gateway.networking.k8s.io";
pub const UDP_ROUTES: &str = "udproutes.gateway.networking.k8s.io";
pub const GRANTS: &str = "referencegrants.gateway.networking.k8s.io";
pub const TLS_POLICIES: &str = "backendtlspolicies.gateway.networking.k8s.io";
pub const ROUTES: [&str; 5] = [HTTP_ROUTES, GRPC_ROUTES, TLS_ROUTES, TCP_ROUTES, UDP_ROUTES];

/// The objects that references are resolved in.
pub trait Cluster {
    /// Returns a Namespace, or an object of the Gateway API.
    fn get(&self, key: &Key) -> Option<Rc<Object>>;

    fn list(&self, resource: &str, namespace: &str) -> Vec<Rc<Object>>;

    /// Returns the ListenerSets whose `parentRef` names a Gateway.
    fn listener_sets(&self, gateway: &Key) -> Vec<Rc<Object>>;

    /// None: the Service does not exist, or has no such port.
    fn service_port(&self, service: &Key, port: u16, is_udp: bool) -> Option<backends::Port>;

    /// Returns why the certificate of a Secret or a ConfigMap is unusable. A node's plugin sees neither, and its proxy admits
    /// nobody without them.
    fn certificate_problem(&self, _key: &Key) -> Option<String> {
        None
    }

    /// Returns whether a slot has an active filter. Without one, a node's proxy answers 503.
    fn has_filter(&self, _slot: &str) -> bool {
        true
    }
}

/// The reason and the message of a condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub reason: &'static str,
    pub message: String,
}

impl Problem {
    pub fn new(reason: &'static str, message: &str) -> Self {
        let message = message.to_owned();
        Problem { reason, message }
    }

    fn unreadable(error: serde_json::Error) -> Self {
        Problem::new("UnsupportedValue", &format!("a field is unreadable: {error}"))
    }

    fn unsupported(what: &str) -> Self {
        Problem::new("UnsupportedValue", &format!("{what} is not supported"))
    }
}

/// A header, an address, or the match of a path, a header or a query parameter.
#[derive(Default, Deserialize)]
#[serde(default)]
struct NamedValue<'a> {
    #[serde(rename = "type")]
    kind: Option<&'a str>,
    name: &'a str,
    value: Option<&'a str>,
}

/// Returns a string; the empty one if it is absent.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn read<'a, T: Deserialize<'a>>(value: &'a Value) -> Result<T, Problem> {
    json_view::read(value).map_err(Problem::unreadable)
}

fn kind(object: &Object) -> &str {
    AnyObject::new(&object.json).kind()
}

/// Returns the name of an object in tables, metrics and messages: `HTTPRoute/shop/web`.
pub fn full_name(object: &Object) -> String {
    format!("{}/{}/{}", kind(object), object.key.namespace, object.name())
}

/// Returns the order in which objects win a conflict: by age, then by name.
fn precedence(object: &Object) -> (u64, String) {
    (object.created_ms(), full_name(object))
}

/// Refuses a field that is not among the words of `known`: one of the experimental channel, or of a later release.
fn check_fields(value: &Value, known: &str) -> Result<(), Problem> {
    let mut fields = value.as_object().into_iter().flatten();
    match fields.find(|(name, _)| !known.split(' ').any(|word| word == *name)) {
        Some((name, _)) => Err(Problem::unsupported(&format!("the field {name}"))),
        None => Ok(()),
    }
}
