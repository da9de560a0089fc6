//! The JSON of the kubelet's `stats/v1alpha1`. As there, a figure that was not measured is left out.
use crate::pressure::Pressure;
use serde::Serialize;

#[derive(Serialize)]
pub struct Summary<'a> {
    pub node: Node<'a>,
    pub pods: Vec<Pod<'a>>,
}

/// The fields that the node, pods and containers all have.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Usage<'a> {
    pub start_time: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu: Option<Cpu<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory: Option<Memory<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub io: Option<Io<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub swap: Option<Swap<'a>>,
}

#[derive(Serialize)]
pub struct Io<'a> {
    pub time: &'a str,
    pub psi: Pressure,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Swap<'a> {
    pub time: &'a str,
    pub swap_usage_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub swap_available_bytes: Option<u64>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Node<'a> {
    pub node_name: &'a str,
    #[serde(flatten)]
    pub usage: Usage<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub network: Option<Network<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fs: Option<Disk<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runtime: Option<Runtime<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rlimit: Option<Pids<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Runtime<'a> {
    pub image_fs: Disk<'a>,
}

#[derive(Serialize)]
pub struct Pids<'a> {
    pub time: &'a str,
    pub maxpid: u64,
    pub curproc: u64,
}

#[derive(Serialize)]
pub struct Pod<'a> {
    #[serde(rename = "podRef")]
    pub reference: PodReference<'a>,
    #[serde(flatten)]
    pub usage: Usage<'a>,
    pub containers: Vec<Container<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub network: Option<Network<'a>>,
    #[serde(rename = "ephemeral-storage", skip_serializing_if = "Option::is_none")]
    pub ephemeral_storage: Option<Disk<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume: Option<Vec<Volume<'a>>>,
}

#[derive(Serialize)]
pub struct PodReference<'a> {
    pub name: &'a str,
    pub namespace: &'a str,
    pub uid: &'a str,
}

#[derive(Serialize)]
pub struct Container<'a> {
    pub name: &'a str,
    #[serde(flatten)]
    pub usage: Usage<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rootfs: Option<Disk<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub logs: Option<Disk<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Cpu<'a> {
    pub time: &'a str,
    pub usage_nano_cores: u64,
    pub usage_core_nano_seconds: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub psi: Option<Pressure>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Memory<'a> {
    pub time: &'a str,
    pub working_set_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub available_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usage_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rss_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub page_faults: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub major_page_faults: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub psi: Option<Pressure>,
}

#[derive(Serialize)]
pub struct Network<'a> {
    pub time: &'a str,
    #[serde(flatten)]
    pub default: Interface,
    pub interfaces: [Interface; 1],
}

#[derive(Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Interface {
    pub name: String,
    pub rx_bytes: u64,
    pub rx_errors: u64,
    pub tx_bytes: u64,
    pub tx_errors: u64,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Disk<'a> {
    pub time: &'a str,
    pub available_bytes: u64,
    pub capacity_bytes: u64,
    pub used_bytes: u64,
    pub inodes: u64,
    pub inodes_free: u64,
    pub inodes_used: u64,
}

#[derive(Serialize)]
pub struct Volume<'a> {
    pub name: &'a str,
    #[serde(rename = "pvcRef")]
    pub claim: ClaimReference<'a>,
    #[serde(flatten)]
    pub disk: Disk<'a>,
}

#[derive(Serialize)]
pub struct ClaimReference<'a> {
    pub name: String,
    pub namespace: &'a str,
}
