//! Turns messages into the body of a call. Large data becomes a frame of its own, in the buffer that it has.
use crate::{
    chunks::CHUNK_BYTES,
    message::{self, Message},
};
use bytes::Bytes;
use futures::{Stream, StreamExt, stream::BoxStream};
use hyper::body::Frame;
use std::{
    pin::Pin,
    task::{Context, Poll},
};
use tonic::{Status, body::Body};

/// Less data is copied into one frame with the other messages that are ready, because each frame costs a system call.
const MIN_OWN_FRAME: usize = 48 << 10;

/// Returns the body of a request.
pub fn requests<T: Message>(messages: impl Stream<Item = T> + Send + 'static) -> Body {
    body(messages.map(|message| Ok(encode(&message))).boxed(), None)
}

/// Returns the body of a request that fails with the first error, which resets its HTTP/2 stream.
pub fn try_requests<T: Message, E: 'static>(messages: impl Stream<Item = Result<T, E>> + Send + 'static) -> Body {
    // The error is left out: hyper would pass its HTTP/2 code on, and tonic takes `CANCEL` for a clean end.
    let encoded = messages.map(|message| match message {
        Ok(message) => Ok(encode(&message)),
        Err(_) => Err(Status::aborted("the sender's connection has failed")),
    });
    body(encoded.boxed(), None)
}

/// Returns the body of a response. It ends with the first error.
pub fn responses<T: Message>(messages: impl Stream<Item = Result<T, Status>> + Send + 'static) -> Body {
    body(
        messages.map(|message| Ok(encode(&message?))).boxed(),
        Some(Status::ok("")),
    )
}

fn body(messages: BoxStream<'static, Result<Encoded, Status>>, status: Option<Status>) -> Body {
    Body::new(Frames {
        messages: Some(messages),
        data: None,
        is_request: status.is_none(),
        status,
    })
}

/// The bytes of a message: all up to its data, and the data.
type Encoded = [Bytes; 2];

fn encode<T: Message>(message: &T) -> Encoded {
    let length = message.encoded_len();
    if let Some((field, data)) = message.data()
        && !data.is_empty()
        && length == message::length_with(field, data.len())
    {
        return [message::head(length, field, data.len()), data.clone()];
    }
    let mut whole = message::prefix(length, length);
    message.encode_raw(&mut whole);
    [whole.into(), Bytes::new()]
}

struct Frames {
    /// None after their end.
    messages: Option<BoxStream<'static, Result<Encoded, Status>>>,
    /// The data of the message with which the last frame has ended.
    data: Option<Bytes>,
    is_request: bool,
    /// The status that a response has yet to end with, or the error of a request.
    status: Option<Status>,
}

impl Frames {
    /// Returns the bytes of the messages that are ready, up to large data.
    fn ready(&mut self, context: &mut Context<'_>) -> Vec<u8> {
        let mut parts = Vec::new();
        let mut length = 0;
        while length < CHUNK_BYTES - MIN_OWN_FRAME
            && self.data.is_none()
            && let Some(messages) = &mut self.messages
            && let Poll::Ready(next) = messages.poll_next_unpin(context)
        {
            match next {
                Some(Ok([head, data])) if data.len() >= MIN_OWN_FRAME => {
                    parts.push(head);
                    self.data = Some(data);
                }
                Some(Ok([head, data])) => {
                    length += head.len() + data.len();
                    parts.extend([head, data]);
                }
                Some(Err(status)) => (self.messages, self.status) = (None, Some(status)),
                None => self.messages = None,
            }
        }
        parts.concat()
    }
}

impl hyper::body::Body for Frames {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let bytes = self.data.take().unwrap_or_else(|| self.ready(context).into());
        if !bytes.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(bytes))));
        }
        if self.messages.is_some() {
            return Poll::Pending;
        }
        if self.is_request {
            return Poll::Ready(self.status.take().map(Err));
        }
        Poll::Ready(self.status.take().map(|status| {
            let mut trailers = http::HeaderMap::new();
            status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))
        }))
    }
}
