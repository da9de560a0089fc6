//! Requests for logs of the node's pods.
use super::ResponseStream;
use crate::{
    node::{
        Node,
        view::{ContainerView, PodView},
    },
    runtime::container_id,
};
use jiff::{SignedDuration, Timestamp};
use sampan_api::{ApiError, Key, Reason, rpc};
use sampan_shim_client::logs::{LogOptions, Reader, send};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::{StreamExt, wrappers::ReceiverStream};

/// Returns the requested log as a stream.
///
/// # Errors
/// If there is no such pod or container, it has no log yet, or the log of a run to follow is gone.
pub fn logs(node: Arc<Node>, request: rpc::LogsRequest) -> Result<ResponseStream<rpc::LogsResponse>, ApiError> {
    let namespace = request.namespace.clone();
    let pod = request.pod.clone();
    let view = node
        .views
        .get(&namespace, &pod)
        .ok_or_else(|| ApiError::not_found(&Key::new("pods", &namespace, &pod)))?;
    let container = container(&view, &pod, &request.container)?;

    let is_named = |run: &u32| container_id(&view.uid, &container.name, *run) == request.container_id;
    // A container that waits for its next run has the logs of two earlier ones.
    let named = (container.attempt.saturating_sub(2)..=container.attempt).find(is_named);
    let attempt = named.map_or_else(|| attempt(container, &request), Ok)?;
    let path = node.log_path(&view.uid, &container.name, attempt);
    // A follower that resumes must not take another run, or an empty log, for the rest of its own.
    let is_gone = named.is_none_or(|run| run < container.attempt && !path.exists());
    if request.follow && !request.container_id.is_empty() && is_gone {
        let message = format!(
            "the rest of the log is gone: container {} in pod {pod} has been restarted or replaced",
            container.name
        );
        return Err(ApiError::new(Reason::Expired, message));
    }
    if request.previous && !path.exists() {
        return Err(no_previous(container, &request));
    }

    let since = (request.since_seconds > 0)
        .then(|| {
            Timestamp::now()
                .checked_sub(SignedDuration::from_secs(i64::from(request.since_seconds)))
                .ok()
        })
        .flatten();
    let from_second = |second| Timestamp::from_second(second).unwrap_or(Timestamp::MAX);
    let since = since.max(request.since_time.map(|second| from_second(second.max(0))));
    let tail = request.tail.map(|tail| usize::try_from(tail).unwrap_or(usize::MAX));

    let reader = Reader::new(
        path,
        LogOptions {
            tail,
            timestamps: request.timestamps,
            since,
            grep: request.grep.clone(),
        },
    );

    let (sink, chunks) = mpsc::channel(4);
    let uid = view.uid.clone();
    let name = container.name.clone();
    let follow = request.follow && !request.previous;
    sampan_tasks::spawn_blocking(move || {
        let alive = || {
            let view = node.views.get(&namespace, &pod).filter(|view| view.uid == uid);
            let container = view.and_then(|view| view.containers.into_iter().find(|c| c.name == name));
            container.is_some_and(|container| container.alive && container.attempt == attempt)
        };
        if let Err(error) = send(reader, follow, alive, &sink) {
            let _ = sink.blocking_send(Err(ApiError::internal(format!("the log of container {name}: {error}"))));
        }
    });

    let answer = |chunk: Result<_, ApiError>| chunk.map(|data| rpc::LogsResponse { data }).map_err(Into::into);
    Ok(Box::pin(ReceiverStream::new(chunks).map(answer)))
}

/// Returns the container with a name, or, if the name is empty, the only one of `spec.containers`.
pub(super) fn container<'a>(view: &'a PodView, pod: &str, name: &str) -> Result<&'a ContainerView, ApiError> {
    let regular: Vec<_> = view.containers.iter().filter(|container| container.regular).collect();
    let found = match regular[..] {
        [only] if name.is_empty() => Some(only),
        _ => view.containers.iter().find(|container| container.name == name),
    };
    found.ok_or_else(|| {
        let names: Vec<_> = view.containers.iter().map(|c| c.name.as_str()).collect();
        ApiError::bad_request(match name {
            "" => format!(
                "a container name must be specified for pod {pod}, choose one of: [{}]",
                names.join(" ")
            ),
            _ => format!("pod {pod} has no container {name}: choose one of: {}", names.join(", ")),
        })
    })
}

/// Returns the requested run: the latest that started, or the previous one.
fn attempt(container: &ContainerView, request: &rpc::LogsRequest) -> Result<u32, ApiError> {
    let newest = if container.ran || container.alive {
        Some(container.attempt)
    } else {
        container.attempt.checked_sub(1)
    };
    let Some(newest) = newest else {
        let message = format!(
            "container {} in pod {} is waiting to start: {}",
            container.name, request.pod, container.waits
        );
        return Err(ApiError::new(Reason::BadRequest, message));
    };
    if !request.previous {
        return Ok(newest);
    }
    newest.checked_sub(1).ok_or_else(|| no_previous(container, request))
}

fn no_previous(container: &ContainerView, request: &rpc::LogsRequest) -> ApiError {
    let message = format!(
        "previous terminated container {} in pod {} not found",
        container.name, request.pod
    );
    ApiError::bad_request(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_run_that_is_meant() {
        let of = |attempt, ran, previous| {
            let container = ContainerView {
                name: "web".into(),
                regular: true,
                attempt,
                ran,
                alive: ran,
                waits: "CrashLoopBackOff".into(),
            };
            super::attempt(
                &container,
                &rpc::LogsRequest {
                    previous,
                    ..rpc::LogsRequest::default()
                },
            )
        };
        assert_eq!(of(0, true, false).unwrap(), 0);
        assert_eq!(of(3, true, true).unwrap(), 2);
        assert_eq!(of(3, false, false).unwrap(), 2);
        assert!(
            of(0, true, true)
                .unwrap_err()
                .message
                .contains("previous terminated container web")
        );
        assert!(of(0, false, false).unwrap_err().message.contains("CrashLoopBackOff"));
    }

    #[test]
    fn the_container_that_is_meant() {
        let one = |name: &str| ContainerView {
            name: name.into(),
            regular: !["init", "debugger"].contains(&name),
            ..ContainerView::default()
        };
        let of = |names: &[&str], wanted: &str| {
            let view = PodView {
                uid: "u1".into(),
                containers: names.iter().map(|name| one(name)).collect(),
            };
            container(&view, "web", wanted)
                .map(|container| container.name.clone())
                .map_err(|error| error.message)
        };
        assert_eq!(of(&["a"], "").unwrap(), "a");
        assert_eq!(of(&["init", "a", "debugger"], "").unwrap(), "a");
        assert_eq!(of(&["a", "b"], "b").unwrap(), "b");
        assert!(of(&["a", "b"], "").unwrap_err().contains("[a b]"));
        assert!(of(&["a"], "x").unwrap_err().contains("no container x"));
    }
}
