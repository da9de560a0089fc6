//! The flags with the addresses of the server and the node, and the ranges of pods and Services.
use super::marks::{STORED_ELSEWHERE, TAKES_OFF};
use crate::up::kube_api_flag::KubeApi;
use clap::Args;
use std::net::SocketAddr;

#[derive(Debug, Args)]
pub struct AddressArgs {
    /// Address the server listens on [default: as at the last start, else 127.0.0.1:7443]
    #[arg(long, value_name = "ADDRESS")]
    #[arg(group = STORED_ELSEWHERE)]
    pub listen: Option<SocketAddr>,
    /// Address at which other machines reach the server [default: as at the last start, else that of --listen; for a
    /// node that joins, its local address toward the server]
    #[arg(long, value_name = "HOST:PORT", default_value = "", hide_default_value = true)]
    #[arg(group = STORED_ELSEWHERE)]
    pub advertise: String,
    /// Address of the Kubernetes API for kubectl, Helm and operators, or `off` [default: as at the last start, else port
    /// 6443 at the IP of --listen, or a free port if that is taken]
    #[arg(long, value_name = "ADDRESS")]
    #[arg(groups = [STORED_ELSEWHERE, TAKES_OFF])]
    pub kube_api: Option<KubeApi>,
    /// Port of the node's agent, at which the servers fetch logs and open sessions; 0 for any [default: as at the last
    /// start, else 10250, or a free port if that is taken]
    #[arg(long, value_name = "PORT", conflicts_with = "no_agent")]
    #[arg(group = STORED_ELSEWHERE)]
    pub agent_port: Option<u16>,
    /// Range of the pod IPs of a new cluster; with an IPv6 range after a comma it is dual-stack [default: 10.42.0.0/16]
    #[arg(long, value_name = "CIDR[,CIDR]", default_value = "", hide_default_value = true)]
    #[arg(group = STORED_ELSEWHERE)]
    pub cluster_cidr: String,
    /// Range of the Service IPs of a new cluster, with an IPv6 range for dual-stack [default: 10.96.0.0/12]
    #[arg(long, value_name = "CIDR[,CIDR]", default_value = "", hide_default_value = true)]
    #[arg(group = STORED_ELSEWHERE)]
    pub service_cidr: String,
    /// Range of the pod IPs of this node, within --cluster-cidr (`up` only) [default: the range that the node already has,
    /// else the first free /24 (and /64) of --cluster-cidr, or a larger one for --max-pods]
    #[arg(long, value_name = "CIDR[,CIDR]", default_value = "", hide_default_value = true, value_parser = pod_cidr)]
    #[arg(group = STORED_ELSEWHERE)]
    pub pod_cidr: String,
}

/// Checks the pod range of a node.
fn pod_cidr(text: &str) -> Result<String, String> {
    if !text.is_empty() {
        sampan_api::dual_stack::of_node(text).map_err(|error| error.to_string())?;
    }
    Ok(text.to_owned())
}
