//! The ServiceCIDR and the IPAddress that a new cluster starts with, and the admission of both kinds.
//!
//! The state's own claims decide which Service has an address. The controller `service-addresses` makes the objects follow them.
use crate::{conditions::Condition, new_object};
use sampan_api::{ApiError, Cause, Key, Object, Operation, Plan, Write, json::FieldValue, ranges::covers};
use sampan_kinds::validate;
use sampan_state::{
    Snapshot,
    claims::{self, Claim},
    features::{self, Feature},
    ranges,
};
use serde_json::{Value, json};
use std::net::IpAddr;

pub const CIDRS: &str = "servicecidrs.networking.k8s.io";
pub const ADDRESSES: &str = "ipaddresses.networking.k8s.io";

/// The ServiceCIDR with the cluster's ranges.
const DEFAULT_CIDR: &str = "kubernetes";

/// Returns the plan that creates the default ServiceCIDR, if it is missing.
///
/// # Errors
/// None that a user could cause.
pub fn default_cidr(state: &Snapshot) -> Result<Option<Plan>, ApiError> {
    let key = Key::new(CIDRS, "", DEFAULT_CIDR);
    if !features::enabled(state, Feature::ServiceRanges) || state.get(&key).is_some() {
        return Ok(None);
    }
    let ready = Condition {
        kind: "Ready",
        holds: true,
        reason: "InUse",
        message: "Services get addresses of these ranges".to_owned(),
    };
    let cidr = new_object(CIDRS, DEFAULT_CIDR)?
        .with_field("spec", &json!({"cidrs": ranges::of(state).services.texts()}))
        .with_field("status", &json!({"conditions": [ready.to_value()]}));
    Ok(Some(Write::new(key, Operation::Create(cidr)).into()))
}

/// Returns the writes that create the missing IPAddresses of a Service.
///
/// # Errors
/// None that a user could cause.
pub fn missing_addresses(key: &Key, service: &Object, state: &Snapshot) -> Result<Vec<Write>, ApiError> {
    let mut writes = Vec::new();
    for claim in claims::of(service) {
        let Claim::Address(address) = claim else { continue };
        let own = Key::new(ADDRESSES, "", &address.to_string());
        if state.get(&own).is_none() {
            let mut object = new_object(ADDRESSES, &own.name)?.with_field("spec", &spec_for(key));
            let family = if address.is_ipv4() { "IPv4" } else { "IPv6" };
            for (name, value) in [("ip-family", family), ("managed-by", "servers.sampan.dev")] {
                let labels = &mut object.metadata.labels;
                labels.insert(format!("ipaddress.kubernetes.io/{name}"), value.to_owned());
            }
            writes.push(Write::new(own, Operation::Create(object)));
        }
    }
    Ok(writes)
}

fn spec_for(service: &Key) -> Value {
    json!({"parentRef": {"resource": claims::RESOURCE, "namespace": &*service.namespace, "name": &*service.name}})
}

fn is_within(own: &[String], address: IpAddr) -> bool {
    is_covered(own, &format!("{address}/{}", if address.is_ipv4() { 32 } else { 128 }))
}

fn is_covered(own: &[String], range: &str) -> bool {
    own.iter().any(|own| covers(own, range) == Some(true))
}

/// Checks that a new ServiceCIDR or IPAddress declares nothing that the cluster would ignore.
///
/// # Errors
/// `Invalid`, with the cluster's ranges.
pub fn admit(object: &Object, state: &Snapshot) -> Result<(), ApiError> {
    let (own, name) = (ranges::of(state).services.texts(), &object.metadata.name);
    let cidrs = object.field_value("spec")["cidrs"].take();
    let mut given = cidrs.strings();
    let names_holder =
        |address| state.holder(&Claim::Address(address)).map(spec_for) == Some(object.field_value("spec"));
    let (field, why) = match object.kind.as_str() {
        "IPAddress"
            if name
                .parse()
                .is_ok_and(|address| is_within(&own, address) && !names_holder(address)) =>
        {
            (
                "metadata.name",
                "only Services can hold an address of these ranges: create one with this clusterIP",
            )
        }
        "ServiceCIDR" if given.any(|range| !is_covered(&own, range)) || name == DEFAULT_CIDR && cidrs != json!(own) => {
            (
                "spec.cidrs",
                "nodes route no others: `sampan up --service-cidr` sets the ranges of a new cluster",
            )
        }
        _ => return Ok(()),
    };
    let cause = Cause::new(field, format!("Services have the ranges {}, and {why}", own.join(", ")));
    Err(validate::invalid(object, vec![cause]))
}
