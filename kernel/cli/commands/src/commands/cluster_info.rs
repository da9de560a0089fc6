//! `cluster-info`: the addresses of the servers, and of Services that are part of the cluster.
use anyhow::Result;
use clap::Args;
use sampan_api::{rpc, views::Service};
use sampan_manifests::doc::Doc;
use sampan_session::{Session, failure};
use std::net::{IpAddr, SocketAddr};

/// Label of Services that are part of the cluster, as in Kubernetes.
const CLUSTER_SERVICE: &str = "kubernetes.io/cluster-service=true";

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  sampan cluster-info")]
pub struct ClusterInfoArgs {}

pub async fn run(_: ClusterInfoArgs, session: &Session) -> Result<()> {
    let servers: Vec<String> = match session.status().await {
        // Only administrators see the members.
        Err(error) if failure::is_forbidden(&error) => session.server.split(',').map(str::to_owned).collect(),
        status => {
            let present = status?.members.into_iter().filter(|member| member.away.is_empty());
            present.map(|member| format!("https://{}", member.address)).collect()
        }
    };
    for server in servers {
        println!("Sampan control plane is running at {server}");
    }
    let within =
        |namespace: &str| rpc::Selection::within("services", namespace).with_labels(CLUSTER_SERVICE.to_owned());
    let services = match session.list(&within("")).await {
        Err(error) if failure::is_forbidden(&error) => session.list(&within("kube-system")).await?,
        listed => listed?,
    };
    for service in services.objects {
        let addresses = addresses(&service);
        if !addresses.is_empty() {
            println!("{} is running at {}", service.name(), addresses.join(" "));
        }
    }
    println!("\nTo further debug and diagnose cluster problems, use 'sampan status'.");
    Ok(())
}

/// Returns the address of a Service with each of its ports: the one from outside, if it has one.
fn addresses(service: &Doc) -> Vec<String> {
    let service = Service::new(&service.value);
    let entry = service.status().load_balancer().ingress().first();
    let outside = entry.and_then(|entry| entry.ip().parse::<IpAddr>().ok());
    let Some(ip) = outside.or_else(|| service.spec().cluster_ip().parse().ok()) else {
        return Vec::new();
    };

    let ports = service
        .spec()
        .ports()
        .iter()
        .filter_map(|port| u16::try_from(port.port()).ok());
    ports.map(|port| SocketAddr::new(ip, port).to_string()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_service_is_reached_from_outside_if_it_can_be() {
        let of = |status: serde_json::Value, ip: &str| {
            let spec = json!({"clusterIP": ip, "ports": [{"port": 80}, {"port": 443}]});
            let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "a"},
                "spec": spec, "status": status});
            addresses(&Doc::new(service).unwrap()).join(" ")
        };
        assert_eq!(of(json!({}), "10.96.0.9"), "10.96.0.9:80 10.96.0.9:443");
        let balanced = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}});
        assert_eq!(of(balanced, "10.96.0.9"), "192.0.2.1:80 192.0.2.1:443");
        assert_eq!(of(json!({}), "None"), "");
    }
}
