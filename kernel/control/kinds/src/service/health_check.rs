//! `healthCheckNodePort`: a Service has one while it is a load balancer whose nodes serve only their own endpoints.
use super::addresses::{ServiceRanges, daemon_ports};
use sampan_api::{ApiError, Cause, views::ServiceSpec};
use sampan_state::{Snapshot, claims::Claim};
use serde_json::Value;

const FIELD: &str = ServiceSpec::HEALTH_CHECK_NODE_PORT.name;

fn is_needed(spec: ServiceSpec<'_>) -> bool {
    spec.type_() == ServiceSpec::TYPE_LOAD_BALANCER
        && spec.external_traffic_policy() == ServiceSpec::EXTERNAL_TRAFFIC_POLICY_LOCAL
}

/// Checks the requested port. Keeps the stored one while the Service needs it, and removes it afterwards.
pub fn check(name: &str, spec: &mut Value, before: ServiceSpec<'_>, ranges: &ServiceRanges) -> Result<(), ApiError> {
    let stored = Some(before.health_check_node_port()).filter(|port| *port != 0);
    let asked = spec.as_object_mut().and_then(|spec| spec.remove(FIELD));
    let asked = asked.as_ref().and_then(Value::as_i64).filter(|port| *port != 0);
    let Some(port) = asked.or(stored) else {
        return Ok(());
    };

    let given = ServiceSpec::new(spec);
    let message = if !is_needed(given) {
        if stored == Some(port) {
            return Ok(());
        }
        "needs type: LoadBalancer and externalTrafficPolicy: Local: set them, or leave it out".to_owned()
    } else if let Some(stored) = stored.filter(|stored| *stored != port) {
        format!("cannot be changed: it is {stored}")
    } else if !u16::try_from(port).is_ok_and(|port| ranges.node_ports.contains(&port)) {
        ranges.port_out_of_range(port)
    } else if given.ports().iter().any(|own| own.node_port() == port) {
        format!("{port} is also a nodePort of this Service: choose another")
    } else {
        spec[FIELD] = port.into();
        return Ok(());
    };

    let field = format!("spec.{FIELD}");
    Err(ApiError::invalid(
        format!("Service \"{name}\" is invalid"),
        vec![Cause { field, message }],
    ))
}

/// Chooses a port for a Service that needs one and has none. `own` are the Service's other claims.
pub fn assign(spec: &mut Value, own: Vec<Claim>, state: &Snapshot, ranges: &ServiceRanges) -> Result<(), ApiError> {
    if is_needed(ServiceSpec::new(spec)) && spec.get(FIELD).is_none() {
        let port = ranges.free_port("TCP", state, &own.into_iter().collect(), &daemon_ports(state))?;
        spec[FIELD] = port.into();
    }
    Ok(())
}
