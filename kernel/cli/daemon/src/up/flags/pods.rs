//! The flags for the node's pods that are saved, or whose values the agent cannot parse. The others are its [`PodSettings`].
use super::marks::{OF_ONE_START, STORED_ELSEWHERE};
use crate::pod_limits::MAX_PODS;
use anyhow::Result;
use clap::Args;
use sampan_agent::PodSettings;
use sampan_printers::age;
use std::time::Duration;

#[derive(Debug, Args)]
pub struct PodArgs {
    /// Most pods on this node, up to 10,000; a new node gets a range of pod IPs that holds them [default: as at the last
    /// start, else 250]
    #[arg(long, value_name = "COUNT", conflicts_with = "no_agent", value_parser = clap::value_parser!(u32).range(MAX_PODS))]
    #[arg(group = STORED_ELSEWHERE)]
    pub max_pods: Option<u32>,
    #[command(flatten)]
    pub settings: PodSettings,
    /// Longest delay before the restart of a container that keeps ending, from 1s to 5m [default: 5m]
    #[arg(long, value_name = "TIME", conflicts_with = "no_agent", value_parser = restart_period)]
    pub max_container_restart_period: Option<Duration>,
    /// Keep the Secrets and tokens of the node's pods and the Secrets of Ingresses on its disk, unencrypted, for a start while
    /// no server answers; --store-secrets=false removes them [default: as at the last start, else false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(group = STORED_ELSEWHERE)]
    pub store_secrets: Option<bool>,
    /// Terminate the pods when this process ends
    #[arg(long)]
    #[arg(group = OF_ONE_START)]
    pub stop_pods: bool,
}

fn restart_period(text: &str) -> Result<Duration> {
    let period = age::parse_duration(text)?;
    anyhow::ensure!((1..=300).contains(&period.as_secs()), "expected 1s to 5m");
    Ok(period)
}
