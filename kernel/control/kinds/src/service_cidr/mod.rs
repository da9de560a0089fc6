//! ServiceCIDRs and IPAddresses.
mod admission;
#[cfg(test)]
mod tests;

pub use admission::{ADDRESSES, CIDRS, DEFAULT_CIDR, spec_for};
pub(crate) use admission::{further_ranges, machine_addresses};

use crate::{Causes, Document, FieldValue, Strategy};
use sampan_api::{
    ranges,
    views::{IPAddress, ParentReference, ServiceCIDR},
};
use sampan_printers::columns::{AGE, NAME, standard};
use std::net::IpAddr;

pub(crate) const SERVICE_CIDR: Strategy = Strategy {
    kinds: &["ServiceCIDR"],
    validate: validate_ranges,
    check_immutable,
    admit: admission::admit_ranges,
    columns: &[
        NAME,
        standard("CIDRS", |o, _| ServiceCIDR::new(o).spec().cidrs().json().joined()),
        AGE,
    ],
    ..Strategy::DEFAULT
};

pub(crate) const IP_ADDRESS: Strategy = Strategy {
    kinds: &["IPAddress"],
    is_freely_named: true,
    validate: validate_address,
    admit: admission::admit_address,
    columns: &[
        NAME,
        standard("PARENTREF", |o, _| {
            let parent = IPAddress::new(o).spec().parent_ref();
            let resource = [parent.resource(), parent.group()].join(".");
            let parts = [resource.trim_end_matches('.'), parent.namespace(), parent.name()];
            Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join("/")
        }),
    ],
    ..Strategy::DEFAULT
};

fn validate_ranges(object: &Document, causes: &mut Causes) {
    let cidrs = object.get(ServiceCIDR::SPEC).cidrs().json();
    if cidrs[0].is_null() {
        causes.add("spec.cidrs", "required: one range, or one of each family");
    }

    let mut families = Vec::new();
    for (at, text) in cidrs.indexed().take(3) {
        let message = match ranges::any(text.text()) {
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
        causes.add(format!("spec.cidrs[{at}]"), message);
    }
}

fn check_immutable(stored: &Document, next: &Document, causes: &mut Causes) {
    let [had, has] = [stored, next].map(|cidr| cidr.get(ServiceCIDR::SPEC).cidrs().as_slice());
    if !has.starts_with(had) {
        causes.immutable(
            "spec.cidrs",
            ", but for adding a range of the other family: create another ServiceCIDR",
        );
    }
}

fn validate_address(object: &Document, causes: &mut Causes) {
    let name = &object.metadata.name;
    let canonical = name
        .parse::<IpAddr>()
        .ok()
        .map(|address| address.to_canonical().to_string());
    if canonical.as_ref() != Some(name) {
        let message =
            format!("\"{name}\" is not an IP address in its canonical form, such as 192.0.2.1 or 2001:db8::1");
        causes.add("metadata.name", message);
    }

    let parent = object.get(IPAddress::SPEC).parent_ref();
    let required = [ParentReference::RESOURCE.name, ParentReference::NAME.name];
    causes.required("spec.parentRef", parent.json(), &required);
}
