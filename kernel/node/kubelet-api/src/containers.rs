//! The paths that end in `NAMESPACE/POD/CONTAINER`: `/containerLogs` and `/checkpoint`. The codes are the kubelet's.
use crate::{
    node::{ContainerName, LogStream, Node},
    response::{self, JSON, Refusal, Response},
};
use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use http::StatusCode;
use jiff::Timestamp;
use sampan_api::rpc;
use serde_json::json;
use std::{io, str::FromStr, time::Duration};

/// Seconds for a checkpoint without the parameter `timeout`.
const DEFAULT_TIMEOUT: u32 = 120;

pub fn logs(node: &Node, path: &str, query: &str) -> Result<Response, Refusal> {
    let ContainerName {
        namespace,
        pod,
        container,
    } = find(node, path)?;

    let is_set = |name| last(query, name).is_some_and(|text| text != "0" && !text.eq_ignore_ascii_case("false"));
    let limit = parsed::<usize>(query, "limitBytes")?;
    let seconds = parsed::<u32>(query, "sinceSeconds")?;
    let since_time = parsed(query, "sinceTime")?.map(Timestamp::as_second);
    if limit == Some(0) || seconds == Some(0) || (seconds.is_some() && since_time.is_some()) {
        let message = "limitBytes and sinceSeconds must be above 0, and sinceSeconds excludes sinceTime";
        return Err((StatusCode::UNPROCESSABLE_ENTITY, message.to_owned()));
    }

    if last(query, "stream").is_some_and(|stream| stream != "All") {
        return Err((
            StatusCode::BAD_REQUEST,
            "stdout and stderr are only read together".to_owned(),
        ));
    }

    let request = rpc::LogsRequest {
        namespace,
        pod,
        container,
        follow: is_set("follow"),
        previous: is_set("previous"),
        timestamps: is_set("timestamps"),
        tail: match last(query, "tail").as_deref() {
            None => parsed(query, "tailLines")?,
            Some("all") => None,
            Some(_) => parsed(query, "tail")?,
        },
        since_seconds: seconds.unwrap_or(0),
        since_time,
        ..rpc::LogsRequest::default()
    };

    let chunks = node
        .agent
        .logs(request)
        .map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))?;
    Ok(response::chunked(limited(chunks, limit.unwrap_or(usize::MAX))))
}

/// Ends after `limit` bytes, without waiting for more.
fn limited(chunks: LogStream, limit: usize) -> impl Stream<Item = io::Result<Bytes>> {
    futures::stream::try_unfold((chunks, limit), |(mut chunks, left)| async move {
        if left == 0 {
            return io::Result::Ok(None);
        }
        let next = chunks.try_next().await.map_err(io::Error::other)?;
        Ok(next.map(|chunk| {
            let length = left.min(chunk.data.len());
            (chunk.data.slice(..length), (chunks, left - length))
        }))
    })
}

pub async fn checkpoint(node: &Node, path: &str, query: &str) -> Result<Response, Refusal> {
    let name = find(node, path)?;
    let seconds = parsed::<u32>(query, "timeout").map_err(|(_, message)| (StatusCode::NOT_FOUND, message))?;
    let seconds = seconds.filter(|seconds| *seconds > 0).unwrap_or(DEFAULT_TIMEOUT);
    match node.agent.checkpoint(&name, Duration::from_secs(seconds.into())).await {
        Ok(file) => Ok(response::text(
            JSON,
            json!({"items": [file.to_string_lossy()]}).to_string(),
        )),
        Err(error) => Err((
            StatusCode::INTERNAL_SERVER_ERROR,
            format!("checkpointing of {path} failed ({error})"),
        )),
    }
}

fn find(node: &Node, path: &str) -> Result<ContainerName, Refusal> {
    let missing = |message: String| Err((StatusCode::NOT_FOUND, message));
    let Ok([namespace, pod, container]) = <[String; 3]>::try_from(Vec::from_iter(path.split('/').map(str::to_owned)))
    else {
        return missing("the path must end in NAMESPACE/POD/CONTAINER".to_owned());
    };
    let name = ContainerName {
        namespace,
        pod,
        container,
    };
    match node.agent.has_container(&name) {
        Some(true) => Ok(name),
        Some(false) => missing(format!("container {} does not exist", name.container)),
        None => missing("pod does not exist".to_owned()),
    }
}

fn last(query: &str, name: &str) -> Option<String> {
    let named = url::form_urlencoded::parse(query.as_bytes()).filter(|(key, _)| key == name);
    named.last().map(|(_, value)| value.into_owned())
}

fn parsed<T: FromStr>(query: &str, name: &str) -> Result<Option<T>, Refusal> {
    let value = last(query, name).map(|text| text.parse()).transpose();
    value.map_err(|_| {
        (
            StatusCode::BAD_REQUEST,
            format!("cannot parse value of {name} parameter"),
        )
    })
}
