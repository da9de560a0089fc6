//! `healthCheckNodePort`: a Service has one while it is a load balancer whose nodes serve only their own endpoints.
use super::addresses::{ServiceRanges, daemon_ports};
use crate::strategy::text;
use sampan_api::{ApiError, Cause};
use sampan_state::{Snapshot, claims::Claim};
use serde_json::{Map, Value};

const FIELD: &str = "healthCheckNodePort";

fn is_needed(spec: &Map<String, Value>) -> bool {
    text(spec, "type") == "LoadBalancer" && text(spec, "externalTrafficPolicy") == "Local"
}

/// Checks the requested port. Keeps the stored one while the Service needs it, and removes it afterwards.
pub fn check(
    name: &str,
    spec: &mut Map<String, Value>,
    before: &Value,
    ranges: &ServiceRanges,
) -> Result<(), ApiError> {
    let number = |value: &Value| value.as_i64().filter(|port| *port != 0);
    let stored = number(&before[FIELD]);
    let Some(port) = spec.remove(FIELD).as_ref().and_then(number).or(stored) else {
        return Ok(());
    };
    let mut ports = spec.get("ports").and_then(Value::as_array).into_iter().flatten();
    let message = if !is_needed(spec) {
        if stored == Some(port) {
            return Ok(());
        }
        "needs type: LoadBalancer and externalTrafficPolicy: Local: set them, or leave it out".to_owned()
    } else if let Some(stored) = stored.filter(|stored| *stored != port) {
        format!("cannot be changed: it is {stored}")
    } else if !u16::try_from(port).is_ok_and(|port| ranges.node_ports.contains(&port)) {
        ranges.port_out_of_range(port)
    } else if ports.any(|own| own["nodePort"] == port) {
        format!("{port} is also a nodePort of this Service: choose another")
    } else {
        spec.insert(FIELD.to_owned(), port.into());
        return Ok(());
    };
    let field = format!("spec.{FIELD}");
    Err(ApiError::invalid(
        format!("Service \"{name}\" is invalid"),
        vec![Cause { field, message }],
    ))
}

/// Chooses a port for a Service that needs one and has none. `own` are the Service's other claims.
pub fn assign(
    spec: &mut Map<String, Value>,
    own: Vec<Claim>,
    state: &Snapshot,
    ranges: &ServiceRanges,
) -> Result<(), ApiError> {
    if is_needed(spec) && !spec.contains_key(FIELD) {
        let port = ranges.free_port("TCP", state, &own.into_iter().collect(), &daemon_ports(state))?;
        spec.insert(FIELD.to_owned(), port.into());
    }
    Ok(())
}
