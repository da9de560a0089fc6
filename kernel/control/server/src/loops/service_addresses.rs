//! The ServiceCIDR and the IPAddress that a new cluster starts with.
//!
//! The state's own claims decide which Service has an address. The controller `service-addresses` makes the objects follow them.
use crate::{new_object, own_objects::conditions::Condition};
use sampan_api::{ApiError, Key, Object, Operation, Plan, Write};
use sampan_kinds::service_cidr::{ADDRESSES, CIDRS, DEFAULT_CIDR, spec_for};
use sampan_state::{
    Snapshot,
    claims::{self, Claim},
    ranges,
};
use serde_json::json;

/// Returns the plan that creates the default ServiceCIDR, if it is missing.
///
/// # Errors
/// None that a user could cause.
pub fn default_cidr(state: &Snapshot) -> Result<Option<Plan>, ApiError> {
    let key = Key::new(CIDRS, "", DEFAULT_CIDR);
    if state.get(&key).is_some() {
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
