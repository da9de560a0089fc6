//! Reads what a trial needs of pods: their crashes, and whether they have found a node.
use sampan_sdk::{
    controller::{Object, Query, Snapshot},
    time,
    views::{ContainerStatus, PodStatus},
};

const FIELDS: &[&str] = &["metadata", "status"];

/// A container that has run this long since its crash has recovered.
const RECOVERY_MS: u64 = 10_000;

/// The reason of a container that has ended with its node, as by a reboot.
const LOST: &str = "ContainerStatusUnknown";

pub fn of(set: &Object, snapshot: &dyn Snapshot) -> Vec<Object> {
    let mut pods = snapshot.list(&Query::owned("pods", set).only(FIELDS));
    pods.retain(workload::pods::is_live);
    pods
}

pub fn is_unschedulable(pod: &Object) -> bool {
    pod.has_condition("PodScheduled", "False")
}

/// Describes the crash of a pod's container. Init containers do not count, since many fail until another service is up.
pub fn crash(pod: &Object, now_ms: u64) -> Option<String> {
    let describe = |container: ContainerStatus<'_>| {
        let started = container.state().running().started_at().and_then(time::parse);
        if started.is_some_and(|started| now_ms.abs_diff(started) >= RECOVERY_MS) {
            return None;
        }

        let ends = [container.state().terminated(), container.last_state().terminated()];
        let end = ends.into_iter().find(|end| end.is_set() && end.reason() != LOST)?;
        // A container that has not started has no log. Any other message is the program's own, and may hold a secret.
        let cause = match end.reason() {
            reason @ "StartError" => format!("{reason}: {}", end.message()),
            reason => reason.to_owned(),
        };
        Some(format!(
            "container {} of pod {} exited with code {} ({cause})",
            container.name(),
            pod.name(),
            end.exit_code()
        ))
    };
    PodStatus::new(pod.status())
        .container_statuses()
        .iter()
        .find_map(describe)
}
