//! The one address of all servers: that which the nodes announce for the Service `kubernetes`, if it is a load balancer.
use network_annotations::service::ANNOUNCED;
use sampan_api::{
    DEFAULT_NAMESPACE, Key,
    pod_model::conditions,
    views::{Condition, ServiceSpec},
};
use sampan_state::Snapshot;
use std::net::SocketAddr;

pub fn of(state: &Snapshot) -> Option<SocketAddr> {
    let service = state.get(&Key::new("services", DEFAULT_NAMESPACE, "kubernetes"))?;

    let status = service.field_value("status");
    let announced = Condition::new(conditions::find(&status, ANNOUNCED)?);
    let address = announced.message().split(',').next()?;

    let spec = service.field_value("spec");
    let https = ServiceSpec::new(&spec)
        .ports()
        .iter()
        .find(|port| port.name() == "https")?;
    Some(SocketAddr::new(address.parse().ok()?, https.port().try_into().ok()?))
}
