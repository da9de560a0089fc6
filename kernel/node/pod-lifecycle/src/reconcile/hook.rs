//! Applies the results of lifecycle hooks. As in Kubernetes, events do not contain the output of hooks, which could
//! reveal secrets.
use super::{Actual, Desired, Hook, Index, Millis, Pull, ReconcileOutcome, State, actual::Stopping, probe, stop};

/// Applies the result of a hook of a container that still runs.
pub(super) fn ended(
    desired: &Desired,
    actual: &mut Actual,
    (index, hook): (Index, Hook),
    succeeded: bool,
    now: Millis,
    step: &mut ReconcileOutcome,
) {
    let container = &mut actual.containers[index];
    match hook {
        Hook::PreStop => {
            if !succeeded {
                step.warn(Some(index), "FailedPreStopHook", "PreStopHook failed");
            }
            if container.stopping == Stopping::PreStop {
                container.stopping = Stopping::Pending;
            }
        }
        // A container that is being stopped is not probed any more.
        Hook::PostStart if container.kill_at.is_some() => {}
        Hook::PostStart if succeeded => probe::begin(&desired.containers[index], container, now),
        Hook::PostStart => {
            step.warn(Some(index), "FailedPostStartHook", "PostStartHook failed");
            let kill_at = now.saturating_add(desired.grace);
            let why = "FailedPostStartHook".to_owned();
            stop::stop_one(desired, actual, index, kill_at, now, why, step);
        }
    }
}

/// Returns whether the first start of a container waits for the `postStart` hook of an earlier one. The kubelet starts
/// containers one after the other, and proxies use such a hook to be ready before the application.
pub(super) fn waits_for_post_start(desired: &Desired, actual: &Actual, index: Index) -> bool {
    let own = &actual.containers[index];
    let mut earlier = desired.containers.iter().zip(&actual.containers).take(index);
    own.attempt == 0
        && !own.ran
        && earlier.any(|(spec, container)| {
            spec.post_start
                && match container.state {
                    State::Waiting(_) => container.pull == Pull::UnderWay,
                    State::Starting(_) => true,
                    // The end of the hook begins the probes, or stops the container.
                    State::Running { .. } => {
                        !container.started && container.probes.is_empty() && container.kill_at.is_none()
                    }
                    State::Terminated(_) => false,
                }
        })
}
