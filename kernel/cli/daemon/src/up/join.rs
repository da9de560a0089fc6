//! `join`: joins this machine to a cluster and runs its server and node. `up` with the same data directory runs them
//! again.
use super::{Settings, UpArgs, addresses, data_dir, max_pods, print_line, rejoin::Rejoin, serve};
use anyhow::{Context, Result, bail};
use clap::{Args, ValueEnum};
use sampan_server::{
    cluster_object::Build,
    enroll::{Enroll, enroll},
    token::{Role, Token},
};
use sampan_session::Global;
use std::{net::SocketAddr, path::PathBuf};

const EXAMPLES: &str = "Examples:
  sampan token create --role server           # on a server; prints the token
  sudo sampan join 10.0.0.1:7443 --token T --role server --listen 10.0.0.2:7443
  sudo sampan join 10.0.0.1:7443 --token T --role server --learner --listen 10.0.0.4:7443
  sudo sampan join 10.0.0.1:7443 --token T    # as a node
  sudo sampan join 10.0.0.1:7443 --token-file /run/secrets/token
  sudo sampan join 10.0.0.9:7443 --token T --rejoin    # to a restored cluster; keeps the volumes
  sudo sampan up                              # later: runs the joined server or node again";

/// Role of the machine.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum RoleArg {
    /// Replicate the cluster's state, and run pods unless --no-agent
    Server,
    /// Run pods
    Node,
}

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct JoinArgs {
    /// Address of a server of the cluster
    #[arg(value_name = "HOST:PORT")]
    address: String,
    #[command(flatten)]
    flags: JoinFlags,
    #[command(flatten)]
    pub up: UpArgs,
}

/// The flags of a join, which `install` also has.
#[derive(Debug, Args)]
pub struct JoinFlags {
    /// Token from `sampan token create` [env: SAMPAN_TOKEN]
    #[arg(long, env = "SAMPAN_TOKEN", hide_env = true, conflicts_with = "token_file")]
    token: Option<String>,
    /// File with the token
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Role of this machine in the cluster
    #[arg(long, value_enum, default_value = "node")]
    role: RoleArg,
    /// Join as a standby server that does not vote until `sampan member promote`
    #[arg(long)]
    learner: bool,
    /// Join with the data directory of an earlier membership, as after a restore: keeps its name, volumes and images,
    /// and its pods if the cluster still has its Node and its authority
    #[arg(long)]
    rejoin: bool,
}

impl JoinFlags {
    /// Checks the flags before the first request.
    fn check(&self, up: &UpArgs) -> Result<()> {
        if !up.addresses.pod_cidr.is_empty() {
            bail!(
                "--pod-cidr cannot be used with `sampan join`: the servers assign a range to each machine that joins"
            );
        }
        if up.server.force_new_cluster {
            bail!(
                "--force-new-cluster cannot be used with `sampan join`: use it with `sampan up` on a remaining server"
            );
        }
        if up.server.repair {
            bail!("--repair cannot be used with `sampan join`: use it with `sampan up`");
        }
        if self.learner && matches!(self.role, RoleArg::Node) {
            bail!("--learner requires --role server");
        }
        Ok(())
    }

    fn token(&self) -> Result<Token> {
        let text = match (&self.token, &self.token_file) {
            (Some(token), _) => token.clone(),
            (None, Some(path)) => {
                std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?
            }
            (None, None) => {
                bail!("must specify --token or --token-file: create a token with `sampan token create` on a server")
            }
        };
        Ok(text.parse()?)
    }
}

/// Joins the cluster, and runs this machine's server and node until SIGINT or SIGTERM.
///
/// # Errors
/// If the cluster refuses the join, or the server or node cannot start.
pub async fn join(args: JoinArgs, global: &Global) -> Result<()> {
    if global.server.is_some() {
        bail!("--server cannot be used with `sampan join`: the server's address is its argument");
    }
    let stop_pods = args.up.pods.stop_pods;
    let settings = enroll_machine(args.address, &args.flags, args.up).await?;
    serve(settings, stop_pods, global).await
}

/// Joins the cluster of the server at `address`, and stores what a later `up` needs.
///
/// # Errors
/// If the cluster refuses the join.
pub async fn enroll_machine(address: String, flags: &JoinFlags, up: UpArgs) -> Result<Settings> {
    flags.check(&up)?;
    let token = flags.token()?;
    let role = match flags.role {
        RoleArg::Server => Role::Server,
        RoleArg::Node => Role::Node,
    };

    let mut settings = up.settings()?;
    data_dir::prepare(&settings.data)?;
    let rejoin = Rejoin::prepare(&mut settings, &token, role, flags.rejoin).await?;
    if settings.advertise.is_empty() {
        settings.advertise = match role {
            Role::Server => server_address(settings.listen, addresses::is_remote(&address).await)?,
            Role::Node => addresses::ipv4_address_toward(&address).await?.to_string(),
        };
    }

    let request = Enroll {
        address,
        token,
        role,
        name: settings.name.clone(),
        listen: match role {
            Role::Server => settings.listen.to_string(),
            Role::Node => String::new(),
        },
        advertise: settings.advertise.clone(),
        standby: flags.learner,
        max_pods: settings.addresses_needed(),
        build: Build::this(),
    };
    let joined = match rejoin {
        Some(rejoin) => rejoin.enroll(&request, &settings).await?,
        None => enroll(&request, &settings.data, &settings.data.join("server")).await?,
    };

    let room = max_pods::check_range(&settings, &joined.pod_cidr, Some(&joined));
    if let Some(flags) = &mut settings.flags {
        // A number that the range does not hold would stop each later start.
        flags.max_pods = flags.max_pods.filter(|_| room.is_ok());
        // The context has the name of the cluster, unless --cluster-name gives another.
        let name = flags.cluster_name.get_or_insert_with(|| joined.cluster_name.clone());
        settings.cluster_name.clone_from(name);
    }
    settings.save_flags();
    room.context("this machine has joined, but the server is too old for --max-pods: upgrade the servers")?;

    print_line(&format!(
        "joined cluster \"{}\" as {} \"{}\"",
        joined.cluster_name, joined.role, joined.name
    ));
    Ok(settings)
}

/// Returns the address at which the other servers reach this one: where it listens, if that is possible. `is_remote` says
/// whether they are on other machines.
fn server_address(listen: SocketAddr, is_remote: bool) -> Result<String> {
    let ip = listen.ip();
    if ip.is_unspecified() || listen.port() == 0 || (ip.is_loopback() && is_remote) {
        bail!(
            "other servers must be able to reach this one, and cannot at {listen}: specify --listen ADDRESS:PORT or \
             --advertise HOST:PORT"
        );
    }
    Ok(listen.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: JoinArgs,
    }

    #[test]
    fn flags_that_have_no_effect_on_a_join_are_rejected() {
        for (flags, expected) in [
            ("", None),
            ("--role server --learner", None),
            ("--pod-cidr 10.42.9.0/24", Some("the servers assign a range")),
            (
                "--role server --pod-cidr 10.42.9.0/24",
                Some("the servers assign a range"),
            ),
            ("--force-new-cluster", Some("cannot be used with `sampan join`")),
            ("--learner", Some("requires --role server")),
        ] {
            let line = format!("join 10.0.0.1:7443 --token t {flags}");
            let args = Line::try_parse_from(line.split_whitespace()).unwrap_or_else(|error| panic!("{error}"));
            let error = args
                .args
                .flags
                .check(&args.args.up)
                .err()
                .map(|error| error.to_string());
            match expected {
                None => assert_eq!(error, None, "{flags}"),
                Some(expected) => assert!(
                    error.as_ref().is_some_and(|error| error.contains(expected)),
                    "{flags}: {error:?}"
                ),
            }
        }
    }

    #[tokio::test]
    async fn a_server_that_others_cannot_reach_is_rejected() {
        for (listen, cluster, is_reachable) in [
            ("10.0.0.2:7443", "10.0.0.1:7443", true),
            ("127.0.0.1:7444", "127.0.0.1:7443", true),
            ("127.0.0.1:7444", "localhost:7443", true),
            ("127.0.0.1:7443", "10.0.0.1:7443", false),
            ("0.0.0.0:7443", "10.0.0.1:7443", false),
            ("10.0.0.2:0", "10.0.0.1:7443", false),
        ] {
            let address = server_address(listen.parse().unwrap(), addresses::is_remote(cluster).await);
            assert_eq!(address.is_ok(), is_reachable, "{listen} for {cluster}: {address:?}");
        }
    }
}
