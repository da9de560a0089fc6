//! Decides which clients may connect to the addresses and node ports of a Service. An empty list admits all.
use network_annotations::{
    Meaning,
    service::{MAX_SOURCE_RANGES, PROXY, PROXY_GATEWAY, SOURCE_RANGES, meaning},
};
use sampan_sdk::{
    network::{Range, Service, range},
    pod_model::cidr,
};

fn nobody() -> Vec<Range> {
    range("255.255.255.255/32").into_iter().collect()
}

fn is_of_gateway(service: &Service) -> bool {
    let proxy = service.metadata.annotations.get(PROXY);
    proxy.is_some_and(|kind| kind == PROXY_GATEWAY)
}

/// Returns the ranges of one list that are within a range of the other.
fn within<'a>(narrow: &[&'a str], wide: &[&str]) -> Vec<&'a str> {
    let wide = Vec::from_iter(wide.iter().filter_map(|text| cidr::parse_lenient(text)));
    let is_within =
        |text: &&str| cidr::parse_lenient(text).is_some_and(|own| wide.iter().any(|one| one.contains(&own)));
    narrow.iter().copied().filter(is_within).collect()
}

/// As in Kubernetes, the field goes before the annotation. But a Gateway's annotation must hold whatever its Service has.
pub fn of_load_balancer(service: &Service) -> Vec<Range> {
    let field = service.spec.load_balancer_source_ranges.iter();
    let field = Vec::from_iter(field.map(|text| text.trim()).take(MAX_SOURCE_RANGES));
    let annotated = service
        .metadata
        .annotations
        .get(SOURCE_RANGES)
        .map_or("", String::as_str);
    let annotated = Vec::from_iter(network_annotations::list(annotated).take(MAX_SOURCE_RANGES));
    let texts = match (field.is_empty(), annotated.is_empty()) {
        (true, true) => return Vec::new(),
        (true, false) => annotated,
        (false, false) if is_of_gateway(service) => [within(&field, &annotated), within(&annotated, &field)].concat(),
        (false, _) => field,
    };

    let ranges = Vec::from_iter(texts.into_iter().filter_map(range).take(MAX_SOURCE_RANGES));
    if ranges.is_empty() { nobody() } else { ranges }
}

/// Also for the `externalIPs`. Kubernetes leaves both open, but a Gateway cannot do without its node ports.
pub fn of_node_ports(service: &Service) -> Vec<Range> {
    if !is_of_gateway(service) {
        return Vec::new();
    }

    // Only a load balancer that enforces such a restriction gives the Service an address.
    let mut annotations = service.metadata.annotations.iter();
    let is_restricted = annotations.any(|(key, value)| meaning(key, value) == Meaning::Restriction);
    if is_restricted && service.status.load_balancer.ingress.is_empty() {
        return nobody();
    }
    of_load_balancer(service)
}
