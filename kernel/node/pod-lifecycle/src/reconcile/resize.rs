//! Brings running containers to the requests and limits of their spec: in place, or by a restart if their
//! `resizePolicy` asks for one. The limits of a pod rise before those of its containers, and fall after them.
use super::{
    Action, Actual, Desired, Index, Millis, ReconcileOutcome, State,
    size::{DEFERRED, PENDING, Progress, Resize},
    stop,
};

/// Delay after a failed change, which may succeed once the container uses less memory.
const RETRY_DELAY: Millis = 2_000;

/// Result of a change in place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResizeResult {
    Done,
    Failed(String),
    /// No further attempt can succeed.
    Infeasible(String),
}

/// Begins to change each running container whose size differs from its spec.
pub(super) fn schedule(desired: &Desired, actual: &mut Actual, now: Millis, step: &mut ReconcileOutcome) {
    for (index, spec) in desired.containers.iter().enumerate() {
        let container = &mut actual.containers[index];
        if !container.state.is_running() || container.kill_at.is_some() {
            continue;
        }
        let resize = &mut container.resize;
        let differs = |resource: &String| resize.applied.differs(&spec.size, resource);
        let needs_restart = spec.restarts_for.iter().any(differs);

        match &resize.progress {
            Progress::UnderWay(_) | Progress::Restarting => continue,
            Progress::Infeasible(size) if *size == spec.size && !needs_restart => continue,
            Progress::Failed(size, retry_at) if *size == spec.size && now < *retry_at => {
                step.wake(*retry_at);
                continue;
            }
            Progress::Failed(size, _) if *size == spec.size => {}
            // A failed change may have set some limits, so the former size is applied again, too.
            Progress::Failed(..) => resize.error = None,
            Progress::Idle if resize.applied == spec.size => continue,
            Progress::Idle | Progress::Infeasible(_) => resize.error = None,
        }

        if needs_restart {
            resize.progress = Progress::Restarting;
            container.is_replaced = true;
            let why = format!("Container {} resize requires restart", spec.name);
            stop::stop_one(
                desired,
                actual,
                index,
                now.saturating_add(desired.grace),
                now,
                why,
                step,
            );
        } else {
            resize.progress = Progress::UnderWay(spec.size.clone());
            step.act(Action::Resize {
                index,
                attempt: container.attempt,
                changes_memory_limit: resize.applied.limit("memory") != spec.size.limit("memory"),
            });
        }
    }
}

/// Changes the pod's cgroup once its containers have their sizes.
pub(super) fn schedule_pod(desired: &Desired, actual: &mut Actual, now: Millis, step: &mut ReconcileOutcome) {
    let resize = &mut actual.resize;
    let due = match &resize.progress {
        Progress::UnderWay(_) => return,
        Progress::Idle if resize.applied == desired.size => return,
        Progress::Failed(size, retry_at) if *size == desired.size => *retry_at,
        _ => {
            // Containers set the pod's limits as far as they can, so these are written even if the resize is taken back.
            (resize.progress, resize.error) = (Progress::Failed(desired.size.clone(), now), None);
            now
        }
    };
    let is_changing = actual.containers.iter().any(|container| match container.state {
        State::Starting(_) => true,
        State::Running { .. } => container.resize.progress != Progress::Idle,
        State::Waiting(_) | State::Terminated(_) => false,
    });
    if now < due {
        step.wake(due);
    } else if !is_changing && actual.is_alive() {
        actual.resize.progress = Progress::UnderWay(desired.size.clone());
        step.act(Action::ResizePod);
    }
}

/// Applies the result of a change in place of a container, or else of the pod.
pub(super) fn ended(
    actual: &mut Actual,
    index: Option<Index>,
    result: ResizeResult,
    now: Millis,
    step: &mut ReconcileOutcome,
) {
    let (resize, owner) = match index {
        Some(index) => (&mut actual.containers[index].resize, "container"),
        None => (&mut actual.resize, "pod"),
    };
    let Progress::UnderWay(size) = resize.progress.clone() else {
        return;
    };

    let (progress, reason, message) = match result {
        ResizeResult::Done => {
            *resize = Resize::new(size);
            // The downward API shows requests and limits.
            actual.volumes.expedite();
            return step.inform(
                index,
                "ResizeCompleted",
                format!("Changed the {owner}'s resources in place"),
            );
        }
        ResizeResult::Failed(message) => (Progress::Failed(size, now + RETRY_DELAY), "ResizeError", message),
        ResizeResult::Infeasible(message) => (Progress::Infeasible(size), "ResizeInfeasible", message),
    };

    resize.progress = progress;
    if resize.error.replace(message.clone()).as_ref() != Some(&message) {
        step.warn(index, reason, message);
    }
}

/// Returns the reason and the message of [`PENDING`] or `IN_PROGRESS`, if the pod has that condition.
pub(super) fn condition(actual: &Actual, kind: &str) -> Option<(Option<String>, Option<String>)> {
    let is_pending = kind == PENDING;
    if is_pending && actual.deferral.is_some() {
        let reason = if actual.is_infeasible { "Infeasible" } else { DEFERRED };
        return Some((Some(reason.to_owned()), actual.deferral.clone()));
    }
    let running = actual
        .containers
        .iter()
        .filter(|container| container.state.is_running());
    // The pod waits for its containers, so it makes no progress while one of them cannot.
    let is_stuck = running
        .clone()
        .any(|container| matches!(container.resize.progress, Progress::Infeasible(_)));
    let all = running
        .map(|container| &container.resize)
        .chain((actual.is_alive() && !is_stuck).then_some(&actual.resize));
    let changing = all.filter(|resize| match resize.progress {
        Progress::Idle => false,
        Progress::Infeasible(_) => is_pending,
        _ => !is_pending,
    });
    let error = changing.max_by_key(|resize| resize.error.is_some())?.error.clone();
    let reason = if is_pending { "Infeasible" } else { "Error" };
    Some((error.is_some().then(|| reason.to_owned()), error))
}
