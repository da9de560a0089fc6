//! Probes with the gRPC health checking protocol.
use super::{USER_AGENT, authority};
use tonic::{Code, transport::Endpoint};
use tonic_health::pb::{HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient};

/// Requests the health of a service, or of the whole server if the name is empty.
pub async fn check(address: &str, port: u16, service: &str) -> Result<(), String> {
    let authority = authority(address, port);
    let endpoint = Endpoint::from_shared(format!("http://{authority}"))
        .and_then(|endpoint| endpoint.user_agent(USER_AGENT))
        .map_err(|error| error.to_string())?;
    let channel = endpoint.connect().await;
    let channel =
        channel.map_err(|error| format!("error: failed to connect service at \"{authority}\": {}", cause(&error)))?;
    let request = HealthCheckRequest {
        service: service.to_owned(),
    };
    let response = HealthClient::new(channel).check(request).await.map_err(|status| {
        if status.code() == Code::Unimplemented {
            let why = status.message();
            format!("error: this server does not implement the grpc health protocol (grpc.health.v1.Health): {why}")
        } else {
            format!(
                "error: health rpc probe failed: {:?}: {}",
                status.code(),
                status.message()
            )
        }
    })?;
    match response.into_inner().status() {
        ServingStatus::Serving => Ok(()),
        other => Err(format!(
            "service unhealthy (responded with \"{}\")",
            other.as_str_name()
        )),
    }
}

/// Returns the innermost error, since the outer ones have no details.
fn cause(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(source) => cause(source),
        None => error.to_string(),
    }
}
