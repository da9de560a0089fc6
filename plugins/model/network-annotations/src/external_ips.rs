//! Decides which `externalIPs` the Services of a namespace may have. Such a Service gets what all pods and nodes send to that
//! address, so an administrator must allow it.
use crate::list;
use object_views::ServiceSpec;
use pod_model::cidr;
use serde_json::Value;
use std::{collections::BTreeSet, net::IpAddr};

/// This annotation of a Namespace lists the addresses and ranges that its Services may use as external IPs.
pub const ALLOWED: &str = "sampan.dev/allowed-external-ips";

/// Returns the `externalIPs` of a Service's spec that a value of [`ALLOWED`] does not allow.
pub fn refused<'a>(spec: &'a Value, allowed: &'a str) -> impl Iterator<Item = &'a str> {
    let is_allowed = move |address: IpAddr| {
        list(allowed)
            .any(|item| item.parse() == Ok(address) || cidr::parse(item).is_some_and(|range| range.contains(&address)))
    };
    let all = ServiceSpec::new(spec).external_ips().iter();
    all.filter(move |text| text.parse().is_ok_and(|address| !is_allowed(address)))
}

/// Returns the value of [`ALLOWED`] that also allows the addresses of these specs; `None` if the present one does.
///
/// ```
/// use network_annotations::external_ips::allowing;
///
/// let spec = serde_json::json!({"externalIPs": ["192.0.2.7", "198.51.100.1"]});
/// assert_eq!(allowing([&spec], "192.0.2.0/24").unwrap(), "192.0.2.0/24,198.51.100.1");
/// assert_eq!(allowing([&spec], "0.0.0.0/0"), None);
/// ```
pub fn allowing<'a>(specs: impl IntoIterator<Item = &'a Value>, allowed: &'a str) -> Option<String> {
    let missing = BTreeSet::from_iter(specs.into_iter().flat_map(|spec| refused(spec, allowed)));
    (!missing.is_empty()).then(|| Vec::from_iter(list(allowed).chain(missing)).join(","))
}

/// Returns the cause and the remedy for an address that is not allowed.
pub fn refusal(namespace: &str, address: &str) -> String {
    format!(
        "the Service would get what all pods and nodes send to {address}: use the type LoadBalancer, or have an administrator \
         add the address to the annotation {ALLOWED} of the Namespace {namespace}"
    )
}
