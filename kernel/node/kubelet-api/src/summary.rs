//! `/stats/summary`: the use of the node, its pods, containers and volumes, in the JSON of the kubelet's `stats/v1alpha1`.
use crate::{
    machine::{self, Direction, Interfaces, POD_INTERFACE, proc_value},
    node::{Node, Pod},
    pressure::{self, Pressure},
    stats,
};
use parking_lot::Mutex;
use sampan_shim::{CgroupMeter, CgroupUsage};
use sampan_storage::{ClaimStats, DirectorySizes, Stats, file_system_stats};
use std::{collections::HashMap, path::PathBuf};

type Millis = u64;

/// The shortest time over which the use of processors is averaged.
const MIN_WINDOW: Millis = 1000;

/// A sample of processor time, and the use of processors until then.
#[derive(Clone, Copy, Default)]
struct Rate {
    at: Millis,
    micros: u64,
    nano_cores: u64,
}

impl Rate {
    fn next(self, at: Millis, micros: u64) -> Rate {
        let window = at.saturating_sub(self.at);
        if window < MIN_WINDOW && at >= self.at {
            return self;
        }
        let nano_cores = u128::from(micros.saturating_sub(self.micros)) * 1_000_000 / u128::from(window.max(1));
        Rate {
            at,
            micros,
            nano_cores: nano_cores.try_into().unwrap_or(u64::MAX),
        }
    }
}

/// What a summary needs of the ones before.
#[derive(Default)]
pub struct History {
    /// By the uid of a pod or the id of a container. The machine has the empty key.
    rates: Mutex<HashMap<String, Rate>>,
    sizes: DirectorySizes,
}

/// Figures beside processor and memory.
struct Details<'a> {
    claims: &'a ClaimStats,
    interfaces: Interfaces,
    /// Bytes and inodes of directories.
    sizes: HashMap<PathBuf, (u64, u64)>,
    /// The file system of the node's data.
    disk: Option<stats::Disk<'a>>,
}

struct Summary<'a> {
    node: &'a Node,
    meter: CgroupMeter,
    now: Millis,
    time: &'a str,
    before: HashMap<String, Rate>,
    rates: HashMap<String, Rate>,
}

/// Without `claims` the summary has only processor and memory.
pub fn text(node: &Node, pods: &[Pod], history: &History, claims: Option<&ClaimStats>) -> String {
    let now = node.agent.now();
    let before = history.rates.lock().clone();
    let now_text = time(now);
    let mut summary = Summary {
        node,
        meter: node.meter(),
        now,
        time: &now_text,
        before,
        rates: HashMap::new(),
    };

    let details = claims.map(|claims| {
        let mut dirs = Vec::new();
        for pod in pods {
            dirs.extend(pod.containers.iter().flat_map(|container| container.dirs.clone()));
            dirs.extend(node.agent.disk_dirs(&pod.uid));
        }
        Details {
            claims,
            interfaces: Interfaces::read(),
            sizes: history.sizes.get(&Vec::from_iter(dirs.iter().map(PathBuf::as_path))),
            disk: file_system_stats(&node.data).map(|disk| summary.disk(&disk)),
        }
    });

    let whole = stats::Summary {
        node: summary.machine(details.as_ref()),
        pods: pods.iter().map(|pod| summary.pod(pod, details.as_ref())).collect(),
    };

    *history.rates.lock() = summary.rates;
    serde_json::to_string(&whole).unwrap_or_default()
}

fn time(millis: Millis) -> String {
    let seconds = i64::try_from(millis / 1000).unwrap_or_default();
    jiff::Timestamp::from_second(seconds).unwrap_or_default().to_string()
}

impl<'a> Summary<'a> {
    /// The machine has no `cgroup`.
    fn usage(
        &mut self,
        key: &str,
        cgroup: Option<&str>,
        started: Millis,
        usage: &CgroupUsage,
        limit: Option<u64>,
        swap_limit: Option<u64>,
    ) -> stats::Usage<'a> {
        let [cpu, memory, io] = cgroup.map_or_else(pressure::of_machine, |name| pressure::of_cgroup(&self.meter, name));
        let (swap, free_swap) = match cgroup {
            Some(name) => (self.meter.swap(name, usage), None),
            None => machine::swap().unzip(),
        };

        stats::Usage {
            start_time: time(started),
            cpu: usage.cpu_micros.map(|micros| self.cpu(key, started, micros, cpu)),
            memory: usage.memory.map(|used| stats::Memory {
                time: self.time,
                working_set_bytes: used,
                available_bytes: limit.map(|limit| limit.saturating_sub(used)),
                usage_bytes: usage.memory_with_caches,
                rss_bytes: usage.anonymous,
                page_faults: usage.page_faults,
                major_page_faults: usage.major_page_faults,
                psi: memory,
            }),
            io: io.map(|psi| stats::Io { time: self.time, psi }),
            swap: swap.map(|used| stats::Swap {
                time: self.time,
                swap_usage_bytes: used,
                swap_available_bytes: free_swap.or(swap_limit.map(|limit| limit.saturating_sub(used))),
            }),
        }
    }

    /// The use of processors is the average since the summary before, or else since the start.
    fn cpu(&mut self, key: &str, started: Millis, micros: u64, psi: Option<Pressure>) -> stats::Cpu<'a> {
        let start = Rate {
            at: started,
            ..Rate::default()
        };
        let rate = self.before.get(key).unwrap_or(&start).next(self.now, micros);
        self.rates.insert(key.to_owned(), rate);
        stats::Cpu {
            time: self.time,
            usage_nano_cores: rate.nano_cores,
            usage_core_nano_seconds: micros.saturating_mul(1000),
            psi,
        }
    }

    fn network(&self, name: String, [received, sent]: [Direction; 2]) -> stats::Network<'a> {
        let interface = stats::Interface {
            name,
            rx_bytes: received[0],
            rx_errors: received[2],
            tx_bytes: sent[0],
            tx_errors: sent[2],
        };
        stats::Network {
            time: self.time,
            default: interface.clone(),
            interfaces: [interface],
        }
    }

    fn disk(&self, stats: &Stats) -> stats::Disk<'a> {
        stats::Disk {
            time: self.time,
            available_bytes: stats.available,
            capacity_bytes: stats.capacity,
            used_bytes: stats.used,
            inodes: stats.inodes_free + stats.inodes_used,
            inodes_free: stats.inodes_free,
            inodes_used: stats.inodes_used,
        }
    }

    fn machine(&mut self, details: Option<&Details<'a>>) -> stats::Node<'a> {
        let booted = proc_value("/proc/stat", "btime").unwrap_or(0) * 1000;
        let bytes = |name| proc_value("/proc/meminfo", name).map(|kibibytes| kibibytes << 10);
        let total = self.node.memory;
        let mut usage = CgroupUsage::default();
        (usage.cpu_micros, usage.memory) = machine::usage();
        usage.memory_with_caches = bytes("MemFree:").map(|free| total.saturating_sub(free));
        usage.anonymous = bytes("AnonPages:");
        let interface = details.and_then(|details| details.interfaces.of_machine());
        let disk = details.and_then(|details| details.disk);
        let pids = details.and_then(|_| machine::threads());
        stats::Node {
            usage: self.usage("", None, booted, &usage, Some(total), None),
            node_name: &self.node.name,
            network: interface.map(|(name, counters)| self.network(name, counters)),
            fs: disk,
            runtime: disk.map(|image_fs| stats::Runtime { image_fs }),
            rlimit: pids.map(|(curproc, maxpid)| stats::Pids {
                time: self.time,
                maxpid,
                curproc,
            }),
        }
    }

    fn pod(&mut self, pod: &'a Pod, details: Option<&Details<'a>>) -> stats::Pod<'a> {
        let node = self.node;
        let mut containers = Vec::new();
        for container in &pod.containers {
            let usage = node.agent.usage(&self.meter, &pod.uid, &container.cgroup);
            let [rootfs, logs] = container.dirs.clone().map(|dir| details?.directories(&[dir]));
            containers.push(stats::Container {
                name: &container.name,
                usage: self.usage(
                    &container.id,
                    Some(&container.current_cgroup),
                    container.started,
                    &usage,
                    container.limits.memory,
                    Some(container.limits.swap),
                ),
                rootfs,
                logs,
            });
        }

        let usage = node.agent.usage(&self.meter, &pod.uid, &pod.cgroup);
        let counters = details.and_then(|details| details.interfaces.of_pod(pod.veth.as_deref()));
        stats::Pod {
            reference: stats::PodReference {
                name: &pod.name,
                namespace: &pod.namespace,
                uid: &pod.uid,
            },
            usage: self.usage(&pod.uid, Some(&pod.cgroup), pod.started, &usage, None, None),
            containers,
            network: counters.map(|counters| self.network(POD_INTERFACE.to_owned(), counters)),
            ephemeral_storage: details.and_then(|details| details.directories(&node.agent.disk_dirs(&pod.uid))),
            volume: details.map(|details| self.volumes(pod, details.claims)),
        }
    }

    fn volumes(&self, pod: &'a Pod, claims: &ClaimStats) -> Vec<stats::Volume<'a>> {
        let volumes = pod.object.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
        let measured = volumes.filter_map(|volume| {
            let claim = match &volume.persistent_volume_claim {
                Some(source) => source.claim_name.clone(),
                None => volume
                    .ephemeral
                    .as_ref()
                    .map(|_| format!("{}-{}", pod.name, volume.name))?,
            };
            Some(stats::Volume {
                name: &volume.name,
                disk: self.disk(claims.get(&(pod.namespace.clone(), claim.clone()))?),
                claim: stats::ClaimReference {
                    name: claim,
                    namespace: &pod.namespace,
                },
            })
        });
        measured.collect()
    }
}

impl<'a> Details<'a> {
    /// Returns the figures of the node's disk with the use of these directories, once all have been measured.
    fn directories(&self, dirs: &[PathBuf]) -> Option<stats::Disk<'a>> {
        let mut bytes = 0_u64;
        let mut inodes = 0_u64;
        for dir in dirs {
            let size = self.sizes.get(dir)?;
            bytes += size.0;
            inodes += size.1;
        }
        Some(stats::Disk {
            used_bytes: bytes,
            inodes_used: inodes,
            ..self.disk?
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_use_of_processors_is_averaged_over_at_least_a_second() {
        let first = Rate::default().next(2000, 1_000_000);
        assert_eq!(first.nano_cores, 500_000_000);
        let soon = first.next(2010, 1_010_000);
        assert_eq!(soon.nano_cores, 500_000_000);
        assert_eq!(soon.next(3000, 3_000_000).nano_cores, 2_000_000_000);
    }
}
