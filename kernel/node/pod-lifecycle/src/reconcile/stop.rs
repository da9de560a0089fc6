//! Stops pods and containers: `preStop` hooks, stop signal, grace period, kill, and removal.
//!
//! A pod that takes connections through Services gets its stop signals only after the EndpointSlices have ceased to
//! list it and new connections have ceased to come, so that none meets a closed port.
use super::{
    Action, Actual, Deletion, Desired, Hook, Index, Millis, ReconcileOutcome, Role, Sandbox, StopCause,
    actual::{Accepted, Endpoint, Stop, Stopping, Terminal},
};

/// Time after the kill until the sandbox is removed even if processes remain.
const KILL_TIMEOUT: Millis = 5_000;

/// Longest time that the stop signals wait for the EndpointSlices. They never wait longer than half of the grace
/// period, so that the containers have time to end.
const MAX_ENDPOINT_WAIT: Millis = 2_000;

/// The same limit for a pod that still accepts new connections. They show that the servers or another node are late.
const MAX_CONNECTION_WAIT: Millis = 5_000;

/// Time in which the datapaths of all nodes usually follow a change of the EndpointSlices, and for which a pod must have
/// accepted no connection.
const DATAPATH_DELAY: Millis = 500;

/// Time between signal and kill of a container that got its signal only at the end of the grace period.
const MIN_GRACE: Millis = 2_000;

impl Stop {
    /// Returns a stop that begins at `now`, with a grace period in milliseconds.
    pub fn new(cause: StopCause, now: Millis, grace: Millis) -> Self {
        let longest = match cause {
            StopCause::Deleted | StopCause::DeadlineExceeded | StopCause::Evicted => grace / 2,
            // No wait for the EndpointSlices: the containers that take connections have ended, or the node shuts down.
            StopCause::Finished | StopCause::NodeShutdown | StopCause::HostShutdown => 0,
        };
        Stop {
            cause,
            deadline: now.saturating_add(grace),
            slices_by: now.saturating_add(longest.min(MAX_ENDPOINT_WAIT)),
            signal_by: now.saturating_add(longest.min(MAX_CONNECTION_WAIT)),
        }
    }

    /// Replaces an earlier stop, whose deadlines can only become shorter.
    fn after(self, earlier: Option<&Stop>) -> Self {
        match earlier {
            Some(earlier) => Stop {
                cause: self.cause,
                deadline: self.deadline.min(earlier.deadline),
                slices_by: self.slices_by.min(earlier.slices_by),
                signal_by: self.signal_by.min(earlier.signal_by),
            },
            None => self,
        }
    }
}

/// Checks whether the pod has to stop from now on, or sooner than before.
pub(super) fn notice(desired: &Desired, actual: &mut Actual, now: Millis, step: &mut ReconcileOutcome) {
    let grace = match desired.deletion {
        Deletion::No => return notice_deadline(desired, actual, now, step),
        Deletion::Graceful(grace) => grace,
        Deletion::Gone => 0,
    };
    let stop = Stop::new(StopCause::Deleted, now, grace);
    actual.stop = Some(stop.after(actual.stop.as_ref()));
}

fn notice_deadline(desired: &Desired, actual: &mut Actual, now: Millis, step: &mut ReconcileOutcome) {
    let (Some(deadline), Some(start), None, None) = (
        desired.active_deadline,
        actual.start_time,
        &actual.stop,
        &actual.terminal,
    ) else {
        return;
    };
    if now < start + deadline {
        return step.wake(start + deadline);
    }
    let message = "Pod was active on the node longer than the specified deadline".to_owned();
    step.inform(None, "DeadlineExceeded", message.clone());
    let stop = Stop::new(StopCause::DeadlineExceeded, now, desired.grace);
    fail(actual, stop, "DeadlineExceeded", message);
}

/// Fails a pod whose room a critical one needs. It has its whole grace period.
pub(super) fn preempt(desired: &Desired, actual: &mut Actual, now: Millis, step: &mut ReconcileOutcome) {
    if actual.stop.is_none() {
        let message = "Preempted in order to admit critical pod".to_owned();
        step.warn(None, "Preempting", message.clone());
        actual.disruption = Some("Pod was preempted by Kubelet to accommodate a critical pod.".to_owned());
        fail(
            actual,
            Stop::new(StopCause::Evicted, now, desired.grace),
            "Preempting",
            message,
        );
    }
}

/// Stops a pod that has failed, whatever its containers do.
pub(super) fn fail(actual: &mut Actual, stop: Stop, reason: &str, message: String) {
    actual.stop = Some(stop);
    actual.terminal = Some(Terminal {
        succeeded: false,
        reason: Some(reason.to_owned()),
        message: Some(message),
    });
}

/// Continues to stop the pod, or single containers whose probe or `postStart` hook failed.
pub(super) fn advance(desired: &Desired, actual: &mut Actual, now: Millis, step: &mut ReconcileOutcome) {
    if let Some(stop) = actual.stop.clone() {
        stop_containers(desired, actual, &stop, now, step);
    }
    send_signals(desired, actual, now, step);
    kill_overdue(actual, now, step);
    if let Some(stop) = &actual.stop {
        let overdue = now >= stop.deadline.saturating_add(KILL_TIMEOUT);
        if !overdue && actual.is_alive() {
            step.wake(stop.deadline.saturating_add(KILL_TIMEOUT));
        }
        if overdue || !actual.is_alive() {
            clean_up(desired, actual, step);
        }
    }
}

/// Begins to stop each running container. As in Kubernetes, the `preStop` hooks of sidecars run at once, too.
fn stop_containers(desired: &Desired, actual: &mut Actual, stop: &Stop, now: Millis, step: &mut ReconcileOutcome) {
    for (index, spec) in desired.containers.iter().enumerate() {
        if actual.containers[index].state.is_running() {
            let message = format!("Stopping container {}", spec.name);
            stop_one(desired, actual, index, stop.deadline, now, message, step);
        }
    }
}

/// Starts to stop a running container with its `preStop` hook, and records when to kill it. [`advance`] sends the
/// signal.
pub(super) fn stop_one(
    desired: &Desired,
    actual: &mut Actual,
    index: Index,
    kill_at: Millis,
    now: Millis,
    why: String,
    step: &mut ReconcileOutcome,
) {
    let container = &mut actual.containers[index];
    if let Some(earlier) = container.kill_at {
        container.kill_at = Some(earlier.min(kill_at));
        return;
    }
    step.inform(Some(index), "Killing", why);
    container.kill_at = Some(kill_at);
    container.stopping = Stopping::Pending;
    if desired.containers[index].pre_stop && kill_at > now {
        container.stopping = Stopping::PreStop;
        step.act(Action::RunHook {
            index,
            hook: Hook::PreStop,
            attempt: container.attempt,
        });
    }
}

/// Returns when the containers of a pod may get their stop signals.
fn signal_time(actual: &Actual) -> Millis {
    let Some(stop) = &actual.stop else { return 0 };
    let unlisted = match actual.endpoint {
        Endpoint::Absent => return unseen_listing_end(actual).min(stop.slices_by),
        Endpoint::Ready => stop.slices_by,
        Endpoint::Removed { at } => stop.slices_by.min(at + actual.watch_delay + DATAPATH_DELAY),
    };
    let quiet = actual.accepted.map_or(0, |accepted| accepted.at + DATAPATH_DELAY);
    unlisted.max(quiet).min(stop.signal_by)
}

/// Returns until when other nodes may use a pod that has just become ready, although this node has not seen it listed. One delay
/// is that of the listing here, and the other that of its end there.
fn unseen_listing_end(actual: &Actual) -> Millis {
    match actual.conditions.get("Ready") {
        Some((true, since)) if actual.watch_delay > 0 => since + 2 * actual.watch_delay + DATAPATH_DELAY,
        _ => 0,
    }
}

/// Sends the stop signals that are due. The sidecars of a pod that stops get theirs last, in reverse order.
fn send_signals(desired: &Desired, actual: &mut Actual, now: Millis, step: &mut ReconcileOutcome) {
    let due = signal_time(actual);
    let mut containers = desired.containers.iter().zip(&actual.containers);
    let last_alive = containers.rposition(|(spec, container)| {
        matches!(spec.role, Role::Init | Role::Sidecar | Role::Main) && container.state.is_alive()
    });
    for (index, container) in actual.containers.iter_mut().enumerate() {
        let Some(kill_at) = container.kill_at.filter(|_| container.state.is_running()) else {
            continue;
        };
        let waits =
            actual.stop.is_some() && desired.containers[index].role == Role::Sidecar && Some(index) < last_alive;
        container.stopping = match container.stopping {
            Stopping::PreStop | Stopping::Queued if now >= kill_at => Stopping::SignalledLate,
            Stopping::Pending | Stopping::Queued if now < kill_at && waits => {
                container.stopping = Stopping::Queued;
                continue;
            }
            Stopping::Pending | Stopping::Queued if now < kill_at && now >= due => Stopping::Signalled,
            Stopping::Pending | Stopping::Queued if now < kill_at => {
                step.wake(due);
                continue;
            }
            _ => continue,
        };
        step.act(Action::Stop { index });
    }
}

fn kill_overdue(actual: &mut Actual, now: Millis, step: &mut ReconcileOutcome) {
    for (index, container) in actual.containers.iter_mut().enumerate() {
        let due = match (container.kill_at, container.stopping) {
            (None, _) | (_, Stopping::Killed) => continue,
            (Some(at), Stopping::SignalledLate) => at.saturating_add(MIN_GRACE),
            (Some(at), _) => at,
        };
        if !container.state.is_running() {
            continue;
        }
        if now < due {
            step.wake(due);
            continue;
        }
        container.stopping = Stopping::Killed;
        step.act(Action::Kill { index });
    }
}

/// Removes the sandbox once nothing runs, or processes could not be killed. Then removes the pod if it was deleted.
fn clean_up(desired: &Desired, actual: &mut Actual, step: &mut ReconcileOutcome) {
    let cause = actual.stop.as_ref().map(|stop| stop.cause);
    match actual.sandbox {
        _ if cause == Some(StopCause::HostShutdown) => actual.forgotten = true,
        Sandbox::Ready | Sandbox::Lost => {
            actual.sandbox = Sandbox::Removing;
            step.act(Action::RemoveSandbox);
        }
        // Wait for the report of the running action.
        Sandbox::Creating | Sandbox::Removing => {}
        Sandbox::Absent { .. } => {
            actual.sandbox = Sandbox::Removed;
            clean_up(desired, actual, step);
        }
        Sandbox::Removed => {
            if desired.deletion != Deletion::No || cause == Some(StopCause::NodeShutdown) {
                actual.forgotten = true;
                step.act(Action::Forget);
            }
        }
    }
}

impl Actual {
    /// Stops the pod with the node or with the host, within `grace` milliseconds. It is not ready from now on, so that
    /// Services turn to the pods of other nodes.
    pub fn shut_down(&mut self, cause: StopCause, grace: Millis, now: Millis) {
        self.stop = Some(Stop::new(cause, now, grace).after(self.stop.as_ref()));
        self.containers.iter_mut().for_each(|container| container.ready = false);
    }

    /// Records how many connections the pod has accepted. Calls `count` only while the stop signals may depend on that.
    pub fn count_connections(&mut self, desired: &Desired, now: Millis, count: impl FnOnce() -> Option<u64>) {
        let may_wait = match &self.stop {
            Some(stop) => now < stop.signal_by,
            None => desired.deletion != Deletion::No,
        };
        if may_wait
            && self.endpoint != Endpoint::Absent
            && let Some(total) = count()
            && self.accepted.is_none_or(|before| before.total != total)
        {
            self.accepted = Some(Accepted { total, at: now });
        }
    }

    pub(super) fn is_shutting_down(&self) -> bool {
        let cause = self.stop.as_ref().map(|stop| stop.cause);
        matches!(cause, Some(StopCause::NodeShutdown | StopCause::HostShutdown))
    }
}
