//! The flags of a server for the cluster's state.
use clap::Parser;
use sampan_replica::DEFAULT_QUOTA;
use sampan_server::{NODE_GRACE, PodGcConfig, ServerConfig};
use std::time::Duration;

/// Minimum quota: the built-in plugins alone need almost this much. Bytes.
const MIN_QUOTA: u64 = 64 << 20;

#[derive(Clone, Debug, Parser)]
pub struct ServerSettings {
    /// Size of the cluster's state at which the server rejects new objects [default: 8Gi]
    #[arg(long, value_name = "SIZE", value_parser = size)]
    pub quota: Option<u64>,
    /// Seconds that a node may be unresponsive before it is marked unhealthy
    #[arg(long, value_name = "SECONDS", default_value_t = NODE_GRACE.as_secs(), value_parser = clap::value_parser!(u64).range(1..=86_400))]
    node_monitor_grace_period: u64,
    /// Number of terminated pods above which the oldest are deleted; 0 keeps all
    #[arg(long, value_name = "COUNT", default_value_t = PodGcConfig::default().threshold)]
    terminated_pod_gc_threshold: usize,
    /// Continue with this server alone, after the permanent loss of a majority of the servers (`up` only)
    #[arg(long)]
    pub force_new_cluster: bool,
    /// Continue with the records before the damage, if the only server's log or checkpoint is damaged (`up` only)
    #[arg(long)]
    pub repair: bool,
}

impl Default for ServerSettings {
    fn default() -> Self {
        Self::parse_from(["up"])
    }
}

impl ServerSettings {
    pub fn quota_bytes(&self) -> u64 {
        self.quota.unwrap_or(DEFAULT_QUOTA)
    }

    pub fn apply_to(&self, config: &mut ServerConfig) {
        config.quota_bytes = self.quota_bytes();
        config.node_grace = Duration::from_secs(self.node_monitor_grace_period);
        config.pod_gc.threshold = self.terminated_pod_gc_threshold;
        config.alone = self.force_new_cluster;
        config.repair = self.repair;
    }
}

/// Parses a size in Kubernetes' notation.
fn size(text: &str) -> Result<u64, String> {
    let bytes = sampan_api::quantity::units(text).map_err(|error| error.to_string())?;
    let bytes = u64::try_from(bytes).ok().filter(|bytes| *bytes >= MIN_QUOTA);
    bytes.ok_or_else(|| format!("must be at least {}Mi", MIN_QUOTA >> 20))
}
