//! A container's request, and the two answers to it. Allocations are stored, so their format must stay readable.
use crate::topology::Ids;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Resource {
    Cpu,
    Memory,
    /// Pages of this size in bytes.
    HugePages(u64),
    /// The resource of a device plugin.
    Device(String),
}

impl Resource {
    pub fn is_memory(&self) -> bool {
        matches!(self, Resource::Memory | Resource::HugePages(_))
    }
}

/// Whole CPUs, bytes, or numbers of devices.
pub type Amounts = BTreeMap<Resource, u64>;

#[derive(Clone, Debug)]
pub struct Request {
    pub container: String,
    /// The container ends before the next one starts, which may then have its resources.
    pub is_init: bool,
    /// The resources that the policies pin. No amount is 0.
    pub amounts: Amounts,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Allocation {
    pub container: String,
    pub is_init: bool,
    /// The exclusive CPUs. Empty: the shared pool.
    pub cpus: Ids,
    /// The NUMA nodes of its memory. Empty: all.
    pub mems: Ids,
    /// Its memory and devices.
    pub claims: Vec<Claim>,
}

/// An amount from the pool on these NUMA nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    pub resource: Resource,
    pub nodes: Ids,
    pub amount: u64,
}

impl Allocation {
    /// Returns the bytes of each kind of memory.
    pub fn memory(&self) -> Amounts {
        let mut sums = Amounts::new();
        for claim in self.claims.iter().filter(|claim| claim.resource.is_memory()) {
            *sums.entry(claim.resource.clone()).or_default() += claim.amount;
        }
        sums
    }
}

/// Returns the most that a pod's containers have at a time. Each comes with `is_init`, in the order of their starts.
pub(crate) fn peak(containers: impl Iterator<Item = (bool, u64)>) -> u64 {
    let mut lasting = 0_u64;
    let mut most = 0;
    for (is_init, amount) in containers {
        let now = lasting.saturating_add(amount);
        most = now.max(most);
        lasting = if is_init { lasting } else { now };
    }
    most
}

/// Why a pod is rejected, in the kubelet's words.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("Resources cannot be allocated with Topology locality")]
    Topology,
    #[error("SMT Alignment Error: {0}")]
    Smt(String),
    #[error("Allocate failed due to {0}, which is unexpected")]
    Unexpected(String),
}

impl Refusal {
    pub fn reason(&self) -> &'static str {
        match self {
            Refusal::Topology => "TopologyAffinityError",
            Refusal::Smt(_) => "SMTAlignmentError",
            Refusal::Unexpected(_) => "UnexpectedAdmissionError",
        }
    }
}
