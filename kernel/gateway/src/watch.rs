//! Watches: the events of the gRPC stream as lines of JSON.
use crate::{
    output::Output,
    query::Query,
    response::{self, JSON, Response},
    router::Call,
    status::Failure,
};
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use http::StatusCode;
use rand::Rng;
use sampan_api::{Revision, rpc};
use serde_json::{Value, json};
use std::{ops::Range, time::Duration};

/// Seconds of a watch without `timeoutSeconds`. They vary, so that clients do not all return at once.
const DEFAULT_SECONDS: Range<u64> = 1800..3600;
const MAX_SECONDS: u64 = 24 * 3600;

/// Most events that are sent in one chunk.
const MAX_BATCH: usize = 64;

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
    Ok(response::streamed(
        JSON,
        chunks(events, encoder).take_until(end).map(Ok),
    ))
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

/// Encodes the events that are ready together, and ends after an error.
fn chunks(events: tonic::Streaming<rpc::WatchEvent>, encoder: Encoder) -> impl Stream<Item = Bytes> {
    let chunks = stream::unfold(Some((events.ready_chunks(MAX_BATCH), encoder)), |state| async {
        let (mut batches, mut encoder) = state?;
        let mut chunk = Vec::new();
        for event in batches.next().await? {
            let encoded = event
                .map_err(Failure::from)
                .and_then(|event| encoder.encode(event, &mut chunk));
            if let Err(failure) = encoded {
                // After a plain end the client goes on from its last revision, also at another server. An error makes it
                // list everything again.
                if failure.code != StatusCode::SERVICE_UNAVAILABLE {
                    chunk.extend_from_slice(line("ERROR", &failure.status()).as_bytes());
                }
                return Some((chunk, None));
            }
        }
        Some((chunk, Some((batches, encoder))))
    });
    chunks
        .filter(|chunk| std::future::ready(!chunk.is_empty()))
        .map(Bytes::from)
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
            for part in [b"{\"type\":\"", event_type.as_bytes(), b"\",\"object\":", &json, b"}\n"] {
                chunk.extend_from_slice(part);
            }
        }
        Ok(())
    }
}
