//! Decides the next actions of a pod: images, sandbox, init containers in order, then the other containers.
use super::{
    Action, Actual, Container, ContainerSpec, Deletion, Desired, Index, Millis, Pull, ReconcileOutcome, Restart, Role,
    Sandbox, State, StopCause, Terminated, Waiting,
    actual::{Stop, Terminal},
    hook, periodic, probe, replace, resize, restart_rules,
    size::Resize,
    stop,
};

/// Returns what to do now for a pod. Started actions are recorded in `actual`, so that they are not started twice.
pub fn reconcile(desired: &Desired, actual: &mut Actual, now: Millis) -> ReconcileOutcome {
    let mut step = ReconcileOutcome::default();
    if actual.forgotten {
        return step;
    }

    stop::notice(desired, actual, now, &mut step);
    replace::resume(actual, now);
    finish(desired, actual, now);

    let is_restarting = restart_rules::restart_all(desired, actual, now, &mut step);
    let is_wanted = actual.stop.is_none() && actual.terminal.is_none() && !is_restarting;
    if is_wanted && actual.hold.is_some() {
        hold_back(desired, actual, now, &mut step);
    } else if is_wanted {
        create_sandbox(actual, now, &mut step);
        replace::follow_images(desired, actual, now, &mut step);
        images(desired, actual, now, &mut step);
        if actual.sandbox == Sandbox::Ready {
            start(desired, actual, now, &mut step);
        }
        resize::schedule(desired, actual, now, &mut step);
        resize::schedule_pod(desired, actual, now, &mut step);
        probe::schedule(desired, actual, now, &mut step);
        periodic::schedule(desired, actual, now, &mut step);
    } else if desired.deletion != Deletion::Gone && !actual.is_shutting_down() {
        // Containers may serve and call the API for as long as their grace period lasts.
        probe::schedule(desired, actual, now, &mut step);
        periodic::update_volumes(desired, actual, now, &mut step);
    }

    stop::advance(desired, actual, now, &mut step);
    if let Some(at) = actual.awaited_replacement(now) {
        step.wake(at);
    }
    step
}

/// Stops the containers of a pod that must not run, and lets those wait that will run again.
fn hold_back(desired: &Desired, actual: &mut Actual, now: Millis, step: &mut ReconcileOutcome) {
    for (index, spec) in desired.containers.iter().enumerate() {
        let container = &mut actual.containers[index];
        match &container.state {
            State::Running { .. } => {
                container.is_replaced = true;
                let kill_at = now.saturating_add(desired.grace);
                let why = format!("Stopping container {}", spec.name);
                stop::stop_one(desired, actual, index, kill_at, now, why, step);
            }
            State::Terminated(ended) if restarts(spec, ended) == RestartDecision::Run => {
                container.last = Some(ended.clone());
                container.state = State::default();
            }
            _ => {}
        }
    }
}

fn create_sandbox(actual: &mut Actual, now: Millis, step: &mut ReconcileOutcome) {
    match actual.sandbox {
        Sandbox::Absent { not_before } if now < not_before => step.wake(not_before),
        Sandbox::Absent { .. } | Sandbox::Lost => {
            actual.sandbox = Sandbox::Creating;
            step.act(Action::CreateSandbox);
        }
        _ => {}
    }
}

/// Requests all images at once, regardless of the containers' order, so that the pod starts sooner.
fn images(desired: &Desired, actual: &mut Actual, now: Millis, step: &mut ReconcileOutcome) {
    for (index, container) in actual.containers.iter_mut().enumerate() {
        let spec = &desired.containers[index];
        let due = match (&container.pull, &container.state) {
            (_, State::Running { .. } | State::Starting(_)) => false,
            (Pull::Unknown, State::Waiting(waiting)) => now >= waiting.not_before,
            // A container that will not run again needs no image.
            (Pull::Unknown, State::Terminated(ended)) => restarts(spec, ended) == RestartDecision::Run,
            (Pull::Failed { at, retry_at }, _) => {
                let at = *at;
                let retry_at = *retry_at;
                pull_back_off(index, spec, container, (at, now), step);
                step.wake(retry_at);
                now >= retry_at
            }
            (Pull::UnderWay | Pull::Ready, _) => false,
        };
        if due {
            container.pull = Pull::UnderWay;
            step.act(Action::EnsureImage { index });
        }
    }
}

/// Time during which a failed pull is shown as `ErrImagePull`, before it becomes `ImagePullBackOff`.
const PULL_ERROR_TIME: Millis = 2_000;

fn pull_back_off(
    index: Index,
    spec: &ContainerSpec,
    container: &mut Container,
    (at, now): (Millis, Millis),
    step: &mut ReconcileOutcome,
) {
    let State::Waiting(waiting) = &mut container.state else {
        return;
    };
    if waiting.reason != "ErrImagePull" {
        return;
    }
    if now < at + PULL_ERROR_TIME {
        return step.wake(at + PULL_ERROR_TIME);
    }
    waiting.message = format!(
        "Back-off pulling image \"{}\": ErrImagePull: {}",
        spec.image, waiting.message
    );
    waiting.reason = "ImagePullBackOff".to_owned();
    step.inform(
        Some(index),
        "BackOff",
        format!("Back-off pulling image \"{}\"", spec.image),
    );
}

/// What to do with a container whose run has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RestartDecision {
    Run,
    /// It has succeeded.
    Done,
    /// It has failed.
    Failed,
}

fn restarts(spec: &ContainerSpec, ended: &Terminated) -> RestartDecision {
    let always = match spec.role {
        Role::Sidecar => true,
        Role::Init => false,
        Role::Ephemeral => return RestartDecision::Done,
        Role::Main => spec.restart == Restart::Always,
    };
    let always = always || restart_rules::action(spec, ended).is_some();
    match (always, ended.has_succeeded(), spec.restart) {
        (true, ..) => RestartDecision::Run,
        (false, true, _) => RestartDecision::Done,
        (false, _, Restart::Never) => RestartDecision::Failed,
        (false, ..) => RestartDecision::Run,
    }
}

fn start(desired: &Desired, actual: &mut Actual, now: Millis, step: &mut ReconcileOutcome) {
    let mut initialized = true;
    for (index, spec) in desired.containers.iter().enumerate() {
        match spec.role {
            Role::Main if !initialized => continue,
            // Earlier init containers have not finished.
            Role::Init | Role::Sidecar if !initialized && !actual.initialized => continue,
            Role::Init if actual.initialized => continue,
            Role::Main if hook::waits_for_post_start(desired, actual, index) => continue,
            _ => {}
        }
        start_one(desired, actual, index, now, step);
        let container = &actual.containers[index];
        initialized &= match spec.role {
            Role::Init => container.state.ended().is_some_and(Terminated::has_succeeded),
            Role::Sidecar => actual.initialized || container.started,
            Role::Main | Role::Ephemeral => true,
        };
    }
    actual.initialized |= initialized;
}

/// Starts a container that should run, unless something prevents it.
fn start_one(desired: &Desired, actual: &mut Actual, index: Index, now: Millis, step: &mut ReconcileOutcome) {
    let spec = &desired.containers[index];
    let ended = actual.containers[index].state.ended();
    let due = ended.map_or(0, |ended| actual.restart_time(index, ended.finished_at));

    let container = &mut actual.containers[index];
    match &container.state {
        State::Starting(_) | State::Running { .. } => return,
        State::Waiting(waiting) if now < waiting.not_before => return step.wake(waiting.not_before),
        State::Waiting(_) => {}
        State::Terminated(ended) => {
            if restarts(spec, ended) != RestartDecision::Run {
                return;
            }
            container.last = Some(ended.clone());
            if now < due {
                let (waiting, event) = backing_off(desired, spec, ended.finished_at, due);
                container.state = State::Waiting(waiting);
                step.warn(Some(index), "BackOff", event);
                return step.wake(due);
            }
            container.state = State::default();
        }
    }
    if container.pull != Pull::Ready {
        return;
    }

    // A container that ran gets a new attempt number. One that could not be created keeps its number.
    if container.ran {
        container
            .backoff
            .tried(container.last.as_ref().map_or(now, |last| last.finished_at), now);
        container.attempt += 1;
        container.ran = false;
    }

    let waited = match std::mem::take(&mut container.state) {
        State::Waiting(waiting) => waiting,
        _ => Waiting::default(),
    };
    container.state = State::Starting(waited);
    container.resize = Resize::new(spec.size.clone());
    // With the pull policy `Always` the next run contacts the registry again.
    container.pull = if spec.pull_always { Pull::Unknown } else { Pull::Ready };
    step.act(Action::Start {
        index,
        attempt: container.attempt,
    });
}

/// Returns the state of a container that may not restart before `due`, and the message of its event.
fn backing_off(desired: &Desired, spec: &ContainerSpec, finished_at: Millis, due: Millis) -> (Waiting, String) {
    let name = &spec.name;
    let pod = desired.full_name();
    let delay = span(due - finished_at);

    let waiting = Waiting {
        reason: "CrashLoopBackOff".to_owned(),
        message: format!("back-off {delay} restarting failed container={name} pod={pod}"),
        not_before: due,
    };
    let event = format!("Back-off restarting failed container {name} in pod {pod}");
    (waiting, event)
}

/// Returns whether a container has ended and will not run again in this sandbox.
pub fn has_finished(desired: &Desired, actual: &Actual, index: Index) -> bool {
    let ended = actual.containers[index].state.ended();
    !restart_rules::may_restart_all(desired)
        && ended.is_some_and(|ended| restarts(&desired.containers[index], ended) != RestartDecision::Run)
}

/// Returns whether the pod has succeeded, once all containers that had to run have ended.
pub(super) fn result(desired: &Desired, actual: &Actual) -> Option<bool> {
    if restart_rules::trigger(desired, actual).is_some() {
        return None;
    }
    let mut succeeded = true;
    let mut all_done = true;
    for (spec, container) in desired.containers.iter().zip(&actual.containers) {
        let next = container.state.ended().map(|ended| restarts(spec, ended));
        match (spec.role, next) {
            (Role::Init, Some(RestartDecision::Failed)) => return Some(false),
            (Role::Main, Some(RestartDecision::Done)) => {}
            (Role::Main, Some(RestartDecision::Failed)) => succeeded = false,
            (Role::Main, _) => all_done = false,
            _ => {}
        }
    }
    all_done.then_some(succeeded)
}

/// Records the result if there is one. [`stop::advance`] stops the remaining containers.
fn finish(desired: &Desired, actual: &mut Actual, now: Millis) {
    if actual.stop.is_some() || actual.terminal.is_some() {
        return;
    }
    if let Some(succeeded) = result(desired, actual) {
        actual.terminal = Some(Terminal {
            succeeded,
            reason: None,
            message: None,
        });
        actual.stop = Some(Stop::new(StopCause::Finished, now, desired.grace));
    }
}

/// Formats a delay as Kubernetes does: `10s`, `1m20s`, `5m0s`.
fn span(millis: Millis) -> String {
    match millis / 1000 {
        seconds @ 0..60 => format!("{seconds}s"),
        seconds => format!("{}m{}s", seconds / 60, seconds % 60),
    }
}
