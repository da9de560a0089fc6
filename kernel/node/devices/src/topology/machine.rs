//! Reads a machine's cores, caches, sockets and NUMA nodes from sysfs.
use crate::topology::{Amounts, Ids, Resource, ids};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

/// The CPUs of each core, cache, socket or NUMA node.
pub(crate) type Groups = BTreeSet<Ids>;

#[derive(Clone, Debug, Default)]
pub struct Machine {
    pub cpus: Ids,
    /// The NUMA nodes that have memory.
    pub mems: Ids,
    pub(crate) cores: Groups,
    /// The caches of level 3.
    pub(crate) caches: Groups,
    pub(crate) sockets: Groups,
    pub(crate) nodes: BTreeMap<u32, NumaNode>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct NumaNode {
    pub cpus: Ids,
    pub memory: Amounts,
    pub distances: BTreeMap<u32, u64>,
}

fn text(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

fn list(path: &Path) -> Ids {
    ids::parse(&text(path)).unwrap_or_default()
}

impl Machine {
    /// Reads all that is online, which needs no cgroups.
    pub fn read_online(root: &Path) -> Machine {
        let [cpus, mems] = ["cpu", "node"].map(|kind| list(&root.join(format!("sys/devices/system/{kind}/online"))));
        Machine::read(root, cpus, mems)
    }

    /// Reads the part of a machine that pods may use from `/sys` and `/proc` below `root`. A kernel without NUMA has one node.
    pub fn read(root: &Path, cpus: Ids, mems: Ids) -> Machine {
        let system = root.join("sys/devices/system");
        let groups = |file: &str| {
            let of = |cpu: &u32| &(&list(&system.join(format!("cpu/cpu{cpu}/{file}"))) & &cpus) | &Ids::from([*cpu]);
            cpus.iter().map(of).collect::<Groups>()
        };

        let online = list(&system.join("node/online"));
        let mut nodes = BTreeMap::<u32, NumaNode>::new();
        for id in &online {
            let dir = system.join(format!("node/node{id}"));
            let node = nodes.entry(*id).or_default();
            let distances = text(&dir.join("distance"));
            let distances = distances.split_whitespace().filter_map(|one| one.parse().ok());
            node.distances = online.iter().copied().zip(distances).collect();
            node.cpus = &list(&dir.join("cpulist")) & &cpus;
            if mems.contains(id) {
                node.memory = memory(&dir, &dir);
            }
        }

        if online.is_empty() {
            let node = nodes.entry(0).or_default();
            (node.cpus, node.memory) = (cpus.clone(), memory(&root.join("proc"), &root.join("sys/kernel/mm")));
        }

        Machine {
            cores: groups("topology/thread_siblings_list"),
            caches: groups("cache/index3/shared_cpu_list"),
            sockets: groups("topology/core_siblings_list"),
            nodes,
            cpus,
            mems,
        }
    }

    pub(crate) fn threads_per_core(&self) -> usize {
        self.cores.iter().map(Ids::len).max().unwrap_or(1)
    }

    /// Returns the CPUs of the cores that lie within `free` and have the full number of threads.
    pub(crate) fn whole_cores(&self, free: &Ids) -> Ids {
        let threads = self.threads_per_core();
        let whole = self
            .cores
            .iter()
            .filter(|core| core.len() == threads && core.is_subset(free));
        whole.flatten().copied().collect()
    }

    pub(crate) fn cpus_of(&self, nodes: &Ids) -> Ids {
        nodes
            .iter()
            .filter_map(|id| self.nodes.get(id))
            .flat_map(|node| &node.cpus)
            .copied()
            .collect()
    }

    /// Returns the sum of the distances between all pairs of NUMA nodes.
    pub(crate) fn distance(&self, nodes: &Ids) -> u64 {
        let known = nodes.iter().filter_map(|id| self.nodes.get(id));
        known
            .flat_map(|from| nodes.iter().filter_map(|to| from.distances.get(to)))
            .sum()
    }
}

/// Reads `meminfo` in one directory and `hugepages` in the other.
fn memory(info_dir: &Path, pages_dir: &Path) -> Amounts {
    let entries = fs::read_dir(pages_dir.join("hugepages"))
        .into_iter()
        .flatten()
        .flatten();
    let pages = entries.filter_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        let size = name
            .strip_prefix("hugepages-")?
            .strip_suffix("kB")?
            .parse::<u64>()
            .ok()?
            << 10;
        let count: u64 = text(&entry.path().join("nr_hugepages")).trim().parse().ok()?;
        Some((Resource::HugePages(size), size * count))
    });
    let mut amounts = Amounts::from_iter(pages);
    let info = text(&info_dir.join("meminfo"));
    let total = info.split_whitespace().skip_while(|word| *word != "MemTotal:").nth(1);
    let total = total.and_then(|kibibytes| kibibytes.parse::<u64>().ok()).unwrap_or(0) << 10;
    amounts.insert(Resource::Memory, total.saturating_sub(amounts.values().sum()));
    amounts
}
