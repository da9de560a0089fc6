//! `dev`: builds the project in the current directory and runs it on a cluster, again at each save.
//!
//! `project` builds, `saves` waits for changed files, and `workload` or `plugin` puts the result on the cluster. Without a
//! context, the command runs itself once more under `cluster run`, which deletes its cluster however the command ends.
mod plugin;
mod pods;
mod project;
mod saves;
mod workload;

use crate::Binary;
use anyhow::{Context, Result, ensure};
use clap::{Args, FromArgMatches};
use futures::{
    FutureExt,
    future::{self, LocalBoxFuture},
};
use project::{Built, Project};
use sampan_api::rpc;
use sampan_output::terminal;
use sampan_session::{Global, Session, WatchEvent, failure};
use sampan_system::{Signal, process::Listener};
use saves::Saves;
use std::process::ExitCode;

const HELP: &str = "Run it in a folder of `sampan new` or `sampan plugin new`. Without --context it uses a throwaway \
    cluster, which needs no root and runs only Wasm. If a build or a test fails, the last good version keeps running. \
    Ctrl-C removes everything that the command has made.

A workload gets the objects of manifests.yaml or manifests/, and a port on this machine. A plugin is tested and activated. \
    On a named context it only becomes a shadow, and the command prints where it decides otherwise.";

const EXAMPLES: &str = "Examples:
  sampan new shop && cd shop && sampan dev
  sampan dev --port 8000
  sampan dev --context staging -n mine
  sampan dev --context staging --slot deployment    # in a plugin's folder";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, after_long_help = format!("{HELP}\n\n{EXAMPLES}"))]
pub struct DevArgs {
    /// Port on this machine at which a workload answers; 0 for any [default: 3000, or any if that is taken]
    #[arg(long)]
    port: Option<u16>,
    /// Role that a plugin fills [default: that of its Cargo.toml, of its tables or of its world, else its name]
    #[arg(long)]
    slot: Option<String>,
    /// Config of a plugin, as JSON or @FILE
    #[arg(long, value_name = "JSON")]
    plugin_config: Option<String>,
    /// Permission for a plugin, as in read:secrets or mount:nfs; can be repeated
    #[arg(long, value_name = "GRANT")]
    grant: Vec<String>,
    /// The cluster of the environment is a throwaway one
    #[arg(long, hide = true)]
    throwaway: bool,
}

/// The part of the loop that differs between a workload and a plugin.
trait Deployer {
    /// Puts a new version on the cluster. After an error the version before is still there.
    fn deploy<'a>(&'a self, built: &'a Built) -> LocalBoxFuture<'a, Result<()>>;

    /// Prints what the versions do. It ends only with an error.
    fn follow(&self) -> LocalBoxFuture<'_, Result<()>>;

    /// Removes what the versions have put on the cluster.
    fn remove(&self) -> LocalBoxFuture<'_, Result<()>>;
}

pub async fn run(args: DevArgs, global: &Global, binary: &dyn Binary) -> Result<ExitCode> {
    let project = Project::find()?;
    if project.is_plugin {
        ensure!(
            args.port.is_none(),
            "--port is for workloads, and this folder has a plugin"
        );
    } else {
        let has_flags = args.slot.is_some() || args.plugin_config.is_some() || !args.grant.is_empty();
        ensure!(
            !has_flags,
            "--slot, --plugin-config and --grant are for plugins, and this folder has a workload"
        );
    }
    project.check_toolchain().await?;
    if !args.throwaway && global.context.is_none() {
        ensure!(
            global.server.is_none() && global.config.is_none() && !global.impersonation.is_set(),
            "--server, --config and --as need --context: without it, the command uses a throwaway cluster"
        );
        return binary.run_again_on_throwaway_cluster("--throwaway");
    }
    // A closed pipe must not keep the command from cleaning up.
    sampan_system::process::ignore_sigpipe();
    let listen = |signal| Listener::new(signal).context("cannot wait for signals");
    let mut signals = vec![listen(Signal::Interrupt)?, listen(Signal::Terminate)?];
    if !sampan_system::process::is_sighup_ignored() {
        signals.push(listen(Signal::Hangup)?);
    }
    let mut stop = async || drop(future::select_all(signals.iter_mut().map(|signal| signal.recv().boxed())).await);
    let session = global.session()?;
    session.reach().await?;
    if args.throwaway {
        workload::create_namespace(&session).await?;
    }
    let deployer: Box<dyn Deployer + '_> = if project.is_plugin {
        Box::new(plugin::Plugin::new(&args, global, session.clone()))
    } else {
        Box::new(workload::Workload::listen(args.port, session.clone(), binary).await?)
    };
    let ended = tokio::select! {
        biased;
        () = stop() => Ok(()),
        ended = deploy_each_save(&project, &*deployer) => ended,
        ended = deployer.follow() => ended,
        ended = print_warnings(&session), if args.throwaway => ended,
    };
    if !args.throwaway {
        tokio::select! {
            () = stop() => terminal::warn("interrupted again: objects of this run may be left on the cluster"),
            removed = deployer.remove() => removed.context("objects of this run are left on the cluster")?,
        }
    }
    ended.map(|()| ExitCode::SUCCESS)
}

async fn deploy_each_save(project: &Project, deployer: &dyn Deployer) -> Result<()> {
    let (mut saves, mut has_version) = (Saves::new()?, false);
    loop {
        match async { deployer.deploy(&project.build().await?).await }.await {
            Ok(()) => has_version = true,
            Err(error) => {
                failure::print_error(&error);
                let kept = if has_version {
                    "The last good version keeps running. "
                } else {
                    ""
                };
                terminal::note(&format!("{kept}Save a file to try again."));
            }
        }
        terminal::note(&format!("{} has changed", saves.next().await?));
    }
}

/// Prints each new warning Event of a throwaway cluster, such as a failed reconciliation. All of them concern the project.
async fn print_warnings(session: &Session) -> Result<()> {
    let mut watcher = session.watch(rpc::Selection::of("events"), 0);
    loop {
        if let WatchEvent::Added(event) = watcher.next().await?
            && event.text("/type") == "Warning"
        {
            let [kind, name, reason, message] =
                ["/involvedObject/kind", "/involvedObject/name", "/reason", "/message"].map(|field| event.text(field));
            terminal::warn(&format!("{}/{name}: {reason}: {message}", kind.to_lowercase()));
        }
    }
}

/// Returns the arguments of another command, as if the user had typed these words after its name.
fn arguments<T: Args + FromArgMatches>(words: &[&str]) -> Result<T> {
    let command = T::augment_args(clap::Command::new("dev").no_binary_name(true));
    Ok(T::from_arg_matches(&command.try_get_matches_from(words)?)?)
}
