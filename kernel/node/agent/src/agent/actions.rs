//! Runs actions: each in its own task, which reports the result.
use super::{
    container_spec::stop_signal,
    fetching::{pulls, volumes},
    pod_entry::{PodEntry, key},
    resources::resize,
    sandbox, starting,
};
use crate::{
    compiled_images::Compilation,
    logs::layout,
    node::Node,
    probing::{self, hooks},
    reconcile::{
        Action, Deletion, Desired, Hook, Image, Index, Millis, PodEvent, ProbeKind, ProbeResult, Report, StopCause,
        pull_policy,
    },
    runtime::{self, ShimClient},
};
use k8s_openapi::api::core::v1::Container;
use sampan_images::{ImageConfig, Prepared, Reference, Store};
use sampan_shim::{Event, Phase, Reason, Request};
use sampan_tasks::supervision::spawn_loop;
use std::{fs, io, path::Path, sync::Arc, time::Instant};
use tracing::{Instrument, Span};

/// Number of further attempts to remove a pod's directory that gains files meanwhile.
const REMOVE_RETRIES: usize = 10;

const PANICKED: &str = "the node has panicked: see its log";

/// Starts an action in the current span, which is the pod's.
pub fn perform(node: &Arc<Node>, entry: &PodEntry, action: Action) {
    let node = node.clone();
    let desired = entry.desired.clone();
    let link = entry.link.clone();
    let ip = entry.actual.ip();
    let ips = entry.actual.ips.clone();

    match action {
        Action::EnsureImage { index } => {
            let reason = "ErrImagePull";
            let message = PANICKED.to_owned();
            let failed = Report::ImageFailed { index, reason, message };
            let last = entry.actual.containers[index].image.clone();
            spawn_or_report(node.clone(), entry, failed, ensure_image(node, desired, index, last));
        }
        Action::CreateSandbox => spawn(sandbox::create(node, desired)),
        Action::RemoveSandbox => spawn(sandbox::remove(node, desired, link)),
        Action::Start { index, attempt } => spawn(starting::start(node, desired, link, ips, index, attempt)),
        Action::Stop { index } => spawn(async move { stop(&node.images.store, desired, link, index).await }),
        Action::Kill { index } => spawn(signal(desired, link, index, libc::SIGKILL)),
        Action::Probe { index, kind, attempt } => {
            node.counters.probes.lock().entry(desired.uid.clone()).or_default();
            let result = ProbeResult::Failure(PANICKED.to_owned());
            let failed = Report::Probed {
                index,
                kind,
                attempt,
                result,
            };
            let probing = probe(node.clone(), desired, (ip, link), (index, kind, attempt));
            spawn_or_report(node, entry, failed, probing);
        }
        Action::RunHook { index, hook, attempt } => spawn(async move {
            let uid = desired.uid.clone();
            node.report(&uid, run_hook(desired, (ip, link), (index, hook, attempt)).await);
        }),
        Action::Resize {
            index,
            attempt,
            changes_memory_limit,
        } => spawn(async move {
            let result = resize::resize(&node, &desired, index, changes_memory_limit).await;
            node.report(&desired.uid, Report::Resized { index, attempt, result });
        }),
        Action::ResizePod => spawn(async move {
            node.report(
                &desired.uid,
                Report::PodResized(resize::resize_pod(&node, &desired).await),
            );
        }),
        Action::UpdateVolumes if desired.is_dormant => spawn(async move {
            let update = async { Box::pin(volumes::update(node.clone(), desired, ips)).await };
            node.turns.dormant_volumes.run(update).await;
        }),
        Action::UpdateVolumes => spawn(volumes::update(node, desired, ips)),
        Action::MeasureStorage => spawn(volumes::measure(node, desired)),
        Action::Forget => forget(&node, entry),
        Action::Event(_) => {}
    }
}

/// Spawns an action. The pod waits for its report, so its task must not die unnoticed.
fn spawn(action: impl Future<Output = ()> + Send + 'static) {
    spawn_loop(action.in_current_span());
}

/// Spawns an action whose input comes from outside. Its panic fails the action, and not the process.
fn spawn_or_report(node: Arc<Node>, pod: &PodEntry, failed: Report, action: impl Future<Output = ()> + Send + 'static) {
    let task = tokio::spawn(action.in_current_span());
    let uid = pod.desired.uid.clone();
    sampan_tasks::spawn(async move {
        if task.await.is_err_and(|error| error.is_panic()) {
            node.report(&uid, failed);
        }
    });
}

/// Converts a shim's event to a report. Returns `None` for containers that are not in the pod's spec.
pub fn report_of(desired: &Desired, event: &Event, to_agent: impl Fn(Millis) -> Millis) -> Option<Report> {
    let (Event::Started(state) | Event::Exited(state)) = event else {
        return None;
    };
    let index = desired.index_of(&state.name)?;
    let attempt = state.attempt;

    Some(match (state.phase, state.reason) {
        (Phase::Exited, Some(Reason::StartError)) => {
            let at = to_agent(runtime::millis(state.finished_at));
            Report::NotStarted {
                index,
                attempt,
                message: state.message.clone(),
                at,
            }
        }
        (Phase::Exited, _) => {
            let mut exit = runtime::exit(state);
            (exit.started_at, exit.finished_at) = (to_agent(exit.started_at), to_agent(exit.finished_at));
            Report::Exited { index, attempt, exit }
        }
        _ => {
            let container_id = runtime::container_id(&desired.uid, &state.name, attempt);
            Report::Started {
                index,
                attempt,
                container_id,
                at: to_agent(runtime::millis(state.started_at)),
            }
        }
    })
}

/// Returns the warning for a container that has ended with a loss of output, of which its log could not tell.
pub fn loss_of(desired: &Desired, event: &runtime::ShimEvent) -> Option<Report> {
    let runtime::ShimEvent::Event(Event::Exited(state)) = event else {
        return None;
    };
    let lost = state.lost_output;
    (lost > 0).then(|| {
        let message = format!("{lost} bytes of output were lost: the log could not be written");
        Report::Note(PodEvent::warning(desired.index_of(&state.name), "OutputLost", message))
    })
}

/// `last` is the image that the container has had before, if any.
async fn ensure_image(node: Arc<Node>, desired: Desired, index: Index, last: Image) {
    let Some(container) = desired.container(index) else {
        return;
    };
    let image = container.image.clone().unwrap_or_default();
    let is_restart = !last.id.is_empty() && image.parse().is_ok_and(|name: Reference| name.familiar() == last.name);

    let pulling = || node.report(&desired.uid, Report::Pulling { index });
    let begun = Instant::now();
    let ensured = pulls::ensure(&node, &desired, &image, pull_policy(container), is_restart, pulling).await;
    node.counters.operation("pull_image", begun, ensured.is_ok());

    match ensured {
        Ok(ensured) => {
            if let Some(message) = ensured.warning {
                node.warn(&desired.uid, Some(index), "RegistryUnreachable", message);
            }
            let progress = |step| node.report(&desired.uid, compilation_note(index, &image, step));
            // The container's start reports a failure.
            let _ = node.images.compile(&image, &desired.namespace, progress).await;
            node.report(
                &desired.uid,
                Report::ImageReady {
                    index,
                    image: ensured.image,
                    pulled: ensured.pulled,
                },
            );
        }
        Err(missing) => {
            let report = Report::ImageFailed {
                index,
                reason: missing.reason,
                message: missing.message,
            };
            node.report(&desired.uid, report);
        }
    }
}

fn compilation_note(index: Index, image: &str, step: Compilation) -> Report {
    let (reason, message) = match step {
        Compilation::Running => ("Compiling", format!("Compiling image \"{image}\"")),
        Compilation::Ended(time) => ("Compiled", format!("Compiled image \"{image}\" in {time:.1?}")),
    };
    Report::Note(PodEvent::normal(Some(index), reason, message))
}

/// Sends a container its stop signal.
pub async fn stop(images: &Store, desired: Desired, link: Option<ShimClient>, index: Index) {
    let Some(container) = desired.container(index) else {
        return;
    };
    let number = match stop_signal(container, None) {
        None => stop_signal(container, image_config(images, container).await.as_deref()),
        of_spec => of_spec,
    };
    signal(desired, link, index, number.unwrap_or(libc::SIGTERM)).await;
}

async fn image_config(images: &Store, container: &Container) -> Option<Box<ImageConfig>> {
    let image = container.image.as_deref()?.parse().ok()?;
    match images.prepare(&image).await.ok()? {
        Prepared::Container { config, .. } => Some(config),
        Prepared::Wasm { .. } | Prepared::Spin { .. } => None,
    }
}

pub async fn signal(desired: Desired, link: Option<ShimClient>, index: Index, number: i32) {
    let (Some(link), Some(spec)) = (link, desired.containers.get(index)) else {
        return;
    };
    let request = Request::Signal {
        container: spec.name.clone(),
        signal: number,
    };
    if let Err(error) = link.call(request).await {
        tracing::debug!(container = spec.name, %error, "cannot send a signal");
    }
}

async fn probe(
    node: Arc<Node>,
    desired: Desired,
    (ip, link): (String, Option<ShimClient>),
    (index, kind, attempt): (Index, ProbeKind, u32),
) {
    let probe = desired.containers.get(index).and_then(|spec| spec.probe(kind));
    let (Some(probe), Some(container)) = (probe, desired.container(index)) else {
        return;
    };
    let begun = Instant::now();
    let result = probing::probe(probe, container, &ip, link.as_ref()).await;
    node.counters.probe(&desired.uid, (index, kind), begun, &result);
    node.report(
        &desired.uid,
        Report::Probed {
            index,
            kind,
            attempt,
            result,
        },
    );
}

/// Runs a hook, and returns the report of its end.
pub async fn run_hook(
    desired: Desired,
    (ip, link): (String, Option<ShimClient>),
    (index, hook, attempt): (Index, Hook, u32),
) -> Report {
    let container = &desired.container(index).cloned().unwrap_or_default();
    let lifecycle = container.lifecycle.as_ref();
    let handler = lifecycle.and_then(|lifecycle| match hook {
        Hook::PostStart => lifecycle.post_start.as_ref(),
        Hook::PreStop => lifecycle.pre_stop.as_ref(),
    });

    let result = match handler {
        Some(handler) => hooks::run(handler, container, &ip, link.as_ref()).await,
        None => Ok(()),
    };
    if let Err(error) = &result {
        tracing::debug!(
            container = container.name,
            ?hook,
            %error,
            "a lifecycle hook failed"
        );
    }

    Report::HookEnded {
        index,
        hook,
        attempt,
        succeeded: result.is_ok(),
    }
}

/// Removes everything of the pod, including its logs and its object.
fn forget(node: &Arc<Node>, entry: &PodEntry) {
    let desired = &entry.desired;
    node.views.remove(&desired.namespace, &desired.name, &desired.uid);
    node.counters.probes.lock().remove(&desired.uid);
    node.images.release(&desired.uid);
    let volumes = node.volumes_dir(&desired.uid);
    let dir = node.pod_dir(&desired.uid);
    let shutdown = entry
        .actual
        .stop
        .as_ref()
        .is_some_and(|stop| stop.cause == StopCause::NodeShutdown);
    if !shutdown && desired.deletion != Deletion::Gone {
        node.writer.delete(key(desired), &desired.uid);
    }

    let work = {
        let dir = dir.clone();
        let span = Span::current();
        move || span.in_scope(|| remove_pod_dir(&dir, &volumes))
    };
    let records = node.records.clone();
    let storage = node.storage.clone();
    let pod = desired.pod.clone();
    spawn(async move {
        // Otherwise a late record could be written into a directory that is being removed.
        records.barrier().await;
        if let Ok(Err(error)) = sampan_tasks::spawn_blocking(work).await
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(dir = %dir.display(), %error, "cannot remove a pod's directory");
        }
        storage.unpublish(&pod).await;
    });
}

/// Removes a pod's directory with its volumes and logs. Blocks.
///
/// Files can appear meanwhile: a late watch event of the pod writes its record again, and the start of a container may
/// still be under way.
pub fn remove_pod_dir(dir: &Path, volumes: &Path) -> io::Result<()> {
    let remove = || {
        crate::pod::volumes::remove(volumes)?;
        layout::remove(&dir.join(layout::LINK))?;
        fs::remove_dir_all(dir)
    };
    for _ in 0..REMOVE_RETRIES {
        match remove() {
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {}
            result => return result,
        }
    }
    remove()
}
