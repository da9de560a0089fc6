//! Reads the line of a log that best explains a stopped release, before its pods are gone.
use crate::node_clients::NodeClients;
use sampan_api::{
    Object, rpc,
    views::{ContainerStatus, PodStatus},
};
use std::{net::IpAddr, time::Duration};

/// The limits of the read. The controller waits no longer either.
const TIMEOUT: Duration = Duration::from_secs(1);
const MAX_LINES: u32 = 30;
const MAX_BYTES: usize = 64 << 10;

/// A line with one of these words is preferred to a later one, such as that of an access log.
const ERROR_WORDS: [&str; 4] = ["error", "panic", "fatal", "exception"];

/// Reads the log of a crashed container of the ReplicaSet, or else of the pod at `failing`, or else of any.
pub async fn read(set: &Object, failing: Option<IpAddr>, nodes: &NodeClients) -> Option<String> {
    let pods = nodes.replica.snapshot().owned_by(&set.metadata.uid);
    let requests = pods.iter().filter_map(|(_, pod)| request(pod, failing));
    let (_, request) = requests.max_by_key(|(rank, _)| *rank)?;

    let log = tokio::time::timeout(TIMEOUT, tail(request, nodes)).await.ok()??;
    best_line(&String::from_utf8_lossy(&log)).map(str::to_owned)
}

/// Returns the request for a pod's log, after whether the pod has crashed and whether it is the failing one.
fn request(pod: &Object, failing: Option<IpAddr>) -> Option<((bool, bool), rpc::LogsRequest)> {
    let status = pod.field_value("status");
    let status = PodStatus::new(&status);
    let is_failing = status
        .pod_ips()
        .iter()
        .any(|own| failing.is_some() && own.ip().parse().ok() == failing);

    let ended_run = |container: ContainerStatus<'_>| {
        let ends = [container.state().terminated(), container.last_state().terminated()];
        let end = ends.into_iter().find(|end| end.is_set())?;
        Some((container.name().to_owned(), end.container_id().to_owned()))
    };
    let crashed = status.container_statuses().iter().find_map(ended_run);
    let rank = (crashed.is_some(), is_failing);

    let first = || {
        Some((
            status.container_statuses().iter().next()?.name().to_owned(),
            String::new(),
        ))
    };
    let (container, container_id) = crashed.or_else(first)?;
    let request = rpc::LogsRequest {
        namespace: pod.metadata.namespace.clone(),
        pod: pod.metadata.name.clone(),
        container,
        container_id,
        tail: Some(MAX_LINES),
        ..rpc::LogsRequest::default()
    };
    Some((rank, request))
}

async fn tail(request: rpc::LogsRequest, nodes: &NodeClients) -> Option<Vec<u8>> {
    let mut node = nodes.node_of_pod(&request.namespace, &request.pod).ok()?;
    let mut chunks = node.client.logs(request).await.ok()?.into_inner();

    let mut log = Vec::new();
    while log.len() < MAX_BYTES
        && let Ok(Some(chunk)) = chunks.message().await
    {
        log.extend_from_slice(&chunk.data);
    }
    Some(log)
}

fn best_line(log: &str) -> Option<&str> {
    let lines = || log.lines().map(str::trim).filter(|line| !line.is_empty());
    let is_error = |line: &&str| ERROR_WORDS.iter().any(|word| line.to_ascii_lowercase().contains(word));
    lines().rfind(is_error).or_else(|| lines().next_back())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_goes_before_later_lines() {
        assert_eq!(
            best_line("started\nKeyError: 'price'\nGET /cart 500\n"),
            Some("KeyError: 'price'")
        );
        assert_eq!(best_line("started\nGET /cart 500\n\n"), Some("GET /cart 500"));
        assert_eq!(best_line("\n"), None);
    }
}
