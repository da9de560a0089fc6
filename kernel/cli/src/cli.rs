//! The commands of the Linux binary: those that run a node, and the client's.
use crate::wasm;
use anyhow::Result;
use clap::{CommandFactory, Parser, Subcommand};
use sampan_commands::cli::{self as client, log};
use sampan_daemon::{doctor, in_container, install, up};
use sampan_session::Global;
use std::process::ExitCode;

/// sampan runs and controls clusters of containers and Wasm workloads
#[derive(Debug, Parser)]
#[command(
    name = "sampan",
    version,
    propagate_version = true,
    arg_required_else_help = true,
    max_term_width = 110
)]
pub struct Cli {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: AnyCommand,
}

#[derive(Debug, Subcommand)]
pub enum AnyCommand {
    #[command(flatten)]
    Node(Box<Command>),
    #[command(flatten)]
    Client(Box<client::Command>),
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run this machine's server and node, with a new cluster at the first start
    Up(up::UpArgs),
    /// Join this machine to a cluster, as a node or a server, and run it
    Join(up::JoinArgs),
    /// Run this machine's server and node as a service of systemd
    Install(install::InstallArgs),
    /// Stop the service and its pods, and remove them from this machine
    Uninstall(install::UninstallArgs),
    /// Create, list and delete throwaway clusters on this machine, or run a command with one
    Cluster(sampan_daemon::cluster::ClusterArgs),
    /// Run a demo on a temporary cluster
    Demo(crate::demo::DemoArgs),
    /// Check whether this machine can run a node
    Doctor(doctor::DoctorArgs),
    /// Run one Wasm workload; started by the shim
    #[command(name = "__wasm", hide = true)]
    Wasm(wasm::WasmArgs),
    /// Fail if `up` would refuse these flags with those of the last start; started by the package before a restart
    #[command(name = "__check-flags", hide = true)]
    CheckFlags(up::UpArgs),
    /// Run one step of `maintain` or `upgrade`; started by systemd
    #[command(name = "__maintain", hide = true)]
    Maintain(sampan_daemon::maintenance::MaintainArgs),
    /// Compile one Wasm module or component; started by servers and nodes
    #[command(name = "__compile", hide = true)]
    Compile(sampan_daemon::compile::CompileArgs),
}

/// Runs a command in a tokio runtime: a multi-threaded one for servers, else one of a single thread.
pub(crate) fn run(command: Command, global: &Global) -> Result<ExitCode> {
    log(global.verbose, matches!(command, Command::Up(_) | Command::Join(_)));
    if matches!(command, Command::Up(_) | Command::Join(_)) && in_container::is_init() {
        return in_container::run_as_init();
    }
    if let Command::Demo(args) = &command {
        crate::demo::enter_own_network(args);
    }
    let server = matches!(command, Command::Up(_) | Command::Join(_) | Command::Demo(_));
    if server {
        reset_inherited_attributes();
    }
    sampan_session::discovery::use_cluster(global);
    let mut builder = if server {
        tokio::runtime::Builder::new_multi_thread()
    } else {
        tokio::runtime::Builder::new_current_thread()
    };
    if server {
        builder.on_thread_park(sampan_heap::trim_if_due);
    }
    let runtime = builder.enable_all().build()?;
    let code = runtime.block_on(dispatch(command, global));
    // Does not wait for threads that are blocked on stdin or a disk.
    runtime.shutdown_background();
    code
}

fn reset_inherited_attributes() {
    sampan_shim::inherited::reset_for_node();
    for restriction in sampan_shim::inherited::lasting_restrictions() {
        tracing::warn!("pods inherit `{restriction}` from this process, which may not lift it: start it without");
    }
}

async fn dispatch(command: Command, global: &Global) -> Result<ExitCode> {
    let done = |result: Result<()>| result.map(|()| ExitCode::SUCCESS);
    match command {
        // Parsing has checked them.
        Command::CheckFlags(_) => Ok(ExitCode::SUCCESS),
        Command::Up(args) => done(up::run(args, global).await),
        Command::Join(args) => done(up::join(args, global).await),
        Command::Install(args) => done(install::install(args, global).await),
        Command::Uninstall(args) => done(install::uninstall(args, global).await),
        Command::Cluster(args) => sampan_daemon::cluster::run(args, global).await,
        Command::Demo(args) => crate::demo::run(args).await,
        Command::Maintain(args) => done(sampan_daemon::maintenance::run(args)),
        Command::Doctor(args) => doctor::run(&args),
        Command::Wasm(args) => Ok(wasm::run(&args)),
        Command::Compile(args) => Ok(sampan_daemon::compile::run(&args)),
    }
}

/// The clap command, for completions and tests.
pub fn command() -> clap::Command {
    Cli::command()
}

#[cfg(test)]
#[path = "cli_tests.rs"]
mod tests;
