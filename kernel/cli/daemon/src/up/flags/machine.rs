//! The flags with the names, the directories and the roles of this machine.
use super::marks::{OF_ONE_START, STORED_ELSEWHERE};
use clap::Args;
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct MachineArgs {
    /// YAML file with further flags as its keys; the command line overrides them
    #[arg(long, value_name = "FILE")]
    pub config_file: Option<PathBuf>,
    /// End these flags of earlier starts, as in 'audit-log,plugin-key'. Other flags hold until they get another value
    #[arg(long, value_name = "FLAG", value_delimiter = ',', allow_hyphen_values = true)]
    unset: Vec<String>,
    /// Name of this machine as node and as server, which it keeps in its cluster [default: the host name]
    #[arg(long)]
    #[arg(group = STORED_ELSEWHERE)]
    pub name: Option<String>,
    /// Name of the cluster and of its context [default: as at the last start, else sampan, or with `join` the name of the
    /// joined cluster]
    #[arg(long)]
    #[arg(group = STORED_ELSEWHERE)]
    pub cluster_name: Option<String>,
    /// Data directory [default: /var/lib/sampan as root, else ~/.local/share/sampan]
    #[arg(long, value_name = "DIR")]
    #[arg(group = OF_ONE_START)]
    pub data_dir: Option<PathBuf>,
    /// Directory for the logs of containers, in `pods` and `containers` [default: as at the last start, else /var/log
    /// for `install` and for the data directory /var/lib/sampan, else node/log in the data directory]
    #[arg(long, value_name = "DIR")]
    #[arg(group = STORED_ELSEWHERE)]
    pub log_dir: Option<PathBuf>,
    /// Directory for the sockets of CSI drivers and device plugins, and for the mounts of CSI volumes [default: as at the
    /// last start, else /var/lib/kubelet for `install` and for the data directory /var/lib/sampan, else node/kubelet in
    /// the data directory]
    #[arg(long, value_name = "DIR")]
    #[arg(group = STORED_ELSEWHERE)]
    pub kubelet_dir: Option<PathBuf>,
    /// Use rootless mode, which runs only Wasm workloads, even when started as root
    #[arg(long)]
    pub rootless: bool,
    /// Run only the server, without a node
    #[arg(long)]
    pub no_agent: bool,
    /// Parent cgroup of the pods; `sampan cluster` gives each of its nodes another
    #[arg(long, hide = true, value_name = "PATH", default_value = "sampan")]
    pub cgroup_root: String,
}
