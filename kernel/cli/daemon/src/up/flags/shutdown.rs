//! The flags with the grace periods of pods at a shutdown.
use anyhow::{Context, Result};
use clap::Args;
use sampan_agent::ShutdownPeriods;
use sampan_printers::age::parse_duration;
use std::time::Duration;

#[derive(Debug, Args)]
pub struct ShutdownArgs {
    /// Longest grace period of pods at a shutdown of the host, and with --stop-pods [default: each pod's own]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    shutdown_grace_period: Option<Duration>,
    /// Part of --shutdown-grace-period for critical pods, which then stop after all others
    #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "shutdown_grace_period")]
    shutdown_grace_period_critical_pods: Option<Duration>,
    /// Stop pods in stages, from the lowest priority on, with these longest grace periods, as in '0=60s,100000=10s'
    #[arg(long, value_name = "PRIORITY=TIME", value_delimiter = ',', value_parser = stage, allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["shutdown_grace_period", "shutdown_grace_period_critical_pods"])]
    shutdown_grace_period_by_pod_priority: Vec<(i32, Duration)>,
}

fn stage(text: &str) -> Result<(i32, Duration)> {
    let (priority, period) = text.split_once('=').context("expected PRIORITY=TIME, as in 1000=30s")?;
    let priority = priority
        .trim()
        .parse::<i32>()
        .context("expected the value of a PriorityClass, as in 1000=30s")?;
    Ok((priority, parse_duration(period)?))
}

impl ShutdownArgs {
    pub fn warning(&self) -> Option<String> {
        let text = "--shutdown-grace-period-critical-pods takes all of --shutdown-grace-period, so other pods get no time \
                    to stop: shorten it";
        (self.shutdown_grace_period_critical_pods? == self.shutdown_grace_period?).then(|| text.to_owned())
    }

    pub fn periods(self) -> Result<ShutdownPeriods> {
        let whole = self.shutdown_grace_period.unwrap_or(Duration::MAX);
        match self.shutdown_grace_period_critical_pods {
            Some(critical) => ShutdownPeriods::with_critical(whole, critical)
                .context("--shutdown-grace-period-critical-pods must not be longer than --shutdown-grace-period"),
            None if self.shutdown_grace_period_by_pod_priority.is_empty() => Ok(whole.into()),
            None => ShutdownPeriods::by_priority(self.shutdown_grace_period_by_pod_priority)
                .context("--shutdown-grace-period-by-pod-priority names a priority twice"),
        }
    }
}
