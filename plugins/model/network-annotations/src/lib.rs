//! The meaning of the annotations that Ingresses and Services have for other ingress controllers and load balancers.
//!
//! The servers' warnings, the controllers' events and the nodes' proxies all read these tables, so they agree.
//!
//! ```
//! use network_annotations::{Meaning, ingress};
//!
//! assert_eq!(ingress::meaning("nginx.ingress.kubernetes.io/auth-type", "basic"), Meaning::Restriction);
//! assert_eq!(ingress::meaning("cert-manager.io/issuer", "ca"), Meaning::Accepted);
//! ```
pub mod backends;
pub mod certificates;
pub mod external_ips;
pub mod hosts;
pub mod ingress;
pub mod nginx;
pub mod service;

use object_views::metadata_of;
use pod_model::cidr;
use serde_json::Value;

/// The consequence of an annotation for an object that Sampan serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meaning {
    /// Sampan honours it, or another program reads it on its own.
    Accepted,
    NoEffect,
    /// It restricts access in a way that Sampan cannot enforce, so the object is not served.
    Restriction,
}

/// Returns the annotations of an object in JSON.
pub fn of(object: &Value) -> impl Iterator<Item = (&str, &str)> {
    let annotations = metadata_of(object).annotations();
    let all = annotations.json().as_object().into_iter().flatten();
    all.filter_map(|(key, value)| Some((key.as_str(), value.as_str()?)))
}

/// Returns the items of a value that is separated by commas.
pub fn list(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Returns whether a range has bits after its prefix, as `10.0.0.1/8` has.
pub fn has_host_bits(range: &str) -> bool {
    cidr::parse_lenient(range).is_some_and(|range| range.addr() != range.network())
}

/// Returns whether a domain is one of these, or below one.
fn is_within(domain: &str, parents: &[&str]) -> bool {
    let mut rests = parents.iter().filter_map(|parent| domain.strip_suffix(parent));
    rests.any(|rest| rest.is_empty() || rest.ends_with('.'))
}

fn has_any(name: &str, words: &[&str]) -> bool {
    let name = name.to_ascii_lowercase();
    words.iter().any(|word| name.contains(word))
}

fn is_off(value: &str) -> bool {
    ["", "false", "off", "none"]
        .iter()
        .any(|off| value.trim().eq_ignore_ascii_case(off))
}

/// Returns whether a list of allowed ranges admits all clients.
fn admits_all(ranges: &str) -> bool {
    list(ranges).any(|range| range == "0.0.0.0/0") && !ranges.contains('!')
}
