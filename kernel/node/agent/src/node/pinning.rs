//! Keeps the allocations of the CPU, memory and topology policies in a file, and in the cpusets of containers.
//!
//! A pinned container starts only after its allocation is stored and all others have left its CPUs.
use super::Node;
use crate::{
    config::AgentConfig,
    pod::{
        ConfigError,
        limits::{self, Limits},
    },
    reconcile::Desired,
};
use k8s_openapi::api::core::v1::Container;
use parking_lot::Mutex;
use sampan_atomic_file::Fsync;
use sampan_devices::topology::{Allocation, Allocator, Machine, PolicyError, ids};
use sampan_shim::Cpuset;
use std::{
    collections::BTreeMap,
    fs, io,
    path::Path,
    sync::atomic::{AtomicBool, Ordering::SeqCst},
};
use tokio::sync::Notify;

const FILE: &str = "pinning.json";

/// By the uid of a pod.
type Allocations = BTreeMap<String, Vec<Allocation>>;

pub struct Pinning {
    config: AgentConfig,
    pub allocator: Mutex<Allocator>,
    /// Asks for a call of [`Pinning::flush`].
    pub changed: Notify,
    /// The file or a cpuset may differ from the allocator.
    is_stale: AtomicBool,
    writing: Mutex<()>,
}

impl Pinning {
    /// Returns `None` with the default policies, unless containers may still be pinned by earlier ones.
    pub fn open(config: &AgentConfig) -> Result<Option<Pinning>, PolicyError> {
        let policies = &config.resources.policies;
        if !policies.reserved_cpus.is_empty() || !policies.reserved_memory.is_empty() {
            policies.check_machine(&Machine::read_online(Path::new("/")))?;
        }

        if !policies.are_active() && !config.data.join(FILE).exists() {
            return Ok(None);
        }

        let Some(all) = Cpuset::of_host().filter(|_| !config.rootless) else {
            let why =
                "the policies of the CPU, memory and topology managers need root and the cgroup controller cpuset";
            return if policies.are_active() {
                Err(PolicyError(why.to_owned()))
            } else {
                Ok(None)
            };
        };

        let [cpus, mems] = [all.cpus, all.mems].map(|list| ids::parse(&list).unwrap_or_default());
        let machine = Machine::read(Path::new("/"), cpus, mems);
        Ok(Some(Pinning {
            config: config.clone(),
            allocator: Mutex::new(Allocator::new(
                machine,
                policies.clone(),
                config.resources.reserved_cpu_count(),
            )?),
            changed: Notify::new(),
            is_stale: true.into(),
            writing: Mutex::default(),
        }))
    }

    /// Returns the allocations of the last agent.
    pub fn stored(&self) -> io::Result<Allocations> {
        match fs::read(self.config.data.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Allocations::new()),
            text => Ok(serde_json::from_slice(&text?)?),
        }
    }

    pub fn cpuset(&self, uid: &str, container: &str) -> Cpuset {
        let allocator = self.allocator.lock();
        let own = allocator.get(uid, container).cloned().unwrap_or_default();
        let cpus = if own.cpus.is_empty() {
            allocator.shared_cpus()
        } else {
            own.cpus
        };
        let mems = if own.mems.is_empty() {
            &allocator.machine().mems
        } else {
            &own.mems
        };
        Cpuset {
            cpus: ids::format(&cpus),
            mems: ids::format(mems),
        }
    }

    /// Follows each change of the allocator.
    pub fn invalidate(&self) {
        self.is_stale.store(true, SeqCst);
        self.changed.notify_one();
    }

    /// Brings the file and all cpusets up to date. Blocks.
    pub fn flush(&self) -> io::Result<()> {
        let _writing = self.writing.lock();
        if !self.is_stale.swap(false, SeqCst) {
            return Ok(());
        }
        self.write_all().inspect_err(|_| self.is_stale.store(true, SeqCst))
    }

    /// Brings the cpusets of one pod or keeper up to date. After a failure the next flush does it. Blocks.
    pub fn refresh(&self, id: &str, is_keeper: bool) {
        let _writing = self.writing.lock();
        if self.write(id, is_keeper).is_err() {
            self.invalidate();
        }
    }

    /// Continues after a failure, so that the shared pool also grows on a full disk.
    fn write_all(&self) -> io::Result<()> {
        let file = self.config.data.join(FILE);
        let text = serde_json::to_vec(self.allocator.lock().pods())?;
        let mut result = sampan_atomic_file::write(&file, &file.with_extension("json.new"), &text, Fsync::Data);
        for (dir, is_keeper) in [(self.config.pods_dir(), false), (self.config.keepers_dir(), true)] {
            for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
                result = result.and(self.write(&entry.file_name().to_string_lossy(), is_keeper));
            }
        }
        if result.is_ok() && !self.config.resources.policies.are_active() {
            return fs::remove_file(file);
        }
        result
    }

    fn write(&self, id: &str, is_keeper: bool) -> io::Result<()> {
        let cgroup = format!("{}/{id}", self.config.cgroup);
        if is_keeper {
            // Its runners start without the agent, and inherit the shared pool.
            return self.cpuset(id, "").apply(&cgroup);
        }
        Cpuset::names_below(&cgroup)
            .iter()
            .try_for_each(|name| self.cpuset(id, name).apply(&format!("{cgroup}/{name}")))
    }
}

impl Node {
    pub fn allocation(&self, uid: &str, container: &str) -> Allocation {
        let own = self
            .pinning
            .as_ref()
            .and_then(|pinning| pinning.allocator.lock().get(uid, container).cloned());
        own.unwrap_or_default()
    }

    /// Returns a container's limits on this node. With exclusive CPUs it has no quota, which would only throttle it.
    pub fn limits(&self, desired: &Desired, container: &Container) -> Result<Limits, ConfigError> {
        let config = &self.config.resources;
        let memory = self.identity.memory;
        let own = limits::limits(&desired.pod, container, memory)?;
        Ok(Limits {
            milli_cpu: own
                .milli_cpu
                .filter(|_| self.allocation(&desired.uid, &container.name).cpus.is_empty()),
            cpu_period: config.cpu_period,
            swap: config.swap_limit(&desired.pod, container, memory, self.identity.swap),
            ..own
        })
    }

    /// Returns the limits of a pod's cgroup, if it has any.
    pub fn pod_limits(&self, desired: &Desired) -> Option<Limits> {
        let own = limits::pod_limits(desired.pod.spec.as_ref()?)?;
        let is_shared = desired
            .containers
            .iter()
            .all(|one| self.allocation(&desired.uid, &one.name).cpus.is_empty());
        Some(Limits {
            milli_cpu: own.milli_cpu.filter(|_| is_shared),
            cpu_period: self.config.resources.cpu_period,
            ..own
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_cpus_must_exist_without_a_policy() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = AgentConfig::new(dir.path().to_owned(), "n1", "");
        config.resources.policies.reserved_cpus = [0].into();
        assert!(Pinning::open(&config).is_ok());
        config.resources.policies.reserved_cpus = [60_000].into();
        assert!(Pinning::open(&config).is_err());
    }
}
