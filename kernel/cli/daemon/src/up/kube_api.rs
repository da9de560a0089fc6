//! The listeners of the Kubernetes API, and the gateway that serves them.
use super::{Settings, addresses, kube_api_flag::KubeApi};
use anyhow::{Context, Result};
use sampan_network::listening::bind_early;
use sampan_output::terminal;
use sampan_rest::{Gateway, GatewayConfig, Services};
use sampan_server::Server;
use std::{net::SocketAddr, time::Instant};
use tokio::net::TcpListener;

const DEFAULT_PORT: u16 = 6443;

/// Binds the listener. If the default port is taken, it is another one: the cluster must start nevertheless.
pub async fn bind(settings: &Settings) -> Result<Option<TcpListener>> {
    let any_port = SocketAddr::new(settings.listen.ip(), 0);
    match settings.kube_api {
        KubeApi::Off => Ok(None),
        KubeApi::At(address) => TcpListener::bind(address).await.map(Some).with_context(|| {
            format!("the Kubernetes API cannot listen on {address}: choose another address with --kube-api, or `off`")
        }),
        // If no port can be had at this address, the server says why when it binds its own.
        KubeApi::Default if settings.listen.port() == 0 => Ok(TcpListener::bind(any_port).await.ok()),
        KubeApi::Default => match TcpListener::bind((any_port.ip(), DEFAULT_PORT)).await {
            Ok(listener) => Ok(Some(listener)),
            Err(_) => Ok(TcpListener::bind(any_port).await.ok()),
        },
    }
}

/// Starts the gateway. Pods cannot reach a loopback address, so it then listens at the address of their gateway, too.
pub fn serve(listener: TcpListener, server: &Server, settings: &Settings) -> Result<Gateway> {
    let address = listener.local_addr()?;
    let mut listeners = vec![listener];
    let needs_second = address.ip().is_loopback() && settings.agent && !settings.rootless;
    if let Some(ip) = addresses::of_node_ports(&settings.pod_cidr).filter(|_| needs_second) {
        match bind_early((ip, address.port()).into()) {
            Ok(second) => listeners.push(second),
            Err(error) => terminal::warn(&format!("pods cannot reach the Kubernetes API at {ip}: {error}")),
        }
    }
    let readiness = server.health();
    let liveness = server.health();
    let config = GatewayConfig {
        services: Services::new(server.local_service()),
        credentials: server.credentials().clone(),
        anonymous_paths: settings.authentication.config.anonymous_paths.clone(),
        is_traced: settings.tracing.is_some(),
        started: Instant::now(),
        flags: settings.shown_flags.clone(),
        readiness: Box::new(move || readiness.readiness()),
        liveness: Box::new(move || liveness.liveness()),
    };
    Gateway::start(listeners, config).context("the Kubernetes API cannot start")
}
