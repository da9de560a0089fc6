//! The policies and their options, with the kubelet's names.
use crate::topology::{Amounts, Ids, Machine, ids};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, str::FromStr};

/// The default and the minimum of `max-allowable-numa-nodes`.
const MAX_NUMA_NODES: usize = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CpuPolicy {
    #[default]
    None,
    Static,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemoryPolicy {
    #[default]
    None,
    Static,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TopologyPolicy {
    #[default]
    None,
    BestEffort,
    Restricted,
    SingleNumaNode,
}

/// The unit whose resources are aligned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Scope {
    #[default]
    Container,
    Pod,
}

#[derive(Clone, Debug, Default)]
pub struct Policies {
    pub cpu: CpuPolicy,
    pub cpu_options: BTreeMap<String, String>,
    pub memory: MemoryPolicy,
    pub topology: TopologyPolicy,
    pub topology_options: BTreeMap<String, String>,
    pub scope: Scope,
    pub reserved_cpus: Ids,
    /// By NUMA node.
    pub reserved_memory: BTreeMap<u32, Amounts>,
}

/// The policies contradict each other or the machine. The text names the flag.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct PolicyError(pub String);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Options {
    pub whole_cores: bool,
    pub distribute: bool,
    pub strict_reservation: bool,
    pub by_cache: bool,
    pub closest: bool,
    max_nodes: Option<usize>,
}

fn require(holds: bool, message: &str) -> Result<(), PolicyError> {
    holds.then_some(()).ok_or_else(|| PolicyError(message.to_owned()))
}

fn value<T: FromStr<Err: std::fmt::Display>>(name: &str, text: &str) -> Result<T, PolicyError> {
    text.to_lowercase()
        .parse()
        .map_err(|error| PolicyError(format!("bad value for option \"{name}\": {error}")))
}

impl Policies {
    /// Returns whether any policy differs from its default.
    pub fn are_active(&self) -> bool {
        (self.cpu, self.memory, self.topology) != Default::default()
    }

    /// Checks all that does not depend on the machine. `reserved_count` is the number of CPUs for the system.
    ///
    /// # Errors
    /// The first mistake.
    pub fn check(&self, reserved_count: usize) -> Result<(), PolicyError> {
        let options = self.options()?;
        let is_static = self.cpu == CpuPolicy::Static;
        require(
            is_static || self.cpu_options.is_empty(),
            "--cpu-manager-policy-options needs --cpu-manager-policy static",
        )?;
        require(
            !is_static || reserved_count > 0,
            "--cpu-manager-policy static needs --reserved-cpus, or cpu in --system-reserved or --kube-reserved",
        )?;
        require(
            !(options.by_cache && options.distribute),
            "the options prefer-align-cpus-by-uncorecache and distribute-cpus-across-numa exclude each other",
        )?;
        require(
            self.memory == MemoryPolicy::None || !self.reserved_memory.is_empty(),
            "--memory-manager-policy Static needs --reserved-memory, as in 0:memory=1Gi",
        )?;
        require(
            self.topology != TopologyPolicy::None || self.topology_options.is_empty() && self.scope == Scope::Container,
            "the topology manager's scope and options need a --topology-manager-policy",
        )?;
        require(
            options.max_nodes.is_none_or(|most| most >= MAX_NUMA_NODES),
            "max-allowable-numa-nodes must be at least 8",
        )
    }

    /// Checks that a machine has the reserved CPUs and memory, and not too many NUMA nodes.
    ///
    /// # Errors
    /// The first mistake.
    pub fn check_machine(&self, machine: &Machine) -> Result<(), PolicyError> {
        let message = format!(
            "--reserved-cpus must be among this node's CPUs, {}",
            ids::format(&machine.cpus)
        );
        require(self.reserved_cpus.is_subset(&machine.cpus), &message)?;
        for (id, reserved) in &self.reserved_memory {
            let has =
                |(resource, amount)| machine.nodes.get(id).and_then(|node| node.memory.get(resource)) >= Some(amount);
            require(
                reserved.iter().all(has),
                &format!("--reserved-memory: the NUMA node {id} does not exist, or has less"),
            )?;
        }
        let count = machine.nodes.len();
        require(
            self.topology == TopologyPolicy::None || count <= self.options()?.max_nodes.unwrap_or(MAX_NUMA_NODES),
            &format!("this machine needs --topology-manager-policy-options max-allowable-numa-nodes={count}"),
        )
    }

    pub(crate) fn options(&self) -> Result<Options, PolicyError> {
        let mut options = Options::default();
        let unknown = |of: &str, name: &str| {
            Err(PolicyError(format!(
                "--{of}-manager-policy-options has no option \"{name}\": see `sampan up --help`"
            )))
        };
        for (name, text) in &self.cpu_options {
            match name.as_str() {
                "full-pcpus-only" => options.whole_cores = value(name, text)?,
                "distribute-cpus-across-numa" => options.distribute = value(name, text)?,
                "strict-cpu-reservation" => options.strict_reservation = value(name, text)?,
                "prefer-align-cpus-by-uncorecache" => options.by_cache = value(name, text)?,
                _ => return unknown("cpu", name),
            }
        }
        for (name, text) in &self.topology_options {
            match name.as_str() {
                "prefer-closest-numa-nodes" => options.closest = value(name, text)?,
                "max-allowable-numa-nodes" => options.max_nodes = Some(value(name, text)?),
                _ => return unknown("topology", name),
            }
        }
        Ok(options)
    }
}
