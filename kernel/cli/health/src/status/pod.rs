//! The problem of a pod, and of its containers.
use crate::{Problem, Severity};
use sampan_api::{
    rpc,
    views::{ContainerStateTerminated, ContainerStatus, Pod, PodStatus},
};
use sampan_manifests::doc::Doc;

/// The characters that are shown of the last line of a container's termination message or log.
const MAX_LAST_WORDS: usize = 300;

/// - Problem of pods: No node fits the pod.
/// - Problem of pods: An image is missing, or a container cannot start or has crashed.
/// - Problem of pods: The pod is not ready, and a warning explains why, such as a failed probe or mount, or a network interface that
///   another program has removed.
/// - Problem of pods: The pod has been `Pending` or `NotReady` for two minutes.
/// - Problem of pods: The pod cannot be resized.
pub fn of(pod: &Doc) -> Option<Problem> {
    let status = Pod::new(&pod.value).status();
    let phase = status.phase();
    if phase == "Succeeded" {
        return None;
    }

    let ready = pod.object().condition("Ready");
    if ready.status() == "True" {
        return Problem::with_status(pod, &["PodResizePending"], "True");
    }

    let since = ready.last_transition_time().unwrap_or(pod.object().created());
    let mut containers = status
        .init_container_statuses()
        .iter()
        .chain(status.container_statuses());
    let of_container = containers.find_map(|status| container(pod, status, since));

    if phase == "Failed" {
        let of_pod = |reason| Problem::new(Severity::Past, reason, status.message(), since);
        if status.has(PodStatus::REASON) {
            return Some(of_pod(status.reason()));
        }
        return Some(of_container.unwrap_or_else(|| of_pod(phase)).at(Severity::Past));
    }

    let unscheduled = Problem::with_status(pod, &["PodScheduled"], "False");
    let reason = if phase == "Running" { "NotReady" } else { "Pending" };
    let waiting = || Problem::new(Severity::Waiting, reason, ready.message(), since);
    Some(unscheduled.or(of_container).unwrap_or_else(waiting))
}

/// Returns why a container does not run, unless it is starting or has completed.
fn container(pod: &Doc, status: ContainerStatus<'_>, since: &str) -> Option<Problem> {
    let name = status.name();
    let waiting = status.state().waiting();
    let end = status.state().terminated();
    let last_end = status.last_state().terminated();

    match waiting.reason() {
        "" if end.exit_code() != 0 => Some(exit(pod, name, end, end.reason(), since)),
        "" | "ContainerCreating" | "PodInitializing" => None,
        reason @ "CrashLoopBackOff" if last_end.has(ContainerStateTerminated::EXIT_CODE) => {
            Some(exit(pod, name, last_end, reason, since))
        }
        reason => {
            let message = format!("container {name} ({}): {}", status.image(), waiting.message());
            Some(Problem::new(Severity::Wrong, reason, &message, since))
        }
    }
}

/// Describes the end of a container. If that does not tell the cause, the problem asks for the log.
fn exit(pod: &Doc, name: &str, end: ContainerStateTerminated<'_>, reason: &str, since: &str) -> Problem {
    let message = format!(
        "container {name} exited with code {} ({})",
        end.exit_code(),
        end.reason()
    );
    let mut problem = Problem::new(Severity::Wrong, reason, &message, since);

    match last_line(end.message()) {
        Some(words) => problem.message = format!("{message}: {words}"),
        None if end.reason() == "OOMKilled" => {}
        None => {
            problem.log = Some(Box::new(rpc::LogsRequest {
                namespace: pod.namespace().to_owned(),
                pod: pod.name().to_owned(),
                container: name.to_owned(),
                container_id: end.container_id().to_owned(),
                tail: Some(3),
                ..rpc::LogsRequest::default()
            }));
        }
    }
    problem
}

/// Returns the last line of a text that a container has written, fit for a terminal.
pub fn last_line(text: &str) -> Option<String> {
    let line = text.lines().rfind(|line| !line.trim().is_empty())?;
    Some(line.chars().filter(|c| !c.is_control()).take(MAX_LAST_WORDS).collect())
}
