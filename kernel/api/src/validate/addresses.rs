//! Rules of ServiceCIDRs and IPAddresses.
use super::{add, list};
use crate::{Cause, Object, ranges};
use core::net::IpAddr;
use serde_json::Value;

pub(super) fn service_cidr(spec: &Value, causes: &mut Vec<Cause>) {
    if spec["cidrs"][0].is_null() {
        add(
            "spec.cidrs".to_owned(),
            "required: one range, or one of each family",
            causes,
        );
    }
    let mut families = Vec::new();
    for (at, text) in list(&spec["cidrs"]).take(3) {
        let message = match ranges::any(text.as_str().unwrap_or_default()) {
            None => format!("{text} is not a range such as 10.96.0.0/16"),
            Some(range) if range.trunc() != range => {
                format!("{text} has bits after its prefix: write {}", range.trunc())
            }
            Some(range) if families.contains(&range.addr().is_ipv4()) => {
                format!("{text} is a second range of its family")
            }
            Some(range) => {
                families.push(range.addr().is_ipv4());
                continue;
            }
        };
        add(format!("spec.cidrs[{at}]"), message, causes);
    }
}

pub(super) fn address(object: &Object, spec: &Value, causes: &mut Vec<Cause>) {
    let name = &object.metadata.name;
    let canonical = name
        .parse::<IpAddr>()
        .ok()
        .map(|address| address.to_canonical().to_string());
    if canonical.as_ref() != Some(name) {
        let message =
            format!("\"{name}\" is not an IP address in its canonical form, such as 192.0.2.1 or 2001:db8::1");
        add("metadata.name".to_owned(), message, causes);
    }
    for field in ["resource", "name"] {
        if spec["parentRef"][field].as_str().is_none_or(str::is_empty) {
            add(format!("spec.parentRef.{field}"), "required", causes);
        }
    }
}
