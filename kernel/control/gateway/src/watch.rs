//! Watches: the events of the gRPC stream as lines of JSON.
use crate::{
    call::Call,
    output::Output,
    query::Query,
    response::{self, JSON, Response},
    status::Failure,
};
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use http::StatusCode;
use rand::Rng;
use sampan_api::{Revision, rpc};
use serde_json::{Value, json};
use std::{
    ops::Range,
    task::{Poll, ready},
    time::Duration,
};

/// Seconds of a watch without `timeoutSeconds`. They vary, so that clients do not all return at once.
const DEFAULT_SECONDS: Range<u64> = 1800..3600;
const MAX_SECONDS: u64 = 24 * 3600;

/// Size of a chunk at which no further event is added to it.
const CHUNK_BYTES: usize = 64 << 10;

/// The errors with which a watch ends without an event.
const RESUMABLE: [StatusCode; 2] = [StatusCode::SERVICE_UNAVAILABLE, StatusCode::UNAUTHORIZED];

/// The state of a watch with regard to the objects that exist at its start.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Initial {
    /// They are being sent.
    Send,
    /// They are being sent, and a bookmark with an annotation follows.
    SendAndMark,
    /// The server sends them, but the client did not ask for them.
    Skip,
    Done,
}

/// The events of the server.
trait Events: Stream<Item = tonic::Result<rpc::WatchEvent>> + Unpin {}

impl<S: Stream<Item = tonic::Result<rpc::WatchEvent>> + Unpin> Events for S {}

struct Encoder {
    output: Output,
    initial: Initial,
    has_bookmarks: bool,
    is_first: bool,
}

pub async fn watch(call: Call) -> Result<Response, Failure> {
    let (revision, initial) = start_of(&call.query)?;
    let seconds = call
        .query
        .number::<u64>("timeoutSeconds")?
        .filter(|seconds| *seconds > 0);
    let seconds = seconds.unwrap_or_else(|| rand::rng().random_range(DEFAULT_SECONDS));
    let request = rpc::WatchRequest {
        selection: Some(call.target.selection(&call.query)),
        revision,
    };
    let events = match call.api.objects().watch(request).await.map_err(Failure::from) {
        Ok(events) => events.into_inner(),
        // Clients expect this error as an event.
        Err(failure) if failure.code == StatusCode::GONE => {
            return Ok(response::bytes(StatusCode::OK, JSON, line("ERROR", &failure.status())));
        }
        Err(failure) => return Err(failure),
    };
    let encoder = Encoder {
        output: call.output,
        initial,
        has_bookmarks: call.query.is_set("allowWatchBookmarks"),
        is_first: true,
    };
    let end = tokio::time::sleep(Duration::from_secs(seconds.min(MAX_SECONDS)));
    Ok(response::streamed(JSON, chunks(until(events, end), encoder).map(Ok)))
}

/// Returns the revision after which the server sends changes, or 0 for all objects first.
fn start_of(query: &Query) -> Result<(Revision, Initial), Failure> {
    let forbidden =
        |why: &str| Failure::invalid_option("ListOptions", "resourceVersionMatch", format!("Forbidden: {why}"));
    let revision = query.revision()?.unwrap_or(0);
    match (query.flag("sendInitialEvents"), query.text("resourceVersionMatch")) {
        (None, "") if revision == 0 => Ok((0, Initial::Send)),
        (Some(true), "NotOlderThan") => Ok((0, Initial::SendAndMark)),
        (Some(false), "NotOlderThan") if revision == 0 => Ok((0, Initial::Skip)),
        (None, "") | (Some(false), "NotOlderThan") => Ok((revision, Initial::Done)),
        (None, _) => Err(forbidden(
            "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided",
        )),
        (Some(_), _) => Err(forbidden(
            "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan",
        )),
    }
}

/// Ends the events at a time, but not within a revision: the client resumes after the revision of its last event.
fn until(mut events: impl Events, end: impl Future<Output = ()>) -> impl Events {
    let (mut end, mut continues) = (Box::pin(end), false);
    stream::poll_fn(move |context| {
        if !continues && end.as_mut().poll(context).is_ready() {
            return Poll::Ready(None);
        }
        let event = ready!(events.poll_next_unpin(context));
        continues = matches!(&event, Some(Ok(event)) if event.continues);
        Poll::Ready(event)
    })
}

/// Encodes the events that are ready together, and ends after an error.
fn chunks(events: impl Events, mut encoder: Encoder) -> impl Stream<Item = Bytes> {
    let mut open = Some(events);
    stream::poll_fn(move |context| {
        let mut chunk = Vec::new();
        while chunk.len() < CHUNK_BYTES
            && let Some(Poll::Ready(event)) = open.as_mut().map(|events| events.poll_next_unpin(context))
        {
            match event.map(|event| encoder.encode(event?, &mut chunk)) {
                Some(Ok(())) => continue,
                // After a plain end the client goes on from its last revision, also at another server or with its next
                // token. An error makes it list everything again.
                Some(Err(failure)) if !RESUMABLE.contains(&failure.code) => {
                    chunk.extend_from_slice(line("ERROR", &failure.status()).as_bytes());
                }
                _ => {}
            }
            open = None;
        }
        if !chunk.is_empty() {
            Poll::Ready(Some(Bytes::from(chunk)))
        } else if open.is_some() {
            Poll::Pending
        } else {
            Poll::Ready(None)
        }
    })
}

fn line(event_type: &str, object: &Value) -> String {
    format!("{{\"type\":\"{event_type}\",\"object\":{object}}}\n")
}

impl Encoder {
    fn encode(&mut self, event: rpc::WatchEvent, chunk: &mut Vec<u8>) -> Result<(), Failure> {
        let event_type = event.r#type().as_str_name();
        let Some(object) = event.object else {
            let mut metadata = json!({"resourceVersion": event.revision.to_string()});
            let initial = std::mem::replace(&mut self.initial, Initial::Done);
            if initial == Initial::SendAndMark {
                metadata["annotations"] = json!({"k8s.io/initial-events-end": "true"});
            }
            if self.has_bookmarks {
                chunk.extend_from_slice(line(event_type, &self.output.bookmark(&metadata)).as_bytes());
            }
            return Ok(());
        };
        if self.initial != Initial::Skip {
            let json = self.output.object(object.json, std::mem::take(&mut self.is_first))?;
            let parts: [&[u8]; 5] = [b"{\"type\":\"", event_type.as_bytes(), b"\",\"object\":", &json, b"}\n"];
            chunk.reserve(parts.iter().map(|part| part.len()).sum());
            for part in parts {
                chunk.extend_from_slice(part);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{FutureExt, channel::oneshot};

    #[test]
    fn the_timeout_waits_for_the_last_event_of_a_revision() {
        let event = |continues| rpc::WatchEvent {
            continues,
            ..rpc::WatchEvent::default()
        };
        let (timeout, end) = oneshot::channel::<()>();
        let mut events = until(
            stream::iter([true, true, false, false]).map(event).map(Ok),
            end.map(drop),
        );
        assert!(events.next().now_or_never().unwrap().is_some());
        drop(timeout);
        assert_eq!(events.count().now_or_never(), Some(2));
    }
}
