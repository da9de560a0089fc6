//! Tests the ingress plugin: which pool receives a request, evaluated by the rules of the contract.
mod annotations;
mod classes;
mod documented;
mod endpoints;
mod gateways;
mod https;
mod namespaces;
mod random;

use ingress::Ingress;
use sampan_sdk::{
    Value,
    ingress_02::{Access, Action, Entry, Forward, HostName, Path, PathRewrite, Pool, Route, TlsMode, VirtualHost},
    serde_json::json,
    testing::{Routing02 as Routing, network_node},
};

/// Paths of a rule: the type, the path, and the Service.
type Paths<'a> = &'a [(&'a str, &'a str, &'a str)];

fn backend(service: &str) -> Value {
    json!({"service": {"name": service, "port": {"number": 80}}})
}

fn rule(host: &str, paths: Paths<'_>) -> Value {
    let paths: Vec<Value> = paths
        .iter()
        .map(|(kind, path, service)| json!({"pathType": kind, "path": path, "backend": backend(service)}))
        .collect();
    json!({"host": host, "http": {"paths": paths}})
}

/// Creates an Ingress with a creation year.
fn ingress(name: &str, year: usize, rules: &[Value]) -> Value {
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "spec": {"rules": rules},
        "metadata": {"name": name, "namespace": "default", "creationTimestamp": format!("{year}-01-01T00:00:00Z")}})
}

/// Adds `name=value name=value`. A name without a domain is one of ingress-nginx.
fn annotated(mut object: Value, annotations: &str) -> Value {
    for (name, value) in annotations.split(' ').filter_map(|pair| pair.split_once('=')) {
        let prefix = if name.contains('/') {
            ""
        } else {
            network_annotations::nginx::PREFIX
        };
        object["metadata"]["annotations"][format!("{prefix}{name}")] = json!(value);
    }
    object
}

fn service(name: &str, ports: &Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": "default"},
        "spec": {"clusterIP": "10.96.0.10", "clusterIPs": ["10.96.0.10"], "ports": ports}})
}

fn slice(name: &str, service: &str, addresses: &[&str]) -> Value {
    let endpoints: Vec<Value> = addresses
        .iter()
        .map(|address| json!({"addresses": [address], "conditions": {"ready": true}}))
        .collect();
    json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": name, "namespace": "default", "labels": {"kubernetes.io/service-name": service,
            "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io"}},
        "endpoints": endpoints, "ports": [{"name": "http", "protocol": "TCP", "port": 8080}]})
}

fn routing(objects: &[Value]) -> Routing<Ingress> {
    let mut routing = Routing::new("here", &Value::Null);
    routing.apply(&[
        network_node("here", "10.244.1.0/24", "192.0.2.1"),
        network_node("there", "10.244.2.0/24", "192.0.2.2"),
    ]);
    routing.apply(objects);
    routing.assert_matches_fresh_instance();
    routing
}

/// Returns the routes in order of precedence.
fn routes(routing: &Routing<Ingress>) -> Vec<Route> {
    let entries = routing.entries().into_iter();
    let mut routes = Vec::from_iter(entries.filter_map(|entry| match entry {
        Entry::Route(route) => Some(route),
        _ => None,
    }));
    routes.sort_by_cached_key(|route| (route.fallback, route.key.host.clone(), route.order.clone()));
    routes
}

fn forward(route: &Route) -> &Forward {
    let Action::Forward(forward) = &route.action else {
        panic!("{route:?}")
    };
    forward
}

fn pools(routing: &Routing<Ingress>) -> Vec<Pool> {
    let entries = routing.entries().into_iter();
    let pools = entries.filter_map(|entry| match entry {
        Entry::Pool(pool) => Some(pool),
        _ => None,
    });
    pools.collect()
}

/// Returns `host secret` for each certificate.
fn certificates(routing: &Routing<Ingress>) -> Vec<String> {
    let entries = routing.entries().into_iter();
    let certificates = entries.filter_map(|entry| match entry {
        Entry::Host(VirtualHost {
            key,
            tls: Some(TlsMode::Https(tls)),
            ..
        }) => Some(format!("{:?} {}", key.name, tls.certificates[0].name)),
        _ => None,
    });
    certificates.collect()
}

fn path_matches(path: &Path, asked: &str) -> bool {
    match path {
        Path::Exact(path) => path == asked,
        Path::Regex(regex) => regex_lite::Regex::new(&format!("^(?:{regex})$"))
            .unwrap()
            .is_match(asked),
        Path::Prefix(prefix) => {
            let elements = |text: &str| text.split('/').skip(1).map(str::to_owned).collect::<Vec<_>>();
            let prefix = elements(prefix.trim_end_matches('/'));
            elements(asked).starts_with(&prefix)
        }
    }
}

/// Returns the route for a request. This implements the contract literally.
fn route_for(routing: &Routing<Ingress>, name: &str, path: &str) -> Option<Route> {
    let parent = name.split_once('.').map_or("", |(_, parent)| parent);
    let hosts = [
        HostName::Exact(name.to_owned()),
        HostName::Wildcard(parent.to_owned()),
        HostName::Any,
    ];
    let mut routes = routes(routing).into_iter();
    routes.find(|route| hosts.contains(&route.key.host) && path_matches(&route.path, path))
}

/// Returns the Service that receives a request, or the status that it gets.
fn service_for(routing: &Routing<Ingress>, name: &str, path: &str) -> String {
    let Some(route) = route_for(routing, name, path) else {
        return "none".to_owned();
    };
    if let Action::Respond(response) = &route.action {
        return if response.status == 404 {
            "none".to_owned()
        } else {
            response.status.to_string()
        };
    }
    let pool = forward(&route).targets[0].pool.as_ref().unwrap();
    pool.trim_start_matches("default/").trim_end_matches(":80").to_owned()
}
