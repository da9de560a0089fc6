//! The kubelet's flags for reserved resources, exclusive CPUs, NUMA nodes and swap.
use anyhow::{Context, Result, ensure};
use clap::Args;
use sampan_agent::resource_config::{ResourceConfig, SwapBehavior, memory_resource};
use sampan_api::quantity;
use sampan_devices::topology::{Amounts, CpuPolicy, Ids, MemoryPolicy, Policies, Scope, TopologyPolicy, ids};
use sampan_printers::age;
use serde::de::DeserializeOwned;

#[derive(Clone, Debug, Args)]
pub struct ResourceArgs {
    /// Resources of the system that pods cannot request, as in 'cpu=500m,memory=1Gi,ephemeral-storage=5Gi'
    #[arg(long, value_name = "NAME=AMOUNT", value_delimiter = ',', value_parser = reserved)]
    system_reserved: Vec<(String, String)>,
    /// Resources of Sampan itself, in addition to --system-reserved
    #[arg(long, value_name = "NAME=AMOUNT", value_delimiter = ',', value_parser = reserved)]
    kube_reserved: Vec<(String, String)>,
    /// CPUs that no container gets for itself, as in '0-1,8'; they replace the cpu of --system-reserved and --kube-reserved
    #[arg(long, value_name = "LIST", value_parser = cpu_list)]
    reserved_cpus: Option<Ids>,
    /// Memory of NUMA nodes that pods cannot request, as in '0:memory=1Gi,hugepages-2Mi=8Mi;1:memory=1Gi'
    #[arg(long, value_name = "NODE:AMOUNTS", value_delimiter = ';', value_parser = reserved_memory)]
    reserved_memory: Vec<(u32, Amounts)>,
    /// With `static`, containers of Guaranteed pods that request whole CPUs get them for themselves [default: none]
    #[arg(long, value_name = "POLICY", value_parser = variant::<CpuPolicy>)]
    cpu_manager_policy: Option<CpuPolicy>,
    /// Any of full-pcpus-only, strict-cpu-reservation, distribute-cpus-across-numa and prefer-align-cpus-by-uncorecache
    #[arg(long, value_name = "OPTION=BOOL", value_delimiter = ',', value_parser = pair)]
    cpu_manager_policy_options: Vec<(String, String)>,
    /// With `Static`, containers of Guaranteed pods get their memory from the fewest NUMA nodes [default: None]
    #[arg(long, value_name = "POLICY", value_parser = variant::<MemoryPolicy>)]
    memory_manager_policy: Option<MemoryPolicy>,
    /// Align CPUs, memory and devices by NUMA node: best-effort, restricted or single-numa-node [default: none]
    #[arg(long, value_name = "POLICY", value_parser = variant::<TopologyPolicy>)]
    topology_manager_policy: Option<TopologyPolicy>,
    /// Align each `container`, or each `pod` as a whole [default: container]
    #[arg(long, value_name = "SCOPE", value_parser = variant::<Scope>)]
    topology_manager_scope: Option<Scope>,
    /// Any of prefer-closest-numa-nodes=true and max-allowable-numa-nodes=COUNT
    #[arg(long, value_name = "OPTION=VALUE", value_delimiter = ',', value_parser = pair)]
    topology_manager_policy_options: Vec<(String, String)>,
    /// Period in which CPU limits are enforced, from 1ms to 1s [default: 100ms]
    #[arg(long, value_name = "TIME", value_parser = period)]
    cpu_cfs_quota_period: Option<u64>,
    /// With `LimitedSwap`, containers of Burstable pods get swap in proportion to their requests [default: NoSwap]
    #[arg(long, value_name = "BEHAVIOR", value_parser = variant::<SwapBehavior>)]
    swap_behavior: Option<SwapBehavior>,
}

impl ResourceArgs {
    /// Returns a warning if the period is shorter than the default, which raises the lowest CPU limit.
    pub fn warning(&self) -> Option<String> {
        let period = self.cpu_cfs_quota_period.filter(|micros| *micros < 100_000)?;
        let least = 1_000_000 / period;
        Some(format!(
            "with this --cpu-cfs-quota-period, CPU limits below {least}m act as {least}m: Linux has no quota below 1ms"
        ))
    }

    pub fn config(self) -> Result<ResourceConfig> {
        let count = self.reserved_memory.len();
        let config = ResourceConfig {
            policies: Policies {
                cpu: self.cpu_manager_policy.unwrap_or_default(),
                cpu_options: self.cpu_manager_policy_options.into_iter().collect(),
                memory: self.memory_manager_policy.unwrap_or_default(),
                topology: self.topology_manager_policy.unwrap_or_default(),
                topology_options: self.topology_manager_policy_options.into_iter().collect(),
                scope: self.topology_manager_scope.unwrap_or_default(),
                reserved_cpus: self.reserved_cpus.unwrap_or_default(),
                reserved_memory: self.reserved_memory.into_iter().collect(),
            },
            system_reserved: self.system_reserved.into_iter().collect(),
            kube_reserved: self.kube_reserved.into_iter().collect(),
            cpu_period: self.cpu_cfs_quota_period,
            swap: self.swap_behavior.unwrap_or_default(),
        };
        ensure!(
            config.policies.reserved_memory.len() == count,
            "--reserved-memory names a NUMA node twice"
        );
        config.policies.check(config.reserved_cpu_count())?;
        Ok(config)
    }
}

fn variant<T: DeserializeOwned>(text: &str) -> serde_json::Result<T> {
    serde_json::from_value(text.into())
}

fn pair(text: &str) -> Result<(String, String)> {
    let (name, value) = text.split_once('=').context("expected NAME=VALUE")?;
    Ok((name.trim().to_owned(), value.trim().to_owned()))
}

fn amount(name: &str, text: &str) -> Result<u64> {
    if let Some(number) = text.strip_suffix('m') {
        ensure!(name == "cpu", "m means thousandths of a byte: did you mean {number}Mi?");
    }
    ensure!(!text.starts_with('-'), "an amount cannot be negative");
    Ok(quantity::units(text)?.unsigned_abs())
}

fn reserved(text: &str) -> Result<(String, String)> {
    let (name, value) = pair(text)?;
    ensure!(
        ["cpu", "memory", "ephemeral-storage"].contains(&name.as_str()),
        "expected cpu, memory or ephemeral-storage"
    );
    amount(&name, &value).map(|_| (name, value))
}

fn cpu_list(text: &str) -> Result<Ids> {
    ids::parse(text).context("expected numbers and ranges, as in 0-1,8")
}

fn reserved_memory(text: &str) -> Result<(u32, Amounts)> {
    let (node, list) = text
        .split_once(':')
        .context("expected a NUMA node first, as in 0:memory=1Gi")?;
    let amounts = list.split(',').map(|one| {
        let (name, value) = pair(one)?;
        Ok((
            memory_resource(&name).context("expected memory or hugepages-SIZE")?,
            amount(&name, &value)?,
        ))
    });
    Ok((node.trim().parse()?, amounts.collect::<Result<_>>()?))
}

/// Returns microseconds.
fn period(text: &str) -> Result<u64> {
    let micros = age::parse_duration(text)?.as_micros();
    ensure!((1000..=1_000_000).contains(&micros), "expected 1ms to 1s");
    Ok(micros as u64)
}
