//! Specification of a workload, which the agent passes to the process that runs it.
use super::host::{Settings, Stdio};
use serde::{Deserialize, Serialize};
use std::{net::SocketAddr, path::PathBuf, time::Duration};

/// A workload. Only `module` is required.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct WorkloadSpec {
    /// Path of the component.
    pub module: PathBuf,
    /// Verified `sha256:` digest of the file. With it, a component that is in the cache is not read at all.
    pub digest: Option<String>,
    /// Directory of compiled components. None: the component is compiled at each start.
    pub cache: Option<PathBuf>,
    /// The program's name, `argv[0]`. None: that of the component's file.
    pub program: Option<String>,
    /// Arguments after the program's name.
    pub args: Vec<String>,
    /// All environment variables, as `NAME=value`.
    pub env: Vec<String>,
    /// Directories that the workload can access. It has no other files.
    pub mounts: Vec<Mount>,
    /// Limit of an instance's linear memory in bytes. None: 4 GiB.
    pub memory_limit: Option<u64>,
    /// Time limit in milliseconds of a command (none: unlimited) or of a server's request (none: 30 s).
    pub deadline_ms: Option<u64>,
    /// Listen addresses of a server. Default: port 8080 on all addresses.
    pub listen: Vec<SocketAddr>,
    /// Concurrent requests of a server; more wait. 0 stands for 32.
    pub concurrency: u32,
}

/// A directory that a workload can access.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Mount {
    /// Path on the node.
    pub host: PathBuf,
    /// The volume of which `host` is a part. Workloads may replace directories in it by links at any time.
    pub volume: Option<PathBuf>,
    /// Path in the workload.
    pub guest: String,
    #[serde(default)]
    pub readonly: bool,
}

impl WorkloadSpec {
    pub(crate) fn settings(&self) -> Settings {
        let file = self.module.file_stem().unwrap_or_default().to_string_lossy();
        let name = self.program.clone().unwrap_or_else(|| file.into_owned());
        let env = self.env.iter().map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        Settings {
            args: std::iter::once(name).chain(self.args.iter().cloned()).collect(),
            env: env.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            mounts: self.mounts.clone(),
            memory: self
                .memory_limit
                .map_or(usize::MAX, |bytes| usize::try_from(bytes).unwrap_or(usize::MAX)),
            deadline: self.deadline_ms.map(Duration::from_millis),
            stdio: Stdio::Inherited,
            alone: false,
        }
    }
}
