//! Admits pods, and keeps their allocations.
use crate::topology::{
    Allocation, Amounts, CpuPolicy, Ids, Machine, MemoryPolicy, Policies, PolicyError, Pool, Pools, Refusal, Request,
    Resource, Scope, TopologyPolicy, align, cpus, policies::Options, request::peak,
};
use std::collections::BTreeMap;

#[derive(Clone, Debug)]
pub struct Allocator {
    machine: Machine,
    policies: Policies,
    options: Options,
    reserved: Ids,
    pods: BTreeMap<String, Vec<Allocation>>,
}

impl Allocator {
    /// Without [`Policies::reserved_cpus`] it reserves `reserved_count` CPUs of the lowest cores.
    ///
    /// # Errors
    /// If the policies contradict each other or the machine.
    pub fn new(machine: Machine, policies: Policies, reserved_count: usize) -> Result<Self, PolicyError> {
        policies.check(reserved_count)?;
        policies.check_machine(&machine)?;
        let mut reserved = policies.reserved_cpus.clone();
        if reserved.is_empty() {
            reserved.extend(machine.cores.iter().flatten().take(reserved_count));
        }
        Ok(Allocator {
            options: policies.options()?,
            machine,
            policies,
            reserved,
            pods: BTreeMap::new(),
        })
    }

    pub fn machine(&self) -> &Machine {
        &self.machine
    }

    /// Returns the allocations by the uid of their pod.
    pub fn pods(&self) -> &BTreeMap<String, Vec<Allocation>> {
        &self.pods
    }

    pub fn get(&self, pod: &str, container: &str) -> Option<&Allocation> {
        self.pods.get(pod)?.iter().find(|one| one.container == container)
    }

    pub fn exclusive_cpus(&self) -> Ids {
        self.pods
            .values()
            .flatten()
            .flat_map(|one| &one.cpus)
            .copied()
            .collect()
    }

    /// Returns the CPUs of the containers that have none of their own. A cpuset cannot be empty, so even strictly reserved
    /// CPUs serve while all others are exclusive.
    pub fn shared_cpus(&self) -> Ids {
        let shared = &self.machine.cpus - &self.exclusive_cpus();
        let strict = Some(&shared - &self.reserved);
        strict
            .filter(|strict| self.options.strict_reservation && !strict.is_empty())
            .unwrap_or(shared)
    }

    /// Returns the CPUs that can be exclusive.
    pub fn allocatable_cpus(&self) -> Ids {
        match self.policies.cpu {
            CpuPolicy::None => Ids::new(),
            CpuPolicy::Static => &self.machine.cpus - &self.reserved,
        }
    }

    /// Returns the memory that can be pinned, as on an empty machine.
    pub fn allocatable_memory(&self) -> Pools {
        let mut pools = Pools::new();
        for (id, node) in self
            .machine
            .nodes
            .iter()
            .filter(|_| self.policies.memory == MemoryPolicy::Static)
        {
            for (resource, amount) in &node.memory {
                let reserved = self.policies.reserved_memory.get(id).and_then(|all| all.get(resource));
                let total = amount - reserved.unwrap_or(&0);
                pools.entry(resource.clone()).or_default().push(Pool {
                    nodes: [*id].into(),
                    total,
                    free: total,
                });
            }
        }
        pools
    }

    /// Allocates for a pod's containers, which are in the order of their starts. `devices` has the pools of the requested
    /// devices; claims are not yet subtracted from them.
    ///
    /// # Errors
    /// If the policies reject the pod. Nothing has changed then.
    pub fn admit(&mut self, pod: &str, requests: &[Request], devices: &Pools) -> Result<(), Refusal> {
        let mut of_pod = None;
        if self.policies.scope == Scope::Pod {
            let all = requests.iter().flat_map(|one| one.amounts.keys()).map(|resource| {
                let amounts = requests
                    .iter()
                    .map(|one| (one.is_init, one.amounts.get(resource).copied().unwrap_or(0)));
                (resource.clone(), peak(amounts))
            });
            of_pod = self.align(&all.collect(), &self.pools(&[], devices), &[])?;
        }
        let mut own = Vec::new();
        for request in requests {
            let pools = self.pools(&own, devices);
            let nodes = match &of_pod {
                Some(nodes) => Some(nodes.clone()),
                None => self.align(&request.amounts, &pools, &own)?,
            };
            own.push(self.allocate(request, nodes.as_ref(), &pools, &own)?);
        }
        self.pods.insert(pod.to_owned(), own);
        Ok(())
    }

    /// Takes over the stored allocations of a pod, if their CPUs and memory are still requested and allocatable.
    pub fn restore(&mut self, pod: &str, requests: &[Request], stored: Vec<Allocation>) -> bool {
        let free = self.free_cpus(&[]);
        let pools = self.pools(&[], &Pools::new());
        let is_valid = |(request, one): (&Request, &Allocation)| {
            let has_room = one
                .claims
                .iter()
                .filter(|claim| claim.resource.is_memory())
                .all(|claim| {
                    let mut all = pools.get(&claim.resource).into_iter().flatten();
                    all.any(|pool| pool.nodes == claim.nodes && pool.free >= claimed(&stored, &claim.resource, pool))
                });
            (cpu_count(request), memory(&request.amounts)) == (one.cpus.len(), one.memory())
                && one.cpus.is_subset(&free)
                && one.mems.is_subset(&self.machine.mems)
                && has_room
        };
        let is_kept = requests.len() == stored.len() && requests.iter().zip(&stored).all(is_valid);
        self.pods.extend(is_kept.then(|| (pod.to_owned(), stored)));
        is_kept
    }

    /// Returns whether the pod had allocations.
    pub fn release(&mut self, pod: &str) -> bool {
        self.pods.remove(pod).is_some()
    }

    /// Here and below, `own` has the allocations of the earlier containers of the pod that is being admitted.
    fn free_cpus(&self, own: &[Allocation]) -> Ids {
        let free = &(&self.allocatable_cpus() - &self.exclusive_cpus()) - &cpus_of(own, false);
        if self.options.whole_cores {
            self.machine.whole_cores(&free)
        } else {
            free
        }
    }

    fn pools(&self, own: &[Allocation], devices: &Pools) -> Pools {
        let mut pools = self.allocatable_memory();
        pools.extend(devices.clone());
        let lasting = Vec::from_iter(own.iter().filter(|one| !one.is_init).cloned());
        for (resource, pools) in &mut pools {
            for pool in pools {
                let used = self
                    .pods
                    .values()
                    .chain([&lasting])
                    .map(|pod| claimed(pod, resource, pool));
                pool.free = pool.free.saturating_sub(used.sum());
            }
        }
        let free = self.free_cpus(own);
        let of_cpus = self.machine.nodes.iter().map(|(id, node)| Pool {
            nodes: [*id].into(),
            total: node.cpus.len() as u64,
            free: node.cpus.intersection(&free).count() as u64,
        });
        pools.insert(Resource::Cpu, of_cpus.collect());
        pools
    }

    /// Applies the topology policy. `None`: each resource is allocated by itself.
    fn align(&self, wanted: &Amounts, pools: &Pools, own: &[Allocation]) -> Result<Option<Ids>, Refusal> {
        let mut wanted = wanted.clone();
        wanted.retain(|resource, _| has_topology(resource, pools));
        if self.policies.topology == TopologyPolicy::None || wanted.is_empty() {
            return Ok(None);
        }
        match (self.policies.topology, self.best_nodes(&wanted, pools, own)) {
            (TopologyPolicy::BestEffort, best) => Ok(best),
            (TopologyPolicy::Restricted, Some(best)) if align::is_preferred(&best, &wanted, pools) => Ok(Some(best)),
            (TopologyPolicy::SingleNumaNode, Some(best)) if best.len() == 1 => Ok(Some(best)),
            _ => Err(Refusal::Topology),
        }
    }

    fn best_nodes(&self, wanted: &Amounts, pools: &Pools, own: &[Allocation]) -> Option<Ids> {
        // Linux spreads a container's memory over its NUMA nodes at will, so only equal or disjoint sets can be accounted.
        let allows = |nodes: &Ids| {
            let mems = nodes & &self.machine.mems;
            let mut all = self.pods.values().flatten().chain(own);
            !wanted.keys().any(Resource::is_memory) || all.all(|one| one.mems == mems || one.mems.is_disjoint(&mems))
        };
        // The scheduler expects that the resources of init containers are used again.
        let is_left = |init: &Allocation, nodes: &Ids| {
            !init.cpus.is_subset(&self.machine.cpus_of(nodes))
                || init.claims.iter().any(|one| one.nodes.is_disjoint(nodes))
        };
        align::narrowest(wanted, pools, |pool| pool.free, allows)
            .into_iter()
            .min_by_key(|nodes| {
                let left = own.iter().filter(|one| one.is_init && is_left(one, nodes)).count();
                (left, self.options.closest.then(|| self.machine.distance(nodes)))
            })
    }

    fn allocate(
        &self,
        request: &Request,
        nodes: Option<&Ids>,
        pools: &Pools,
        own: &[Allocation],
    ) -> Result<Allocation, Refusal> {
        let cpus = self.choose_cpus(cpu_count(request), nodes, own)?;
        let memory = memory(&request.amounts);

        let mut mems = Ids::new();
        let mut claims = Vec::new();
        if !memory.is_empty() {
            let lack = "[memorymanager] failed to get the default NUMA affinity, no NUMA nodes with enough memory is available";
            let found = nodes.cloned().or_else(|| self.best_nodes(&memory, pools, own));
            mems = &found.ok_or_else(|| Refusal::Unexpected(lack.to_owned()))? & &self.machine.mems;
        }

        for (resource, amount) in &request.amounts {
            claims.extend(match (resource, nodes) {
                (Resource::Cpu, _) | (Resource::Device(_), None) => continue,
                (Resource::Device(_), Some(nodes)) => align::claim(resource, *amount, pools, nodes),
                _ => align::claim(resource, *amount, pools, &mems),
            });
        }

        Ok(Allocation {
            container: request.container.clone(),
            is_init: request.is_init,
            cpus,
            mems,
            claims,
        })
    }

    fn choose_cpus(&self, count: usize, nodes: Option<&Ids>, own: &[Allocation]) -> Result<Ids, Refusal> {
        let mut free = self.free_cpus(own);
        let threads = self.machine.threads_per_core();
        let available = free.len();
        if self.options.whole_cores && !count.is_multiple_of(threads) {
            return Err(Refusal::Smt(format!(
                "requested {count} cpus not multiple cpus per core = {threads}"
            )));
        }
        if self.options.whole_cores && count > available {
            return Err(Refusal::Smt(format!(
                "not enough free physical CPUs: available physical CPUs = {available}, requested CPUs = {count}, CPUs per \
                 core = {threads}"
            )));
        }
        if count > available {
            return Err(Refusal::Unexpected(format!(
                "not enough cpus available to satisfy request: requested={count}, available={available}"
            )));
        }
        if let Some(nodes) = nodes {
            free = &free & &self.machine.cpus_of(nodes);
        }
        let choose = |free: Ids, count| cpus::choose(&self.machine, self.options, &free, count);
        let reused = choose(&free & &cpus_of(own, true), count);
        Ok(&reused | &choose(&free - &reused, count - reused.len()))
    }
}

/// Returns `false` for devices whose plugin names no NUMA nodes. A plugin that has listed none yet may still do so.
fn has_topology(resource: &Resource, pools: &Pools) -> bool {
    pools
        .get(resource)
        .is_none_or(|all| all.is_empty() || all.iter().any(|pool| !pool.nodes.is_empty()))
}

fn claimed(pod: &[Allocation], resource: &Resource, pool: &Pool) -> u64 {
    peak(pod.iter().map(|one| {
        let claims = one
            .claims
            .iter()
            .filter(|claim| claim.resource == *resource && claim.nodes == pool.nodes);
        (one.is_init, claims.map(|claim| claim.amount).sum())
    }))
}

fn cpus_of(pod: &[Allocation], is_init: bool) -> Ids {
    pod.iter()
        .filter(|one| one.is_init == is_init)
        .flat_map(|one| &one.cpus)
        .copied()
        .collect()
}

fn cpu_count(request: &Request) -> usize {
    request.amounts.get(&Resource::Cpu).map_or(0, |count| *count as usize)
}

fn memory(amounts: &Amounts) -> Amounts {
    amounts
        .clone()
        .into_iter()
        .filter(|(resource, _)| resource.is_memory())
        .collect()
}
