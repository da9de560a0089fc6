//! Checks ServiceCIDRs and IPAddresses against the addresses that the cluster has.
use crate::{Document, Request};
use sampan_api::{
    ApiError, Key, Selection,
    ranges::{IpNet, any, overlap},
    views::{IPAddress, MemberSpec, NodeStatus, ServiceCIDR, ServiceCIDRSpec},
};
use sampan_state::{
    Snapshot,
    claims::{self, Claim},
    ranges,
};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

pub const CIDRS: &str = "servicecidrs.networking.k8s.io";
pub const ADDRESSES: &str = "ipaddresses.networking.k8s.io";

/// The ServiceCIDR with the cluster's ranges.
pub const DEFAULT_CIDR: &str = "kubernetes";

/// Unspecified, loopback, link-local, multicast and IPv4-mapped addresses.
const RESERVED: [&str; 7] = [
    "0.0.0.0/8",
    "127.0.0.0/8",
    "169.254.0.0/16",
    "224.0.0.0/4",
    "::/8",
    "fe80::/10",
    "ff00::/8",
];

/// Returns the ranges that ServiceCIDRs add to the cluster's own. One that is being deleted adds none.
pub fn further_ranges(state: &Snapshot) -> Vec<IpNet> {
    let mut found = Vec::new();
    for (key, cidr) in state.list(&Selection::of(CIDRS)) {
        if *key.name != *DEFAULT_CIDR && cidr.metadata.deletion_timestamp.is_none() {
            found.extend(further(ServiceCIDRSpec::new(&cidr.field_value("spec")), state));
        }
    }
    found
}

fn further(spec: ServiceCIDRSpec<'_>, state: &Snapshot) -> Vec<IpNet> {
    let own = ranges::of(state).services;
    let given = spec.cidrs().iter().filter_map(any);
    given
        .filter(|range| !own.iter().any(|own| own.contains(range)))
        .collect()
}

/// Returns the addresses of nodes and servers, each with its Node or Member.
pub fn machine_addresses(state: &Snapshot) -> BTreeMap<IpAddr, Key> {
    let mut found = BTreeMap::new();
    for (key, member) in state.list(&Selection::of("members.sampan.dev")) {
        let spec = member.field_value("spec");
        let address = MemberSpec::new(&spec).address().parse::<SocketAddr>();
        found.extend(address.map(|address| (address.ip(), key)));
    }

    for (key, node) in state.list(&Selection::of("nodes")) {
        for entry in NodeStatus::new(&node.field_value("status")).addresses() {
            let address = entry.address().parse::<IpAddr>();
            found.extend(address.map(|address| (address, key.clone())));
        }
    }
    found
}

pub fn admit_ranges(request: &Request<'_>, cidr: &mut Document) -> Result<(), ApiError> {
    let state = request.state;
    let spec = cidr.get(ServiceCIDR::SPEC);
    if request
        .stored
        .is_some_and(|stored| stored.get(ServiceCIDR::SPEC) == spec)
    {
        return Ok(());
    }

    let own = ranges::of(state).services.texts();
    if cidr.metadata.name == DEFAULT_CIDR && *spec.cidrs().json() != json!(own) {
        let message = format!(
            "must be the cluster's own ranges, {}: use another name to add one",
            own.join(", ")
        );
        return Err(cidr.invalid("spec.cidrs", message));
    }

    for range in further(spec, state) {
        if let Some(why) = why_unusable(range, state) {
            return Err(cidr.invalid("spec.cidrs", format!("{range} {why}: choose another range")));
        }
    }
    Ok(())
}

fn why_unusable(range: IpNet, state: &Snapshot) -> Option<String> {
    let cluster = ranges::of(state);
    let overlaps = |other: &IpNet| overlap(*other, range);
    if range.addr().is_ipv6() && !cluster.is_dual() {
        return Some("is of IPv6, and this cluster only has IPv4".to_owned());
    }
    if range.max_prefix_len() - range.prefix_len() < 2 {
        return Some("has no address between its first and its last".to_owned());
    }
    if let Some(pods) = cluster.pods.iter().find(overlaps) {
        return Some(format!("overlaps with {pods}, the range of pods"));
    }
    if let Some(reserved) = RESERVED.into_iter().filter_map(any).find(overlaps) {
        return Some(format!("overlaps with the reserved range {reserved}"));
    }

    let (address, machine) = machine_addresses(state)
        .into_iter()
        .find(|(address, _)| range.contains(address))?;
    Some(format!("contains {address}, an address of {machine}"))
}

/// Returns the spec of a Service's IPAddress.
pub fn spec_for(service: &Key) -> Value {
    json!({"parentRef": {"resource": claims::RESOURCE, "namespace": &*service.namespace, "name": &*service.name}})
}

/// Refuses a new IPAddress that would seem to reserve an address of Services.
pub fn admit_address(request: &Request<'_>, object: &mut Document) -> Result<(), ApiError> {
    let state = request.state;
    let (None, Ok(address)) = (request.stored, object.metadata.name.parse::<IpAddr>()) else {
        return Ok(());
    };
    if state
        .holder(&Claim::Address(address))
        .is_some_and(|holder| spec_for(holder) == *object.get(IPAddress::SPEC).json())
    {
        return Ok(());
    }

    let own = ranges::of(state).services;
    let Some(range) = own
        .iter()
        .chain(further_ranges(state))
        .find(|range| range.contains(&address))
    else {
        return Ok(());
    };
    let message = format!("only Services can hold an address of {range}: create one with this clusterIP");
    Err(object.invalid("metadata.name", message))
}
