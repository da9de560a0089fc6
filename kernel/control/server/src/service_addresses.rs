//! Shows the ranges and addresses of Services as objects: the ServiceCIDR `kubernetes`, and an IPAddress for each cluster IP.
//!
//! The state's own claims decide which Service has an address. These objects follow them, so no write waits for one.
use crate::{
    conditions::{self, Condition},
    features::{self, Feature},
    leader_loop::LeaderLoop,
    new_object, ranges,
};
use sampan_api::{ApiError, Cause, Key, Object, Operation, Plan, Selection, Write, plan::Deletion, ranges::covers};
use sampan_kinds::validate;
use sampan_state::{
    Event, Snapshot,
    claims::{self, Claim},
};
use serde_json::{Value, json};
use std::{net::IpAddr, time::Duration};

const CIDRS: &str = "servicecidrs.networking.k8s.io";
const ADDRESSES: &str = "ipaddresses.networking.k8s.io";

/// The ServiceCIDR with the cluster's ranges.
const DEFAULT_CIDR: &str = "kubernetes";

pub const LOOP: LeaderLoop = LeaderLoop {
    name: "addresses of Services",
    resources: &[claims::RESOURCE, CIDRS, ADDRESSES, features::RESOURCE],
    is_relevant,
    // Each turn reads all Services.
    debounce: Duration::from_secs(1),
    plans,
};

fn is_relevant(event: &Event) -> bool {
    match (&*event.key.resource, &event.previous, event.kind) {
        (claims::RESOURCE, Some(before), sampan_state::EventKind::Modified) => {
            claims::of(before) != claims::of(&event.object)
        }
        _ => true,
    }
}

/// Returns a plan for each object that is missing or outdated.
///
/// # Errors
/// None that a user could cause.
pub fn plans(state: &Snapshot) -> Result<Vec<Plan>, ApiError> {
    if !features::enabled(state, Feature::ServiceRanges) {
        return Ok(Vec::new());
    }
    let mut writes = cidrs(state)?;
    let own = ranges::of(state).services.texts();
    for (key, stored) in state.list(&Selection::of(ADDRESSES)) {
        let Some(address) = key.name.parse().ok().filter(|address| is_within(&own, *address)) else {
            continue;
        };
        let wanted = state.holder(&Claim::Address(address)).map(spec_for);
        // If another Service has the address now, the next turn creates its object.
        if wanted != Some(stored.field_value("spec")) && stored.metadata.deletion_timestamp.is_none() {
            writes.push(Write::new(key, Operation::Delete(Deletion::default())));
        }
    }
    for (key, service) in state.list(&Selection::of(claims::RESOURCE)) {
        writes.extend(missing_addresses(&key, &service, state)?);
    }
    Ok(writes.into_iter().map(Plan::from).collect())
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

/// Returns the writes that create the default ServiceCIDR, and give the others the condition `Ready`.
fn cidrs(state: &Snapshot) -> Result<Vec<Write>, ApiError> {
    let ready = Condition {
        kind: "Ready",
        holds: true,
        reason: "InUse",
        message: "Services get addresses of these ranges".to_owned(),
    };
    let (mut writes, key) = (Vec::new(), Key::new(CIDRS, "", DEFAULT_CIDR));
    if state.get(&key).is_none() {
        let cidr = new_object(CIDRS, DEFAULT_CIDR)?
            .with_field("spec", &json!({"cidrs": ranges::of(state).services.texts()}))
            .with_field("status", &json!({"conditions": [ready.to_value()]}));
        writes.push(Write::new(key, Operation::Create(cidr)));
    }
    for (key, cidr) in state.list(&Selection::of(CIDRS)) {
        if conditions::find(&cidr, ready.kind).is_null() {
            writes.extend(ready.write(&key, &cidr));
        }
    }
    Ok(writes)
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
    if !matches!(object.kind.as_str(), "ServiceCIDR" | "IPAddress") {
        return Ok(());
    }
    let (own, name) = (ranges::of(state).services.texts(), &object.metadata.name);
    let cidrs = object.field_value("spec")["cidrs"].take();
    let mut given = cidrs.as_array().into_iter().flatten().filter_map(Value::as_str);
    let (field, why) = match object.kind.as_str() {
        "IPAddress" if name.parse().is_ok_and(|address| is_within(&own, address)) => (
            "metadata.name",
            "only Services can hold an address of these ranges: create one with this clusterIP",
        ),
        "ServiceCIDR" if given.any(|range| !is_covered(&own, range)) || name == DEFAULT_CIDR && cidrs != json!(own) => {
            (
                "spec.cidrs",
                "nodes route no others: `sampan up --service-cidr` sets the ranges of a new cluster",
            )
        }
        _ => return Ok(()),
    };
    let cause = Cause {
        field: field.to_owned(),
        message: format!("Services have the ranges {}, and {why}", own.join(", ")),
    };
    Err(validate::invalid(object, vec![cause]))
}
