//! `dev`: builds the project in the current directory and runs it on a cluster, again at each save.
//!
//! `project` builds, `saves` waits for changed files, and `workload` or `plugin` puts the result on the cluster. Without a
//! context, the command runs itself once more under `cluster run`, which deletes its cluster however the command ends.
mod gitignore;
mod plugin;
mod pods;
mod project;
mod run_id;
mod saves;
mod workload;

use crate::Binary;
use anyhow::{Context, Result, bail, ensure};
use clap::{Args, FromArgMatches};
use futures::{
    FutureExt,
    future::{self, LocalBoxFuture},
};
use project::{Built, Project};
use run_id::RunId;
use sampan_api::{rpc, views::Event};
use sampan_manifests::doc::Doc;
use sampan_output::terminal;
use sampan_session::{Global, Session, WatchEvent, failure};
use sampan_system::{Signal, process::Listener};
use saves::Saves;
use std::{process::ExitCode, time::Duration};

/// The interval of the attempts to reach a cluster.
const REACH_INTERVAL: Duration = Duration::from_secs(1);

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

    /// Returns whether an Event on a named context is about something of this run.
    fn is_concerned_by(&self, event: &Doc) -> bool;

    /// Removes what the versions have put on the cluster.
    fn remove(&self) -> LocalBoxFuture<'_, Result<()>>;
}

pub async fn run(args: DevArgs, global: &Global, binary: &dyn Binary) -> Result<ExitCode> {
    let project = Project::find()?;
    check_flags(&args, &project)?;
    project.check_toolchain().await?;

    if !args.throwaway && global.context.is_none() {
        ensure!(
            global.server.is_none() && global.config.is_none() && !global.impersonation.is_set(),
            "--server, --config and --as need --context: without it, the command uses a throwaway cluster"
        );
        // A port that is taken is reported before a cluster starts.
        workload::listen(args.port).await?;
        return binary.run_again_on_throwaway_cluster("--throwaway");
    }

    // A closed pipe must not keep the command from cleaning up.
    sampan_system::process::ignore_sigpipe();
    let mut signals = stop_signals().context("cannot wait for signals")?;
    let mut stop = async || drop(future::select_all(signals.iter_mut().map(|signal| signal.recv().boxed())).await);

    let session = global.session()?;
    session.reach().await?;
    let run = if args.throwaway {
        workload::create_namespace(&session).await?;
        RunId::random()
    } else {
        RunId::of_project()?
    };

    let deployer: Box<dyn Deployer + '_> = if project.is_plugin {
        Box::new(plugin::Plugin::new(&args, &run.id, global, session.clone()))
    } else {
        let listener = workload::listen(args.port).await?;
        Box::new(workload::Workload::new(listener, &run.id, session.clone(), binary)?)
    };
    let ended = tokio::select! {
        biased;
        () = stop() => Ok(()),
        ended = until_unreachable(&session), if args.throwaway => ended,
        ended = deploy_each_save(&project, &*deployer, &session) => ended,
        ended = deployer.follow() => ended,
        () = print_warnings(&session, (!args.throwaway).then_some(&*deployer)) => Ok(()),
    };

    if !args.throwaway {
        const LEFT: &str = "something of this run may be left on the cluster: another run in this folder takes it over";
        tokio::select! {
            () = stop() => bail!(LEFT),
            removed = deployer.remove() => removed.context(LEFT)?,
        }
    }
    drop(deployer);
    run.forget();
    ended.map(|()| ExitCode::SUCCESS)
}

fn check_flags(args: &DevArgs, project: &Project) -> Result<()> {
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
    Ok(())
}

/// Listens for the signals that end a run.
fn stop_signals() -> std::io::Result<Vec<Listener>> {
    let mut signals = vec![Listener::new(Signal::Interrupt)?, Listener::new(Signal::Terminate)?];
    if !sampan_system::process::is_sighup_ignored() {
        signals.push(Listener::new(Signal::Hangup)?);
    }
    Ok(signals)
}

async fn deploy_each_save(project: &Project, deployer: &dyn Deployer, session: &Session) -> Result<()> {
    let mut saves = Saves::new()?;
    let mut has_version = false;
    loop {
        let built = project.build().await;
        if let Some(file) = saves.after_build()? {
            terminal::warn(&format!(
                "{file} keeps changing during builds, and starts no more of them. If the build writes it, add it to \
                 .gitignore. If you have saved it, save it again"
            ));
        }

        let deployed = async { deployer.deploy(&built?).await }.await;
        let is_away = deployed.as_ref().is_err_and(failure::is_unreachable);
        if let Err(error) = &deployed {
            failure::print_error(error);
            terminal::note(match (is_away, has_version) {
                (true, _) => "Waiting until the cluster answers.",
                (false, true) => "The last good version keeps running. Save a file to try again.",
                (false, false) => "Save a file to try again.",
            });
        }
        has_version |= deployed.is_ok();
        tokio::select! {
            file = saves.next() => terminal::note(&format!("{} has changed", file?)),
            () = until_reachable(session), if is_away => {}
        }
    }
}

async fn until_reachable(session: &Session) {
    loop {
        tokio::time::sleep(REACH_INTERVAL).await;
        if session.reach().await.is_ok() {
            return;
        }
    }
}

/// Nothing starts a throwaway cluster again.
async fn until_unreachable(session: &Session) -> Result<()> {
    while !session
        .reach()
        .await
        .is_err_and(|error| failure::is_unreachable(&error))
    {
        tokio::time::sleep(REACH_INTERVAL).await;
    }
    bail!("the throwaway cluster has ended: run `sampan dev` again")
}

/// Prints each new warning Event, such as a failed probe or reconciliation: those that concern a deployer, or else all. It never
/// ends.
async fn print_warnings(session: &Session, deployer: Option<&dyn Deployer>) {
    let namespace = if deployer.is_some() { &*session.namespace } else { "" };
    let mut watcher = session.watch(rpc::Selection::within("events", namespace), 0);
    let mut is_new = deployer.is_none();

    loop {
        match watcher.next().await {
            Ok(WatchEvent::Added(event)) if is_new && Event::new(&event.value).type_() == "Warning" => {
                if deployer.is_none_or(|deployer| deployer.is_concerned_by(&event)) {
                    let event = Event::new(&event.value);
                    let about = event.involved_object();
                    let kind = about.kind().to_lowercase();
                    terminal::warn(&format!(
                        "{kind}/{}: {}: {}",
                        about.name(),
                        event.reason(),
                        event.message()
                    ));
                }
            }
            Ok(WatchEvent::Synced(_)) => is_new = true,
            Ok(WatchEvent::Restarted) => is_new = false,
            Ok(_) => {}
            Err(error) => break terminal::warn(&format!("Events are not shown: {}", failure::words(&error))),
        }
    }
    future::pending().await
}

/// Returns the arguments of another command, as if the user had typed these words after its name.
fn arguments<T: Args + FromArgMatches>(words: &[&str]) -> Result<T> {
    let command = T::augment_args(clap::Command::new("dev").no_binary_name(true));
    Ok(T::from_arg_matches(&command.try_get_matches_from(words)?)?)
}
