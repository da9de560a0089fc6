//! Watches: the server's events as lines of JSON, as frames of protobuf, or as the messages of a WebSocket.
use crate::{
    call::Call,
    output::Output,
    protobuf,
    query::Query,
    response::{self, JSON, Response},
    status::Failure,
    streams::{Handshake, Transport},
};
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use http::StatusCode;
use rand::RngExt;
use sampan_api::{Revision, local_watch::LocalWatch, rpc, views::ObjectMeta};
use serde_json::json;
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
    /// Each event is a message of its own.
    is_websocket: bool,
}

/// Returns the upgrade to a WebSocket, if the request asks for one.
pub fn handshake<B>(request: &mut http::Request<B>) -> Result<Option<Handshake>, Failure> {
    if Transport::of(request.headers()) != Some(Transport::WebSocket) {
        return Ok(None);
    }
    Ok(Some(Handshake::with_any_protocol(request)?))
}

pub async fn watch(call: Call, handshake: Option<Handshake>) -> Result<Response, Failure> {
    let (revision, initial) = start_of(&call.query)?;
    let seconds = call
        .query
        .number::<u64>("timeoutSeconds")?
        .filter(|seconds| *seconds > 0);
    let seconds = seconds.unwrap_or_else(|| rand::rng().random_range(DEFAULT_SECONDS));

    let mut request = tonic::Request::new(rpc::WatchRequest {
        selection: Some(call.target.selection(&call.query)),
        revision,
        ..Default::default()
    });
    let local = LocalWatch::default();
    request.extensions_mut().insert(local.clone());
    let events = match call.api.objects().watch(request).await {
        Ok(response) => local.take().unwrap_or_else(|| response.into_inner().boxed()),
        // Clients expect this error as an event.
        Err(status) if Failure::from(status.clone()).code == StatusCode::GONE => stream::iter([Err(status)]).boxed(),
        Err(status) => return Err(status.into()),
    };

    let is_json = call.output.message().is_none();
    let encoder = Encoder {
        output: call.output,
        initial,
        has_bookmarks: call.query.is_set("allowWatchBookmarks"),
        is_first: true,
        is_websocket: handshake.is_some(),
    };
    let end = tokio::time::sleep(Duration::from_secs(seconds.min(MAX_SECONDS)));
    let chunks = chunks(until(events, end), encoder);

    let Some(mut handshake) = handshake else {
        let content_type = if is_json { JSON } else { protobuf::WATCH_MEDIA_TYPE };
        return Ok(response::streamed(content_type, chunks.map(Ok)));
    };
    handshake.is_text = is_json;
    Ok(handshake.accept(move |connection| connection.send_all(chunks.boxed())))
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
    let mut end = Box::pin(end);
    let mut continues = false;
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
    let limit = if encoder.is_websocket { 1 } else { CHUNK_BYTES };
    stream::poll_fn(move |context| {
        let mut chunk = Vec::new();
        while chunk.len() < limit
            && let Some(Poll::Ready(event)) = open.as_mut().map(|events| events.poll_next_unpin(context))
        {
            match event.map(|event| encoder.encode(event?, &mut chunk)) {
                Some(Ok(())) => continue,
                // After a plain end the client goes on from its last revision, also at another server or with its next
                // token. An error makes it list everything again.
                Some(Err(failure)) if !RESUMABLE.contains(&failure.code) => {
                    // If not even the Status can be encoded, the watch just ends.
                    let _ = encoder.put("ERROR", failure.status().to_string().as_bytes(), &mut chunk);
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

impl Encoder {
    fn encode(&mut self, event: rpc::WatchEvent, chunk: &mut Vec<u8>) -> Result<(), Failure> {
        let event_type = event.r#type().as_str_name();
        let Some(object) = event.object else {
            let mut metadata = json!({"resourceVersion": event.revision.to_string()});
            let initial = std::mem::replace(&mut self.initial, Initial::Done);
            if initial == Initial::SendAndMark {
                metadata[ObjectMeta::ANNOTATIONS] = json!({"k8s.io/initial-events-end": "true"});
            }
            if self.has_bookmarks {
                // The first object has the columns again, for clients that skip bookmarks.
                self.put(event_type, &self.output.bookmark(&metadata, self.is_first)?, chunk)?;
            }
            return Ok(());
        };
        if self.initial != Initial::Skip {
            let json = self.output.object(object.json, std::mem::take(&mut self.is_first))?;
            self.put(event_type, &json, chunk)?;
        }
        Ok(())
    }

    /// Appends an event with the JSON of its object.
    fn put(&self, event_type: &str, json: &[u8], chunk: &mut Vec<u8>) -> Result<(), Failure> {
        let Some(of) = self.output.message() else {
            let parts: [&[u8]; 5] = [b"{\"type\":\"", event_type.as_bytes(), b"\",\"object\":", json, b"}\n"];
            chunk.reserve(parts.iter().map(|part| part.len()).sum());
            for part in parts {
                chunk.extend_from_slice(part);
            }
            return Ok(());
        };
        let object = match event_type {
            "ERROR" => protobuf::status(json)?,
            _ => protobuf::object(of, json)?,
        };
        let start = chunk.len();
        protobuf::put_event(chunk, event_type, &object);
        if !self.is_websocket {
            // A frame begins with its length. The size of an object is far below 4 GiB.
            let length = ((chunk.len() - start) as u32).to_be_bytes();
            chunk.extend_from_slice(&length);
            chunk[start..].rotate_right(length.len());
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
