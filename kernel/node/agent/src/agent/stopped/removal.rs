//! Stops the pods of a node whose agent does not run, and removes everything of the node from the machine but its data.
//!
//! Keeps the invariant N3 of `docs/internals/node.md`.
use crate::{
    agent::{
        StartError, actions, adopt, directory,
        sandbox::{dormant, shim_process},
    },
    clock::Clock,
    config::{AgentConfig, sweep_network},
    logs::layout,
    node::{record::PodRecord, stored_objects},
    reconcile::{self, Action, Desired, Report, Sandbox, StopCause},
    runtime::{self, Keepers, ShimEvent},
};
use sampan_api::key::is_uid;
use sampan_images::Store;
use sampan_network::interfaces;
use sampan_shim::Request;
use sampan_tasks::spawn_blocking;
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::mpsc, time::timeout};
use tracing::Instrument;

/// Why a node could not be removed completely.
#[derive(Debug, thiserror::Error)]
pub enum RemovalError {
    /// The node's directory is in use, or cannot be opened.
    #[error(transparent)]
    Directory(#[from] StartError),
    /// All other steps were done.
    #[error("cannot remove everything of the node: {}", .0.join("; "))]
    Incomplete(Vec<String>),
}

/// Stops all pods of a node as their deletion would, and removes their processes, directories, mounts, interfaces,
/// rules and cgroups. Images and PersistentVolumes stay. It needs no server, and can be repeated.
///
/// Of the configuration it reads `data`, which must be spelled as the agent had it, `cgroup`, `rootless` and
/// `shutdown_grace`.
///
/// # Errors
/// See [`RemovalError`].
pub async fn remove_node(mut config: AgentConfig) -> Result<(), RemovalError> {
    if !config.pods_dir().exists() {
        return Ok(());
    }

    let (_lock, store) = directory::claim(&config.data).await?;
    if let Some(range) = directory::last_pod_range(&config) {
        config.pod_cidr = range;
    }

    let dirs = directory::pod_dirs(&config);
    let keepers = Keepers::find(config.keepers_dir()).await;
    let recorded = |dir: &PathBuf| Some((dir.clone(), Desired::new(Arc::new(PodRecord::read(dir)?.pod))));
    let pods = Vec::from_iter(dirs.iter().filter_map(recorded));
    stop_pods(&config, &store, &keepers, &pods).await;

    let ids = keepers.ids_on_disk();
    // Without pods they end with their connections.
    drop(keepers);
    let failures = spawn_blocking(move || remove_remains(&config, &ids, &dirs)).await;
    let failures = failures.unwrap_or_else(|error| vec![error.to_string()]);
    if failures.is_empty() {
        Ok(())
    } else {
        Err(RemovalError::Incomplete(failures))
    }
}

/// Stops the pods with these directories, in the stages of a shutdown.
pub async fn stop_pods(config: &AgentConfig, store: &Store, keepers: &Keepers, pods: &[(PathBuf, Desired)]) {
    let mut stages = BTreeMap::<usize, Vec<_>>::new();
    for (dir, pod) in pods {
        let stopping = stop_pod(config, store, keepers, dir, pod.clone()).instrument(pod.span());
        stages
            .entry(config.shutdown_grace.stage_of(pod))
            .or_default()
            .push(stopping);
    }
    for stage in stages.into_values() {
        futures::future::join_all(stage).await;
    }
}

/// Stops the containers of a pod and ends its shim. Returns `None` if the pod has no shim that answers.
async fn stop_pod(config: &AgentConfig, store: &Store, keepers: &Keepers, dir: &Path, desired: Desired) -> Option<()> {
    let (reports, mut inbox) = mpsc::unbounded_channel();
    let of = desired.clone();
    let sender = reports.clone();
    let on_event = move |event| {
        let report = match event {
            ShimEvent::Event(event) => actions::report_of(&of, &event, |at| at),
            ShimEvent::Activity => None,
            ShimEvent::Closed => Some(Report::SandboxLost),
        };
        if let Some(report) = report {
            let _ = sender.send(report);
        }
    };

    let shim_dir = dir.join("shim");
    let connected = timeout(
        shim_process::SHUTDOWN_TIMEOUT,
        keepers.watch(&desired.uid, &shim_dir, on_event),
    )
    .await;
    let (link, states) = connected.ok()?.ok()?;

    let clock = Clock::new();
    let status = desired.pod.status.clone().unwrap_or_default();
    let survivors = adopt::survivors(&desired, &states);
    let mut actual = reconcile::restore(&desired, &status, survivors, true, clock.now());
    actual.shut_down(
        StopCause::NodeShutdown,
        config.shutdown_grace.grace_of(&desired),
        clock.now(),
    );

    while actual.sandbox == Sandbox::Ready {
        let step = reconcile::reconcile(&desired, &mut actual, clock.now());
        for action in step.actions {
            let desired = desired.clone();
            let link = Some(link.clone());
            match action {
                Action::Stop { index } => actions::stop(store, desired, link, index).await,
                Action::Kill { index } => actions::signal(desired, link, index, libc::SIGKILL).await,
                Action::RunHook { index, hook, attempt } => {
                    let ended = actions::run_hook(desired, (actual.ip(), link), (index, hook, attempt));
                    let reports = reports.clone();
                    tokio::spawn(async move { reports.send(ended.await).is_ok() }.in_current_span());
                }
                _ => {}
            }
        }

        let wait = Duration::from_millis(step.wake_at.map_or(0, |at| at.saturating_sub(clock.now())));
        if let Ok(Some(report)) = timeout(wait, inbox.recv()).await {
            reconcile::apply_report(&desired, &mut actual, report, clock.now());
        }
    }

    let _ = timeout(shim_process::SHUTDOWN_TIMEOUT, link.call(Request::Shutdown)).await;
    Some(())
}

/// Goes on after an error, and returns all. Blocks.
fn remove_remains(config: &AgentConfig, keepers: &[String], pods: &[PathBuf]) -> Vec<String> {
    let mut failures = Vec::new();
    for id in keepers {
        let removed = dormant::remove_keeper(config, id);
        failures.extend(removed.err().map(|error| format!("the keeper {id}: {error}")));
    }
    for dir in pods {
        let removed = remove_pod(config, dir);
        failures.extend(removed.err().map(|error| format!("{}: {error}", dir.display())));
    }

    let removed = stored_objects::remove_all(&config.data);
    failures.extend(
        removed
            .err()
            .map(|error| format!("the stored objects of pods: {error}")),
    );

    if !config.rootless {
        let swept = interfaces::sweep(&config.data.to_string_lossy(), |_| false);
        failures.extend(swept.err().map(|error| format!("the interfaces of pods: {error}")));
    }
    sweep_network(config);

    let unmounted = sampan_storage::unmount_volumes(&config.storage());
    failures.extend(unmounted.err().map(|error| format!("the mounts of volumes: {error}")));
    directory::remove_cgroups(config);
    failures
}

fn remove_pod(config: &AgentConfig, dir: &Path) -> io::Result<()> {
    if let Some(shim) = runtime::alive(&dir.join("shim")) {
        shim_process::end_shim(shim)?;
    }
    let uid = dir.file_name().and_then(|name| name.to_str());
    if let Some(uid) = uid.filter(|uid| is_uid(uid) && !config.rootless) {
        sampan_shim::sweep_cgroups(&format!("{}/{uid}", config.cgroup))?;
    }
    layout::end_handover(&dir.join(layout::LINK));
    actions::remove_pod_dir(dir, &dir.join("volumes"))
}
