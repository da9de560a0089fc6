//! `up`: runs a server and a node in this process, in the foreground, until SIGINT or SIGTERM.
mod addresses;
mod args;
mod authentication;
mod clock;
mod cluster;
pub mod config_file;
mod context;
mod data_dir;
mod document;
pub(crate) mod encryption_key;
mod flags;
mod full_disk;
mod ingress_addresses;
mod join;
mod kube_api;
mod kube_api_flag;
pub(crate) mod lost_data;
mod max_pods;
mod memory;
mod notify;
mod plugin_images;
mod ports;
mod purge;
mod quorum;
mod ranges;
mod readiness;
mod rejoin;
pub mod remembered;
pub mod removed_flags;
mod saved_flags;
mod servers;
mod settings;
mod snapshots;
mod stop;

pub use args::{LISTEN, UpArgs};
pub use clock::behind as clock_behind;
pub use cluster::Cluster;
pub use data_dir::{SYSTEM_KUBELET_DIR, SYSTEM_LOG_DIR, data_dir, install_shim, node_name};
pub use join::{JoinArgs, JoinFlags, enroll_machine, join};
pub use max_pods::{check_before_start as check_max_pods, saved as saved_max_pods};
pub use purge::purge;
pub use readiness::is_node_ready;
pub use rejoin::running_server;
pub use remembered::StoredFlags;
pub use saved_flags::require_again as require_flags_again;
pub use servers::{node_access, replace as replace_servers};
pub use settings::Settings;
pub use snapshots::key_files as snapshot_key_files;

use crate::{compile, maintenance::Service, pod_limits};
use anyhow::Result;
use sampan_output::terminal;
use sampan_session::{
    Global,
    contexts::{self, Contexts},
};
use std::{io::Write, path::Path, time::Instant};
use tokio::signal::unix::{SignalKind, signal};

/// Warning before a server continues alone.
const FORCE_NEW_CLUSTER_WARNING: &str = "--force-new-cluster: this server continues as the only one of the cluster, \
    with the state that it has. Writes that only the other servers had are lost, even if they were acknowledged. Never \
    start the other servers again with their data: together they could form a second cluster. Let them join again \
    with --rejoin. Omit this flag at the next start";

pub async fn run(args: UpArgs, global: &Global) -> Result<()> {
    let stop_pods = args.pods.stop_pods;
    let settings = args.settings()?;
    if let Some(given) = &global.server {
        servers::replace(&settings.data, given).await?;
    }
    serve(settings, stop_pods, global).await
}

/// Runs this machine's server and node until SIGINT or SIGTERM.
async fn serve(mut settings: Settings, stop_pods: bool, global: &Global) -> Result<()> {
    let started = Instant::now();
    let supervision = sampan_tasks::supervision::Supervision::begin();
    raise_file_limit();
    warn_of_limits(&settings);

    // Installed first, so that an early signal does not kill the process during the start.
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;

    let config = contexts::path(global.config.as_deref())?;
    // Fails early if the config file is malformed, which must not be overwritten.
    let contexts = Contexts::load(&config)?;
    lost_data::check(&settings, &contexts).await?;
    if settings.server.force_new_cluster {
        terminal::warn(FORCE_NEW_CLUSTER_WARNING);
    }

    settings.compiler = compile::in_child_process();
    let data = settings.data.clone();
    let config_file = settings.config_file.clone();
    let service = Service::of_this_process(config_file.as_deref(), &data).filter(|_| !settings.rootless);
    settings.service.clone_from(&service);
    let authentication = settings.authentication.clone();
    let snapshots = snapshots::describe(&settings);

    tokio::select! {
        () = clock::wait(&data) => {}
        _ = terminate.recv() => return Ok(()),
        _ = interrupt.recv() => return Ok(()),
    }

    // The start may store megabytes of plugins, and then starts a thread for each.
    let eager_purge = sampan_heap::EagerPurge::begin();
    let Some(cluster) = full_disk::launch(settings, &mut terminate, &mut interrupt).await? else {
        return Ok(());
    };
    drop(eager_purge);

    let ready = tokio::select! {
        ready = cluster.wait_until_ready() => Some(ready),
        _ = terminate.recv() => None,
        _ = interrupt.recv() => None,
    };
    if let Some(ready) = ready {
        clock::record(&data);
        // `install` also marks a single server. Without a service, emptying its directory is the way to start over.
        if let Some(file) = config_file.filter(|_| cluster.servers().len() != 1) {
            lost_data::mark(&file, &data);
        }
        if let Err(error) = ready.and_then(|()| announce(&cluster, &config, started, snapshots.as_deref())) {
            cluster.stop(false).await;
            return Err(error);
        }

        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            () = context::keep_servers(&cluster, &config), if cluster.has_server() => {}
            () = context::follow_authority(&cluster, &config) => {}
            () = clock::follow(&cluster, &data, &config) => {}
            () = authentication.follow(cluster.authenticator()) => {}
            () = cluster.keep_revocations(&data) => {}
            () = Box::pin(cluster.follow_maintenance(service.as_ref())) => {}
            () = memory::keep_releasing() => {}
        }
    }

    drop(supervision);
    tokio::select! {
        () = stop::stop(cluster, stop_pods) => {}
        // A second signal exits at once. No acknowledged write is lost.
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    Ok(())
}

/// Warns if the limits of this machine are too low for `--max-pods`.
fn warn_of_limits(settings: &Settings) {
    if let Some(pods) = settings.max_pods.filter(|_| settings.agent)
        && let Some(shortage) = pod_limits::shortage(pods, !settings.rootless)
    {
        terminal::warn(&format!("{}: {}", shortage.found, shortage.remedy));
    }
}

/// Writes the context, and reports that the cluster is ready.
fn announce(cluster: &Cluster, config: &Path, started: Instant, snapshots: Option<&str>) -> Result<()> {
    let access = cluster.access();
    let mut name = access.context.clone();
    // Written before the message, so that scripts that wait for the message have a context.
    if cluster.has_server() {
        match context::write(cluster, config) {
            Err(error) if full_disk::is_cause_of(&error) => {
                terminal::warn(&format!("the context is not renewed: {error:#}"))
            }
            written => name = written?,
        }
    }

    print_line(&format!(
        "sampan v{}: cluster \"{}\" is ready on {} after {:.0} ms{}",
        sampan_api::version::full(),
        access.context,
        cluster.address(),
        started.elapsed().as_secs_f64() * 1000.0,
        cluster.describe_node(),
    ));
    if cluster.has_server() {
        print_line(&format!(
            "context \"{name}\" is in {}: try `sampan get nodes`, `sampan apply -f FILE`",
            config.display()
        ));
    }
    if let Some(address) = cluster.kube_api() {
        print_line(&format!(
            "the Kubernetes API is on https://{address}: `sampan config kubeconfig` sets up kubectl"
        ));
    }
    if let Some(services) = cluster.describe_services() {
        print_line(&services);
    }
    if let Some(ingress) = cluster.describe_ingress() {
        print_line(&ingress);
    }
    if let Some(line) = snapshots.filter(|_| cluster.has_server()) {
        print_line(line);
    }

    notify::ready();
    Ok(())
}

/// Prints a line at once. Unlike `println!`, it does not panic if the reader of stdout is gone, as in `sampan up |
/// head`.
fn print_line(line: &str) {
    let mut stdout = std::io::stdout();
    let _ = writeln!(stdout, "{line}").and_then(|()| stdout.flush());
}

/// Raises the limit of open files to its maximum, since each watch and each pod needs some.
pub fn raise_file_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    // With the old limit, fewer watches and pods are possible.
    let _ = setrlimit(
        Resource::Nofile,
        Rlimit {
            current: limit.maximum,
            maximum: limit.maximum,
        },
    );
}
