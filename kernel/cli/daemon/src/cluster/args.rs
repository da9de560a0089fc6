//! The command line of `cluster`.
use clap::{Args, Subcommand, value_parser};
use sampan_printers::age;
use serde::{Deserialize, Serialize};
use std::{
    ffi::OsString,
    net::{Ipv4Addr, SocketAddr},
    num::NonZeroU16,
    path::PathBuf,
    time::Duration,
};

pub const SUPERVISE: &str = "__supervise";

const EXAMPLES: &str = "Examples:
  sudo sampan cluster create lab --nodes 2 -p 8080:80    # Ingresses answer at localhost:8080
  sudo sampan cluster create ha --servers 3 --host-port 5000    # pulls images from localhost:5000
  sudo sampan cluster list
  sudo sampan cluster delete lab ha
  USE_EXISTING_CLUSTER=true sampan cluster run -- go test ./...    # also without root";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ClusterArgs {
    #[command(subcommand)]
    pub(crate) command: ClusterCommand,
}

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Start a cluster in the background, and make it the current context of sampan and kubectl
    #[command(after_help = EXAMPLES)]
    Create {
        /// Name of the cluster and of its context
        #[arg(value_parser = name)]
        name: String,
        /// File to add kubectl's context to [default: the first file of $KUBECONFIG, else ~/.kube/config]
        #[arg(long, value_name = "FILE")]
        kubeconfig: Option<PathBuf>,
        #[command(flatten)]
        spec: Spec,
    },
    /// Run a command with a cluster of its own in $KUBECONFIG, and return its exit code
    #[command(after_help = EXAMPLES)]
    Run {
        #[command(flatten)]
        spec: Spec,
        /// Program and its arguments
        #[arg(required = true, trailing_var_arg = true)]
        command: Vec<OsString>,
    },
    /// List this user's clusters
    #[command(visible_alias = "ls", after_help = EXAMPLES)]
    List {
        /// Output format: wide, name, json, yaml, jsonpath=… or go-template=…
        #[arg(short, long, value_name = "FORMAT")]
        output: Option<String>,
    },
    /// Delete clusters with their pods, volumes, images and contexts
    #[command(after_help = EXAMPLES)]
    Delete {
        /// Names of the clusters
        #[arg(value_name = "NAME", value_parser = name, required_unless_present = "all")]
        names: Vec<String>,
        /// Delete all of this user's clusters
        #[arg(long, conflicts_with = "names")]
        all: bool,
    },
    /// Run the machines of a cluster; started by `create` and `run`
    #[command(name = SUPERVISE, hide = true)]
    Supervise {
        /// Directory of the cluster
        dir: PathBuf,
    },
}

// The wanted cluster. A doc comment would replace the help of the commands.
#[derive(Clone, Debug, Default, Args, Serialize, Deserialize)]
#[serde(default)]
pub struct Spec {
    /// Number of servers; each is also a node
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = value_parser!(u8).range(1..=7))]
    pub servers: u8,
    /// Number of nodes besides the servers
    #[arg(long, value_name = "COUNT", default_value_t = 0, value_parser = value_parser!(u8).range(..=100))]
    pub nodes: u8,
    /// Pass a TCP port of this machine on to a port of the nodes: 80 and 443 for Ingresses, or a node port [default IP: 127.0.0.1]
    #[arg(short, long, value_name = "[IP:]PORT:NODE_PORT", value_parser = published)]
    pub publish: Vec<(SocketAddr, u16)>,
    /// TCP port at this machine's localhost that the nodes reach at their own, as that of a registry or a webhook
    #[arg(long, value_name = "PORT", value_delimiter = ',', value_parser = value_parser!(u16).range(1..))]
    pub host_port: Vec<u16>,
    /// Flag of `sampan up` for every machine, as in --up-flag=--max-pods=500
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true, value_parser = up_flag)]
    pub up_flag: Vec<String>,
    /// Run only the control plane and Wasm pods, on the loopback interface, even when started as root
    #[arg(long)]
    pub rootless: bool,
    /// Time after which a cluster that is not ready is deleted
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = age::parse_duration)]
    pub timeout: Duration,
}

fn name(text: &str) -> Result<String, &'static str> {
    if sampan_api::is_name(text) && !text.contains('.') && text.len() <= 63 {
        Ok(text.to_owned())
    } else {
        Err("must have at most 63 lower-case letters, digits and '-', and begin and end with a letter or digit")
    }
}

/// Refuses the flags that `cluster` sets or relies on.
fn up_flag(text: &str) -> Result<String, &'static str> {
    Err(match text.split('=').next().unwrap_or_default() {
        "--ingress-http" | "--ingress-https" | "--listen" | "--kube-api" | "--advertise" | "--agent-port"
        | "--server" => "`cluster` chooses the addresses and ports of its machines: publish a port with -p",
        "--name" | "--cluster-name" | "--cgroup-root" => "`cluster` chooses this name, and finds its machines by it",
        "--data-dir" | "--config" => {
            "`cluster` keeps the files of its machines: choose their directory with SAMPAN_CLUSTERS"
        }
        "--role" | "--no-agent" => "each machine is a node: choose their roles with --servers and --nodes",
        "--rootless" => "it changes the cluster's network: give --rootless without --up-flag",
        _ => return Ok(text.to_owned()),
    })
}

fn published(text: &str) -> Result<(SocketAddr, u16), &'static str> {
    let parse = || {
        let (from, to) = text.rsplit_once(':')?;
        let local = from
            .parse()
            .map(|port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        let from = local.or_else(|_| from.parse()).ok().filter(|from| from.port() != 0)?;
        Some((from, to.parse::<NonZeroU16>().ok()?.get()))
    };
    parse().ok_or("expected two TCP ports, as in 8080:80 or 0.0.0.0:8080:30080")
}
