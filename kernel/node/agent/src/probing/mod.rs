//! Runs probes and lifecycle hooks with the kubelet's rules and messages.
mod error;
mod grpc;
pub mod hooks;
mod http;

use crate::{
    pod::command::expand,
    reconcile::{Probe, ProbeResult, port_number},
    runtime::{CallError, ShimClient},
};
use error::ProbeError;
use k8s_openapi::{
    api::core::v1::{Container, ExecAction},
    apimachinery::pkg::util::intstr::IntOrString,
};
use sampan_shim::{ErrorKind, ExecResult, ExecSync, Reply, Request};
use std::time::Duration;
use tokio::{net::TcpStream, time::timeout};

/// User agent of HTTP and gRPC probes.
const USER_AGENT: &str = "kube-probe/1.37";

/// The shim kills a command after its timeout. If the shim does not answer, the probe fails after this additional time.
const SHIM_TIMEOUT: Duration = Duration::from_secs(5);

/// Probes a container. `address` is the pod's; `shim` runs commands in its containers.
pub async fn probe(probe: &Probe, container: &Container, address: &str, shim: Option<&ShimClient>) -> ProbeResult {
    let spec = &probe.spec;
    let limit = Duration::from_millis(probe.timeout);
    if let Some(action) = &spec.exec {
        return exec(action, container, shim, limit).await;
    }
    let port = |port: &IntOrString| port_number(port, container).ok_or_else(|| no_port(port));
    let attempt = async {
        if let Some(action) = &spec.http_get {
            return Ok(http::get(action, port(&action.port)?, address).await);
        }
        if let Some(action) = &spec.grpc {
            let port = port(&IntOrString::Int(action.port))?;
            let checked = grpc::check(address, port, action.service.as_deref().unwrap_or_default()).await;
            return Ok(checked.map(|()| ProbeResult::Success));
        }
        let Some(action) = &spec.tcp_socket else {
            return Err(ProbeError::NoHandler);
        };
        let host = host_of(action.host.as_deref(), address);
        Ok(connect(host, port(&action.port)?).await.map(|_| ProbeResult::Success))
    };
    match timeout(limit, attempt).await {
        Ok(Ok(Ok(result))) => result,
        Ok(Ok(Err(failure))) => ProbeResult::Failure(failure.to_string()),
        Ok(Err(unknown)) => ProbeResult::Unknown(unknown.to_string()),
        Err(_) => ProbeResult::Failure(format!("no answer within {}s", limit.as_secs())),
    }
}

/// Runs a command in the container. The container is healthy if the command exits with 0.
async fn exec(action: &ExecAction, container: &Container, shim: Option<&ShimClient>, limit: Duration) -> ProbeResult {
    let variables = container.env.iter().flatten();
    let variables = variables.filter_map(|variable| Some((variable.name.clone(), variable.value.clone()?)));
    let variables = variables.collect();
    let command = action.command.iter().flatten();
    let args: Vec<String> = command.map(|argument| expand(argument, &variables)).collect();
    let line = args.join(" ");
    match run_command(&container.name, args, shim, limit).await {
        Ok(result) if result.timed_out => ProbeResult::Failure(format!(
            "command timed out: \"{line}\" timed out after {}s",
            limit.as_secs()
        )),
        Ok(result) if result.exit_code == 0 => ProbeResult::Success,
        Ok(result) => ProbeResult::Failure(result.output),
        Err(error) => ProbeResult::Unknown(error.to_string()),
    }
}

/// Runs a command in a container, and returns its result.
async fn run_command(
    container: &str,
    args: Vec<String>,
    shim: Option<&ShimClient>,
    limit: Duration,
) -> Result<ExecResult, ProbeError> {
    let shim = shim.ok_or(ProbeError::Shim("is not connected"))?;
    let request = Request::ExecSync(ExecSync {
        container: container.to_owned(),
        args,
        timeout: u64::try_from(limit.as_millis()).unwrap_or(u64::MAX),
    });
    match timeout(limit + SHIM_TIMEOUT, shim.call(request)).await {
        Ok(Ok(Reply::ExecSync(result))) => Ok(result),
        Ok(Err(CallError::Refused(error))) if error.kind == ErrorKind::Unsupported => Err(ProbeError::OutdatedShim),
        Ok(Ok(_)) => Err(ProbeError::Shim("sent an unexpected reply")),
        Ok(Err(error)) => Err(error.into()),
        Err(_) => Err(ProbeError::Shim("does not answer")),
    }
}

/// Returns the error for a port that the container does not have.
fn no_port(port: &IntOrString) -> ProbeError {
    ProbeError::NoPort(match port {
        IntOrString::Int(number) => number.to_string(),
        IntOrString::String(name) => format!("\"{name}\""),
    })
}

/// Returns the probe's host without brackets around an IPv6 address, or the pod's address.
fn host_of<'a>(named: Option<&'a str>, address: &'a str) -> &'a str {
    let host = named.filter(|host| !host.is_empty()).unwrap_or(address);
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    bare.unwrap_or(host)
}

/// Formats host and port, with brackets around an IPv6 address.
fn authority(host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

async fn connect(host: &str, port: u16) -> Result<TcpStream, ProbeError> {
    TcpStream::connect((host, port))
        .await
        .map_err(|error| ProbeError::Dial(authority(host, port), error))
}

#[cfg(test)]
mod tests;
