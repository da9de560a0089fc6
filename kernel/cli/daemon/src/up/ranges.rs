//! IP ranges of the cluster and of this node's pods, from flags or from the join.
use super::{Settings, data_dir};
use anyhow::{Error, Result, bail};
use sampan_api::dual_stack::{self, ClusterRanges};
use sampan_server::enroll::Enrolled;

/// Parses the ranges of the flags; `None` if neither is set.
pub fn parse(pods: &str, services: &str) -> Result<Option<ClusterRanges>> {
    if pods.is_empty() && services.is_empty() {
        return Ok(None);
    }
    ClusterRanges::read(pods, services).map(Some).map_err(Error::msg)
}

/// Checks the ranges before a cluster is created with them.
pub fn check(settings: &Settings) -> Result<()> {
    // An existing cluster has stored its ranges.
    let is_new = !data_dir::has_cluster(&settings.data);
    let ranges = settings.ranges.or(is_new.then(ClusterRanges::default));
    let Some(ranges) = ranges.filter(|_| settings.agent && !settings.rootless) else {
        return Ok(());
    };
    sampan_network::interfaces::check_service_range(ranges.services).map_err(Error::msg)?;
    if ranges.is_dual() {
        sampan_network::interfaces::has_ipv6().map_err(Error::msg)?;
    }
    match settings.pod_cidr.as_str() {
        "" => Ok(()),
        pods => dual_stack::of_node(pods)
            .and_then(|pods| ranges.admits(pods))
            .map_err(Error::msg),
    }
}

/// Returns the ranges of the joined cluster, and fails if the flags ask for others.
pub fn of_joined(flags: Option<ClusterRanges>, enrolled: &Enrolled) -> Result<ClusterRanges> {
    let ranges = enrolled.ranges().map_err(Error::msg)?;
    sampan_state::ranges::check(&flags.unwrap_or(ranges), &ranges).map_err(Error::msg)?;
    Ok(ranges)
}

/// Checks that `--pod-cidr` is unset or equals the range that the servers assigned.
pub fn check_pod_cidr(flag: &str, enrolled: &Enrolled) -> Result<()> {
    if flag.is_empty() || dual_stack::of_node(flag) == dual_stack::of_node(&enrolled.pod_cidr) {
        return Ok(());
    }
    bail!(
        "--pod-cidr {flag} does not match this node's range: the servers of cluster \"{}\" assigned {}. Omit \
         --pod-cidr",
        enrolled.cluster_name,
        enrolled.pod_cidr
    )
}
