//! The client's commands, their global flags, and dispatch.
use crate::{
    Binary,
    commands::{self, label},
    several_contexts,
};
use anyhow::{Result, bail};
use clap::{CommandFactory, Parser, Subcommand};
use sampan_manifests::manifest::Files;
use sampan_output::terminal;
use sampan_session::{ContextSelection, Global, Session};
use std::process::ExitCode;

/// sampan controls clusters of containers and Wasm workloads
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
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Apply a configuration to a resource by file name or stdin
    Apply(commands::apply::ApplyArgs),
    /// Create a resource from a file, from stdin or from flags
    Create(commands::create::CreateArgs),
    /// Replace a resource by file name or stdin
    Replace(commands::apply::ReplaceArgs),
    /// Show what `apply` would change
    Diff(commands::diff::DiffArgs),
    /// Show what the cluster would do if it lost a node; other commands have the flag --plan
    Plan(commands::plan::PlanArgs),
    /// Show who has changed or deleted an object, or what a plugin has done
    History(commands::history::HistoryArgs),
    /// Take back the last change or deletion of an object, with all that the deletion took along
    Undo(commands::undo::UndoArgs),
    /// Create a service for the pods of a deployment, replica set, pod or service
    Expose(commands::expose::ExposeArgs),
    /// Set images, variables and other fields of the pods that a resource creates
    Set(commands::set::SetArgs),
    /// Display one or many resources
    Get(commands::get::GetArgs),
    /// Show details of a specific resource or group of resources
    Describe(commands::describe::DescribeArgs),
    /// Explain the fields of a type, or on which nodes a pod can be scheduled
    Explain(commands::explain::ExplainArgs),
    /// Delete resources by file name, stdin, name or label selector
    Delete(commands::delete::DeleteArgs),
    /// Edit a resource on the server
    Edit(commands::edit::EditArgs),
    /// Print the logs of a container in a pod
    Logs(commands::log_shipping::LogsCommand),
    /// Execute a command in a container
    Exec(commands::exec::ExecArgs),
    /// Attach to a running container
    Attach(commands::attach::AttachArgs),
    /// Copy files and directories to and from containers
    Cp(commands::cp::CpArgs),
    /// Run an image in a new pod
    Run(commands::run::RunArgs),
    /// Examine a pod or a node from a new container
    Debug(commands::debug::DebugArgs),
    /// Inspect the pod network: trace a packet, list connections between nodes
    Net(commands::net::NetArgs),
    /// Forward one or more local ports to a pod
    PortForward(commands::port_forward::PortForwardArgs),
    /// Set the number of replicas of a deployment, replica set, stateful set, replication controller or custom resource
    Scale(commands::scale::ScaleArgs),
    /// Create an autoscaler that sets the size of a workload by its load
    Autoscale(commands::autoscale::AutoscaleArgs),
    /// Manage the rollout of a deployment, stateful set or daemon set
    Rollout(commands::rollout::RolloutArgs),
    /// Wait for a specific condition on one or many resources
    Wait(commands::wait::WaitArgs),
    /// List events
    Events(commands::events::EventsArgs),
    /// Display the resource usage of nodes or pods
    Top(commands::top::TopArgs),
    /// Serve a web page about your clusters on this machine
    Dashboard(commands::dashboard::DashboardArgs),
    /// Mark a node as unschedulable
    Cordon(commands::cordon::CordonArgs),
    /// Mark a node as schedulable
    Uncordon(commands::cordon::CordonArgs),
    /// Drain a node in preparation for maintenance
    Drain(commands::drain::DrainArgs),
    /// Drain each machine in turn, run a command there, and reboot it
    Maintain(commands::maintain::MaintainArgs),
    /// Update the taints on one or more nodes
    Taint(commands::taint::TaintArgs),
    /// Update the labels on a resource
    Label(label::LabelArgs),
    /// Update the annotations on a resource
    Annotate(label::LabelArgs),
    /// Update fields of a resource
    Patch(commands::patch::PatchArgs),
    /// Print the supported API resources
    ApiResources(commands::version::ApiResourcesArgs),
    /// Print the supported API versions, as GROUP/VERSION
    ApiVersions(commands::api_versions::ApiVersionsArgs),
    /// Show the current user and what the user may do
    Auth(commands::auth::AuthArgs),
    /// Create the project of an HTTP component in Rust, Python or JavaScript
    New(sampan_authoring::project::workload::NewArgs),
    /// Build and run the workload or plugin in this folder, again at each save
    Dev(commands::dev::DevArgs),
    /// Manage policy plugins: write, test, load, compare, activate, roll back
    ///
    /// A plugin is a WebAssembly component that the cluster runs, such as a scheduler, a controller or a storage driver.
    /// Its world is the interface that it implements. Its slot is the role that it fills; each slot has at most one active
    /// plugin. Plugins of kubectl, which add commands, are not supported: write a script that calls `sampan`.
    Plugin(commands::plugin::PluginArgs),
    /// Manage the images on the nodes, and build images
    Image(commands::image::ImageArgs),
    /// Get and renew the certificates of Ingresses and Gateways from Let's Encrypt or another authority
    Acme(commands::acme::AcmeArgs),
    /// Encrypt the Secrets on the servers' disks, and rotate their keys
    SecretsEncrypt(commands::secrets_encrypt::SecretsEncryptArgs),
    /// Manage the tokens that machines join with, and the key for those of ServiceAccounts
    Token(commands::token::TokenArgs),
    /// List, renew and revoke certificates; approve and deny requests for them
    #[command(visible_alias = "cert")]
    Certificate(commands::certificate::CertificateArgs),
    /// Manage the servers of the cluster: list, promote, remove, transfer leadership
    Member(commands::member::MemberArgs),
    /// Register other clusters as members, so that policies spread workloads over them
    Federation(commands::federation::FederationArgs),
    /// List volumes, read and write their files, move them between nodes, back them up and restore them
    Volume(commands::volume::VolumeArgs),
    /// Report how the objects of another Kubernetes cluster would move to Sampan, and copy them
    Import(commands::import::ImportArgs),
    /// Back up the cluster's state, inspect backups and restore them
    Snapshot(commands::snapshot::SnapshotArgs),
    /// Display the addresses of the control plane and of cluster services
    ClusterInfo(commands::cluster_info::ClusterInfoArgs),
    /// Display the status of the cluster and its servers
    Status(commands::status::StatusArgs),
    /// Upgrade all machines to the version in a file, or show what a version would change
    Upgrade(commands::upgrade::UpgradeArgs),
    /// Modify the config file: clusters, users and contexts
    Config(commands::config::ConfigArgs),
    /// Print the client and server version
    Version(commands::version::VersionArgs),
    /// Output shell completion code for the specified shell
    Completion(commands::version::CompletionArgs),
    /// Print the values with which a command line can go on; called by the completion scripts
    #[command(name = "__complete", hide = true)]
    Complete(commands::complete::CompleteArgs),
    /// Write the manual pages into a directory; called for a release
    #[command(name = "__manual", hide = true)]
    Manual(commands::manual::ManualArgs),
}

impl Command {
    /// Returns the exit code after an error.
    pub(crate) fn failure_code(&self) -> u8 {
        match self {
            Command::Diff(_) => commands::diff::FAILED,
            _ => 1,
        }
    }

    /// Returns the flags of a command that can run for several contexts, and its manifests if it takes some.
    fn contexts_and_files(&self) -> Option<(&ContextSelection, Option<&Files>)> {
        Some(match self {
            Command::Get(args) => (&args.contexts, Some(&args.which.files)),
            Command::Events(args) => (&args.contexts, None),
            Command::Top(args) => (args.contexts(), None),
            Command::Logs(args) => (&args.print.contexts, None),
            Command::Status(args) => (&args.contexts, None),
            Command::Diff(args) => (&args.contexts, Some(&args.files)),
            Command::Apply(args) => (&args.contexts, Some(&args.files)),
            Command::Delete(args) => (&args.contexts, Some(&args.which.files)),
            _ => return None,
        })
    }
}

/// Runs a command for one of several contexts, and returns its exit code.
async fn dispatch_in_context(command: &Command, session: &Session) -> Result<u8> {
    match command {
        Command::Get(args) => commands::get::run(args, session).await?,
        Command::Events(args) => commands::events::run(args, session).await?,
        Command::Top(args) => commands::top::run(args, session).await?,
        Command::Logs(args) => commands::logs::run(&args.print, session).await?,
        Command::Status(args) => commands::status::run(args, session).await?,
        Command::Diff(args) => return commands::diff::differs(args, session).await.map(u8::from),
        Command::Apply(args) => commands::apply::run(args, session).await?,
        Command::Delete(args) => commands::delete::run(args, session).await?,
        _ => bail!("this command works with one context only"),
    }
    Ok(0)
}

/// Runs a command in a tokio runtime of a single thread.
pub(crate) fn run(command: Command, global: &Global, binary: &dyn Binary) -> Result<ExitCode> {
    log(global.verbose, false);
    if let Some((contexts, files)) = command.contexts_and_files()
        && contexts.is_given()
    {
        let contexts = contexts.expand(global)?;
        if let Some(files) = files {
            files.read_ahead()?;
        }
        let one = async |session: &Session| dispatch_in_context(&command, session).await;
        return several_contexts::run(&contexts, command.failure_code(), &one);
    }
    // A completion takes the cluster from the line that it completes.
    if !matches!(command, Command::Complete(_)) {
        sampan_session::discovery::use_cluster(global);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let code = runtime.block_on(dispatch(command, global, binary));
    // Does not wait for threads that are blocked on stdin or a disk.
    runtime.shutdown_background();
    code
}

/// Sets up logging. `RUST_LOG` takes precedence over `-v`.
pub fn log(verbose: u8, server: bool) {
    let level = match (verbose, server) {
        (0, false) => "error",
        (0, true) => "warn",
        (1, _) => "info",
        (2, _) => "debug",
        (3.., _) => "trace",
    };
    let filter = tracing_subscriber::EnvFilter::try_from_default_env().unwrap_or_else(|error| {
        if std::env::var_os("RUST_LOG").is_some() {
            terminal::warn(&format!("RUST_LOG has no effect: {error}"));
        }
        level.into()
    });
    // Fails if a test has installed its own subscriber, which then stays.
    let _ = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(terminal::draws_progress())
        .with_writer(std::io::stderr)
        // The report of a failed write would panic, in any loop that logs after the reader of stderr has gone.
        .log_internal_errors(false)
        .try_init();
}

async fn status(args: &commands::status::StatusArgs, global: &Global) -> Result<()> {
    let command = async |session: &Session| commands::status::run(args, session).await;
    global.run_and_update_servers(command).await
}

async fn dispatch(command: Command, global: &Global, binary: &dyn Binary) -> Result<ExitCode> {
    let done = |result: Result<()>| result.map(|()| ExitCode::SUCCESS);
    match command {
        // Objects
        Command::Apply(args) if args.plan => commands::apply::plan(&args, &global.session()?).await,
        Command::Apply(args) => done(commands::apply::run(&args, &global.session()?).await),
        Command::Create(args) => done(commands::create::run(args, global).await),
        Command::Replace(args) => done(commands::apply::replace(args, &global.session()?).await),
        Command::Diff(args) => Ok(commands::diff::run(&args, global).await),
        Command::Plan(args) => commands::plan::run(args, &global.session()?).await,
        Command::Expose(args) => done(commands::expose::run(args, &global.session()?).await),
        Command::Set(args) => done(commands::set::run(args, &global.session()?).await),
        Command::Edit(args) => done(commands::edit::run(args, &global.session()?).await),
        Command::Patch(args) => done(commands::patch::run(args, &global.session()?).await),
        Command::Label(args) => done(label::run(args, &label::LABELS, &global.session()?).await),
        Command::Annotate(args) => done(label::run(args, &label::ANNOTATIONS, &global.session()?).await),
        Command::Delete(args) if args.plan => commands::delete::plan(&args, &global.session()?).await,
        Command::Delete(args) => done(commands::delete::run(&args, &global.session()?).await),

        // Reading
        Command::Get(args) => done(commands::get::run(&args, &global.session()?).await),
        Command::Describe(args) => done(commands::describe::run(args, &global.session()?).await),
        Command::Explain(args) => done(commands::explain::run(args, global).await),
        Command::Undo(args) => commands::undo::run(args, &global.session()?).await,
        Command::History(args) => done(commands::history::run(args, &global.session()?).await),
        Command::Events(args) => done(commands::events::run(&args, &global.session()?).await),
        Command::Top(args) => done(commands::top::run(&args, &global.session()?).await),
        Command::Wait(args) => done(commands::wait::run(args, &global.session()?).await),
        Command::Dashboard(args) => done(commands::dashboard::run(&args, global).await),

        // Workloads
        Command::Run(args) => commands::run::run(args, global).await,
        Command::Scale(args) => commands::scale::run(args, &global.session()?).await,
        Command::Autoscale(args) => done(commands::autoscale::run(args, &global.session()?).await),
        Command::Rollout(args) => done(commands::rollout::run(args, &global.session()?).await),
        Command::Volume(args) => done(commands::volume::run(args, &global.session()?).await),

        // Running containers
        Command::Logs(args) => done(commands::log_shipping::run(args, global).await),
        Command::Exec(args) => commands::exec::run(args, &global.session()?).await,
        Command::Attach(args) => commands::attach::run(args, &global.session()?).await,
        Command::Cp(args) => commands::cp::run(args, &global.session()?).await,
        Command::Debug(args) => commands::debug::run(args, &global.session()?).await,
        Command::Net(args) => done(commands::net::run(args, &global.session()?).await),
        Command::PortForward(args) => done(commands::port_forward::run(args, &global.session()?).await),

        // Nodes
        Command::Cordon(args) => commands::cordon::run(args, true, &global.session()?).await,
        Command::Uncordon(args) => commands::cordon::run(args, false, &global.session()?).await,
        Command::Drain(args) => commands::drain::run(args, &global.session()?).await,
        Command::Maintain(args) => commands::maintain::run(args, global).await,
        Command::Taint(args) => done(commands::taint::run(args, &global.session()?).await),

        // Projects
        Command::New(args) => done(sampan_authoring::project::workload::run(&args)),
        Command::Dev(args) => commands::dev::run(args, global, binary).await,
        Command::Plugin(args) => commands::plugin::run(args, global, binary.precompiled()).await,
        Command::Image(args) => done(commands::image::run(args, global, binary).await),

        // The cluster
        Command::Status(args) => done(status(&args, global).await),
        Command::ClusterInfo(args) => done(commands::cluster_info::run(args, &global.session()?).await),
        Command::Member(args) => done(member(args, global).await),
        Command::Token(args) => done(commands::token::run(args, &global.session()?).await),
        Command::Certificate(args) => done(commands::certificate::run(args, global, binary).await),
        Command::Auth(args) => commands::auth::run(args, &global.session()?).await,
        Command::Acme(args) => done(commands::acme::run(args, &global.session()?).await),
        Command::SecretsEncrypt(args) => done(commands::secrets_encrypt::run(args, &global.session()?).await),
        Command::Snapshot(args) => done(commands::snapshot::run(args, global, binary).await),
        Command::Upgrade(args) => commands::upgrade::run(args, global).await,
        Command::Import(args) => commands::import::run(&args, global).await,
        Command::Federation(args) => done(commands::federation::run(args, global).await),

        // The client itself
        Command::Config(args) => done(commands::config::run(args, global).await),
        Command::Version(args) => done(commands::version::version(&args, global).await),
        Command::ApiResources(args) => done(commands::version::api_resources(&args)),
        Command::ApiVersions(args) => Ok(commands::api_versions::run(&args)),
        Command::Completion(args) => done(commands::version::completion(&args, &binary.command())),
        Command::Complete(args) => done(commands::complete::run(args, &binary.command()).await),
        Command::Manual(args) => done(commands::manual::run(&args, binary.command())),
    }
}

async fn member(args: commands::member::MemberArgs, global: &Global) -> Result<()> {
    let command = async |session: &Session| commands::member::run(args, session).await;
    global.run_and_update_servers(command).await
}

/// The clap command, for completions and tests.
pub fn command() -> clap::Command {
    Cli::command()
}
