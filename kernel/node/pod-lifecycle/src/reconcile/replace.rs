//! Replaces the containers whose image is changed in the pod's spec, as the kubelet does.
use super::{Actual, Backoff, Desired, Millis, Pull, ReconcileOutcome, Role, State, stop};

/// Longest time for which a pod stays ready between two runs of a container that is replaced.
const STATUS_DELAY: Millis = 1_000;

/// Lets the containers start again that were stopped for a new image or size, or for a hold.
pub(super) fn resume(actual: &mut Actual, now: Millis) {
    for container in actual.containers.iter_mut().filter(|_| actual.stop.is_none()) {
        if let State::Terminated(ended) = &container.state
            && std::mem::take(&mut container.is_replaced)
        {
            container.last = Some(ended.clone());
            container.state = State::default();
            container.replaced_by = now + STATUS_DELAY;
        }
    }
}

/// Stops each container that runs another image than its spec names, and ends the delays of one that does not run.
pub(super) fn follow_images(desired: &Desired, actual: &mut Actual, now: Millis, step: &mut ReconcileOutcome) {
    for (index, spec) in desired.containers.iter().enumerate() {
        let container = &mut actual.containers[index];
        let image = container.spec_image.get_or_insert_with(|| spec.image.clone());
        // The result of a pull that is under way would be taken for that of the new image.
        if *image == spec.image || container.pull == Pull::UnderWay {
            continue;
        }

        if !container.state.is_alive() {
            image.clone_from(&spec.image);
            (container.pull, container.create_tries) = (Pull::Unknown, 0);
            (container.backoff, container.pull_backoff) = (Backoff::default(), Backoff::default());
            if container.state.ended().is_none() {
                container.state = State::default();
            }
        } else if container.state.is_running() && spec.role != Role::Init && !container.is_replaced {
            container.is_replaced = true;
            let why = format!("Container {} definition changed, will be restarted", spec.name);
            stop::stop_one(
                desired,
                actual,
                index,
                now.saturating_add(desired.grace),
                now,
                why,
                step,
            );
        }
    }
}
