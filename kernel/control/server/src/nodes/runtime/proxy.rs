//! Finds the node and the port that the subresource `proxy` of a pod, a Service or a node leads to.
use super::Runtime;
use crate::node_clients::NodeClient;
use http::Method;
use rand::seq::IteratorRandom;
use sampan_api::{
    ApiError, Key, Object, rpc,
    views::{Container, PodSpec, ServiceSpec},
};
use sampan_auth::{
    authorization::{self, Verb},
    pki::Identity,
};
use sampan_kinds::service::endpoints;
use sampan_objects::request_span;
use sampan_state::Snapshot;

/// The port of a pod that declares none.
const HTTP_PORT: u32 = 80;

/// Authorizes a connection, sets the pod and the port of its first message, and returns the node to send it to.
///
/// `method` is that of the one HTTP request that the gateway sends over it. Other callers have none, and could send any.
///
/// # Errors
/// `Forbidden`, `NotFound`, `BadRequest` for a port that the target does not have, `Unavailable` without a ready endpoint.
pub async fn resolve(
    service: &Runtime,
    who: &Identity,
    method: Option<&Method>,
    target: &rpc::ProxyTarget,
    first: &mut rpc::PortForwardRequest,
) -> Result<NodeClient, ApiError> {
    let namespace = match target.resource.as_str() {
        "nodes" => "",
        "pods" | "services" => &first.namespace,
        other => {
            return Err(ApiError::bad_request(format!(
                "\"{other}\" have no proxy: name pods, services or nodes"
            )));
        }
    };
    let key = Key::new(&target.resource, namespace, &target.name);
    request_span::record_object(&key);

    let state = service.replica.snapshot();
    for verb in verbs(method) {
        authorization::check_subresource(who, *verb, &key, "proxy", &state)?;
    }
    service.admission.allow_proxy(who, &key).await?;

    let object = state.require(&key)?;
    let no_port = |advice: &str| ApiError::bad_request(format!("{key} has no port \"{}\": {advice}", target.port));
    (first.pod, first.port) = match target.resource.as_str() {
        "nodes" => {
            // For the agent, 0 is its own port.
            first.port = match target.port.as_str() {
                "" => 0,
                port => port.parse().map_err(|_| no_port("use its number"))?,
            };
            return service.nodes.node_named(&target.name);
        }
        "pods" => {
            let port = pod_port(&object, &target.port);
            (target.name.clone(), port.ok_or_else(|| no_port("use its number"))?)
        }
        _ => endpoint(&state, &object, &target.port).ok_or_else(|| {
            let port = if target.port.is_empty() {
                String::new()
            } else {
                format!(":{}", target.port)
            };
            ApiError::unavailable(format!("no endpoints available for service \"{}{port}\"", target.name))
        })?,
    };
    service.nodes.node_of_pod(&first.namespace, &first.pod)
}

fn verbs(method: Option<&Method>) -> &'static [Verb] {
    match method.map(Method::as_str) {
        Some("GET" | "HEAD" | "OPTIONS") => &[Verb::Get],
        Some("POST") => &[Verb::Create],
        Some("PUT") => &[Verb::Update],
        Some("PATCH") => &[Verb::Patch],
        Some("DELETE") => &[Verb::Delete],
        _ => &[Verb::Get, Verb::Create, Verb::Update, Verb::Patch, Verb::Delete],
    }
}

/// Without a number or a name, the port is the first that a container declares.
fn pod_port(pod: &Object, wanted: &str) -> Option<u32> {
    if let Ok(number) = wanted.parse() {
        return Some(number);
    }

    let spec = pod.field_value("spec");
    let mut ports = PodSpec::new(&spec).containers().iter().flat_map(Container::ports);
    match ports.find(|port| wanted.is_empty() || port.name() == wanted) {
        Some(port) => port.container_port().try_into().ok(),
        None => wanted.is_empty().then_some(HTTP_PORT),
    }
}

/// Returns a ready pod of a Service at random, and its port. Endpoints that are not pods of the Service's namespace are never
/// chosen: they would let a writer of EndpointSlices reach any address from a node.
fn endpoint(state: &Snapshot, service: &Object, wanted: &str) -> Option<(String, u32)> {
    let has_one_port = ServiceSpec::new(&service.field_value("spec")).ports().len() == 1;
    let is_wanted =
        |name: &str, number: u16| name == wanted || wanted.parse() == Ok(number) || (wanted.is_empty() && has_one_port);
    let ready = endpoints::ready(state, service, is_wanted)?.into_iter();
    let pods = ready.filter_map(|endpoint| Some((endpoint.pod?, u32::from(endpoint.port))));
    pods.choose(&mut rand::rng())
}
