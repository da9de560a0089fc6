//! Applies reports of drivers to the actual state.
use super::{
    Action, Actual, Desired, Exit, Hook, Image, Index, Millis, Pull, ReconcileOutcome, Report, Role, Sandbox, State,
    Terminated, Waiting, hook, periodic, probe, resize, retry_delay, step, stop,
};

/// Applies a report to `actual`. Returns actions that cannot wait for [`super::reconcile`]: events, and stopping a
/// container whose probe failed.
pub fn apply_report(desired: &Desired, actual: &mut Actual, report: Report, now: Millis) -> Vec<Action> {
    let mut step = ReconcileOutcome::default();
    match report {
        Report::SandboxReady { ips } => sandbox_ready(actual, ips, now),
        Report::SandboxFailed { message } => sandbox_failed(actual, &message, now, &mut step),
        Report::SandboxLost => sandbox_lost(desired, actual, now, &mut step),
        Report::SandboxRemoved => {
            actual.sandbox = Sandbox::Removed;
            end_all(actual, now, "the pod's sandbox was removed");
        }
        Report::PodResized(result) => resize::ended(actual, None, result, now, &mut step),
        Report::VolumesUpdated => periodic::volumes_updated(actual, true, now),
        Report::VolumesFailed => periodic::volumes_updated(actual, false, now),
        Report::TrustChanged => actual.volumes.expedite(),
        Report::SourceChanged => periodic::source_changed(actual, now),
        Report::StorageMeasured { excess } => periodic::storage_measured(desired, actual, excess, now, &mut step),
        Report::Evicted { message } => periodic::evict(desired, actual, message, true, now, &mut step),
        Report::Preempted => stop::preempt(desired, actual, now, &mut step),
        Report::VolumeRefused { reason, message } => periodic::lack_volume(actual, reason, message, now),
        Report::Note(event) => step.act(Action::Event(event)),
        of_container => apply_to_container(desired, actual, of_container, now, &mut step),
    }
    step.actions
}

/// Applies a report about a container or its image.
fn apply_to_container(
    desired: &Desired,
    actual: &mut Actual,
    report: Report,
    now: Millis,
    step: &mut ReconcileOutcome,
) {
    match report {
        Report::Pulling { index } => {
            let image = actual.containers[index].spec_image.clone().unwrap_or_default();
            step.inform(Some(index), "Pulling", format!("Pulling image \"{image}\""));
        }
        Report::ImageReady { index, image, pulled } => image_ready(actual, index, image, pulled, step),
        Report::ImageFailed { index, reason, message } => {
            image_failed(actual, (index, reason, message), now, step);
        }
        Report::UserResolved { index, user } => actual.containers[index].user = Some(user),
        Report::Started {
            index,
            attempt,
            container_id,
            at,
        } => started(desired, actual, (index, attempt), container_id, at.min(now), now, step),
        Report::NotCreated {
            index,
            attempt,
            reason,
            message,
        } => not_created(actual, (index, attempt), reason, message, now, step),
        Report::NotStarted {
            index,
            attempt,
            message,
            at,
        } => not_started(desired, actual, (index, attempt), message, at.min(now), step),
        Report::Exited { index, attempt, exit } => exited(actual, index, attempt, exit, now),
        Report::Probed {
            index,
            kind,
            attempt,
            result,
        } if runs(actual, index, attempt) => probe::answered(desired, actual, (index, kind), &result, now, step),
        Report::HookEnded {
            index,
            hook,
            attempt,
            succeeded,
        } if runs(actual, index, attempt) => hook::ended(desired, actual, (index, hook), succeeded, now, step),
        Report::Resized { index, attempt, result } if runs(actual, index, attempt) => {
            resize::ended(actual, Some(index), result, now, step)
        }
        // The others are about an earlier run, or about the pod.
        _ => {}
    }
}

/// Returns whether this run of a container has not ended.
fn runs(actual: &Actual, index: Index, attempt: u32) -> bool {
    let container = &actual.containers[index];
    container.attempt == attempt && container.state.is_running()
}

fn image_ready(
    actual: &mut Actual,
    index: Index,
    image: Image,
    pulled: Option<(u64, u64)>,
    step: &mut ReconcileOutcome,
) {
    let name = actual.containers[index].spec_image.clone().unwrap_or_default();
    let message = match pulled {
        Some((millis, bytes)) => {
            let seconds = millis as f64 / 1000.0;
            format!("Successfully pulled image \"{name}\" in {seconds:.3}s. Image size: {bytes} bytes.")
        }
        None => format!("Container image \"{name}\" already present on machine"),
    };
    step.inform(Some(index), "Pulled", message);
    let container = &mut actual.containers[index];
    container.pull = Pull::Ready;
    container.pull_backoff = Default::default();
    container.image = image;
    if let State::Waiting(waiting) = &mut container.state
        && IMAGE_REASONS.contains(&waiting.reason.as_str())
    {
        *waiting = Waiting::default();
    }
}

/// Waiting reasons that end when the image is present.
const IMAGE_REASONS: [&str; 4] = [
    "ErrImagePull",
    "ImagePullBackOff",
    "ErrImageNeverPull",
    "InvalidImageName",
];

fn image_failed(
    actual: &mut Actual,
    (index, reason, message): (Index, &'static str, String),
    now: Millis,
    step: &mut ReconcileOutcome,
) {
    let name = actual.containers[index].spec_image.clone().unwrap_or_default();
    let container = &mut actual.containers[index];
    let retry_at = container.pull_backoff.failed(now);
    container.pull = Pull::Failed { at: now, retry_at };
    let event = match reason {
        "ErrImagePull" => format!("Failed to pull image \"{name}\": {message}"),
        "ErrImageNeverPull" => format!("Container image \"{name}\" is not present with pull policy of Never"),
        _ => format!("Failed to apply default image tag \"{name}\": {message}"),
    };
    if let State::Terminated(ended) = &container.state {
        container.last = Some(ended.clone());
    }
    container.state = State::Waiting(Waiting {
        reason: reason.to_owned(),
        message,
        not_before: 0,
    });
    let reason = match reason {
        "InvalidImageName" => "InspectFailed",
        _ => "Failed",
    };
    step.warn(Some(index), reason, event);
}

fn sandbox_ready(actual: &mut Actual, ips: Vec<String>, now: Millis) {
    periodic::begin(actual, now);
    actual.sandbox = Sandbox::Ready;
    actual.ips = ips;
    actual.trouble = None;
    actual.sandbox_tries = 0;
}

fn sandbox_failed(actual: &mut Actual, message: &str, now: Millis, step: &mut ReconcileOutcome) {
    let not_before = now + retry_delay(actual.sandbox_tries);
    actual.sandbox_tries += 1;
    actual.sandbox = Sandbox::Absent { not_before };
    let message = format!("Failed to create pod sandbox: {message}");
    step.warn(None, "FailedCreatePodSandBox", message.clone());
    actual.trouble = Some(message);
}

fn sandbox_lost(desired: &Desired, actual: &mut Actual, now: Millis, step: &mut ReconcileOutcome) {
    let message = format!(
        "the pod's {} has ended, and the container with it",
        desired.supervisor()
    );
    end_all(actual, now, &message);
    actual.sandbox = Sandbox::Lost;
    if actual.stop.is_some() || step::result(desired, actual).is_some() {
        return;
    }
    step.inform(
        None,
        "SandboxChanged",
        "Pod sandbox changed, it will be killed and re-created.",
    );
    if desired.containers.iter().any(|spec| spec.role.is_init()) {
        reset_init_containers(desired, actual);
    }
}

/// Resets the init containers, which run again in a new sandbox. Does nothing if the pod has its result: it then gets
/// no new sandbox, and its containers keep their final states.
pub(super) fn reset_init_containers(desired: &Desired, actual: &mut Actual) {
    if step::result(desired, actual).is_some() {
        return;
    }
    actual.initialized = false;
    for (spec, container) in desired.containers.iter().zip(&mut actual.containers) {
        if spec.role == Role::Init
            && let State::Terminated(ended) = &container.state
        {
            container.last = Some(ended.clone());
            container.state = State::default();
        }
    }
}

/// Marks all running containers as ended with an unknown result.
pub(super) fn end_all(actual: &mut Actual, now: Millis, message: &str) {
    for container in &mut actual.containers {
        match container.state {
            State::Running { since } => {
                let ended = Terminated {
                    code: 137,
                    reason: "ContainerStatusUnknown".to_owned(),
                    message: message.to_owned(),
                    started_at: since,
                    finished_at: now,
                    container_id: container.container_id.clone(),
                    ..Terminated::default()
                };
                container.end(ended);
            }
            State::Starting(_) => container.state = State::default(),
            _ => {}
        }
    }
}

fn started(
    desired: &Desired,
    actual: &mut Actual,
    (index, attempt): (Index, u32),
    container_id: String,
    at: Millis,
    now: Millis,
    step: &mut ReconcileOutcome,
) {
    let spec = &desired.containers[index];
    let container = &mut actual.containers[index];
    if container.attempt != attempt || !matches!(container.state, State::Starting(_)) {
        return;
    }

    container.container_id = container_id;
    container.ran = true;
    container.create_tries = 0;
    container.state = State::Running { since: at };
    // The start has written the volumes, maybe after an update with newer objects.
    actual.volumes.expedite();

    if spec.post_start {
        // The probes begin when the hook has succeeded.
        step.act(Action::RunHook {
            index,
            hook: Hook::PostStart,
            attempt,
        });
    } else {
        probe::begin(spec, container, now);
    }

    step.inform(Some(index), "Created", format!("Created container {}", spec.name));
    step.inform(Some(index), "Started", format!("Started container {}", spec.name));
}

/// Failures to create a container after which its image is requested again: about five minutes.
const TRIES_PER_PULL: u32 = 30;

fn not_created(
    actual: &mut Actual,
    (index, attempt): (Index, u32),
    reason: &'static str,
    message: String,
    now: Millis,
    step: &mut ReconcileOutcome,
) {
    let container = &mut actual.containers[index];
    if container.attempt != attempt || !matches!(container.state, State::Starting(_)) {
        return;
    }
    let not_before = now + retry_delay(container.create_tries);
    container.create_tries += 1;
    // The image is rarely the cause, but it may have been removed here or mended in its registry.
    let asks_again = container.create_tries.is_multiple_of(TRIES_PER_PULL);
    container.pull = if asks_again { Pull::Unknown } else { Pull::Ready };
    if reason == "FailedMount" {
        step.warn(None, "FailedMount", message.clone());
    } else {
        step.warn(Some(index), "Failed", format!("Error: {message}"));
    }
    container.state = State::Waiting(Waiting {
        reason: reason.to_owned(),
        message,
        not_before,
    });
}

fn not_started(
    desired: &Desired,
    actual: &mut Actual,
    (index, attempt): (Index, u32),
    message: String,
    at: Millis,
    step: &mut ReconcileOutcome,
) {
    let container = &mut actual.containers[index];
    if container.attempt != attempt || !container.state.is_alive() {
        return;
    }
    let name = &desired.containers[index].name;
    step.inform(Some(index), "Created", format!("Created container {name}"));
    step.warn(Some(index), "Failed", format!("Error: {message}"));
    container.ran = true;
    container.create_tries = 0;
    container.end(Terminated {
        code: 128,
        reason: "StartError".to_owned(),
        message,
        finished_at: at,
        ..Terminated::default()
    });
}

/// Records the end of a run. Its time is at most `now`, even if another clock is ahead, since the restart would
/// otherwise be delayed.
pub(super) fn exited(actual: &mut Actual, index: Index, attempt: u32, exit: Exit, now: Millis) {
    let interrupted = exit.interrupted || actual.is_shutting_down();
    let container = &mut actual.containers[index];
    if container.attempt != attempt || !container.state.is_alive() {
        return;
    }
    let reason = if interrupted && !exit.oom {
        Terminated::INTERRUPTED
    } else {
        exit.reason()
    };
    // The wall clock, by which the shim has noted the start, may have been set since.
    let started_at = match container.state {
        State::Running { since } => since,
        _ => exit.started_at.min(now),
    };
    container.ran = true;
    container.end(Terminated {
        code: exit.code,
        signal: exit.signal,
        reason: reason.to_owned(),
        message: exit.message,
        started_at,
        finished_at: exit.finished_at.min(now),
        container_id: container.container_id.clone(),
    });
}
