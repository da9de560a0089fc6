//! Turns the body of a call into messages. Large data becomes one message for each frame, as a slice of that frame.
//!
//! tonic still reads the body, with its limits and errors. In place of such a slice it gets a few bytes that stand for it, and
//! its decoder adds the slice. All other messages reach it unchanged.
use crate::message::{self, Message, PREFIX_BYTES};
use bytes::{Buf, Bytes};
use hyper::body::Frame;
use parking_lot::Mutex;
use prost::encoding::{WireType, decode_key, decode_varint};
use std::{
    marker::PhantomData,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};
use tonic::{
    Code, Status,
    body::Body,
    codec::{BufferSettings, DecodeBuf},
};

/// Less data is copied, so that it does not keep the buffer of a large frame alive.
const MIN_SLICED: usize = 4 << 10;

/// The data of the message that is decoded next. tonic decodes all that it has before it reads on.
type Slice = Arc<Mutex<Bytes>>;

/// Returns the decoder and the body for a `tonic::Streaming`.
pub fn split<T: Message>(body: Body) -> (Decoder<T>, Body) {
    let slice = Slice::default();
    let frames = Frames {
        body,
        data_fields: T::DATA_FIELDS,
        unread: Bytes::new(),
        left: 0,
        field: None,
        slice: slice.clone(),
    };
    (Decoder(slice, PhantomData), Body::new(frames))
}

pub struct Decoder<T>(Slice, PhantomData<T>);

impl<T: Message> tonic::codec::Decoder for Decoder<T> {
    type Item = T;
    type Error = Status;

    fn decode(&mut self, start: &mut DecodeBuf<'_>) -> Result<Option<T>, Status> {
        let data = std::mem::take(&mut *self.0.lock());
        let message = T::decode(start.chain(data));
        message.map(Some).map_err(|error| Status::internal(error.to_string()))
    }

    fn buffer_settings(&self) -> BufferSettings {
        // A decoder uses only the first size.
        BufferSettings::new(256, 0)
    }
}

struct Frames {
    body: Body,
    data_fields: &'static [u32],
    /// The rest of the last frame.
    unread: Bytes,
    /// Bytes of the current message that are still to come.
    left: usize,
    /// The field to which they belong, if they are sliced.
    field: Option<u32>,
    slice: Slice,
}

impl Frames {
    /// Returns the next bytes for tonic, or `None` if they need another frame.
    fn next(&mut self) -> Option<Bytes> {
        if self.left == 0 {
            self.begin_message()?;
        }
        let piece = self.unread.split_to(self.left.min(self.unread.len()));
        let length = piece.len();
        if length == 0 {
            return None;
        }
        self.left -= length;

        let Some(field) = self.field else { return Some(piece) };
        *self.slice.lock() = piece;
        Some(message::head(
            message::length_with(field, length) - length,
            field,
            length,
        ))
    }

    fn begin_message(&mut self) -> Option<()> {
        let (mut prefix, mut rest) = self.unread.split_at_checked(PREFIX_BYTES)?;
        let is_plain = prefix.get_u8() == 0;
        let length = prefix.get_u32() as usize;

        let data = self.only_data(&mut rest, length).filter(|_| is_plain);
        (self.field, self.left) = match data {
            Some((field, data_length)) => {
                let head_length = self.unread.len() - rest.len();
                self.unread.advance(head_length);
                (Some(field), data_length)
            }
            None => (None, PREFIX_BYTES + length),
        };
        Some(())
    }

    /// Reads the field and the length of large data, if a message of `length` bytes has nothing else.
    fn only_data(&self, message: &mut &[u8], length: usize) -> Option<(u32, usize)> {
        let before = message.len();
        let (field, wire_type) = decode_key(message).ok()?;
        let data_length = usize::try_from(decode_varint(message).ok()?).ok()?;
        let is_data = wire_type == WireType::LengthDelimited && self.data_fields.contains(&field);
        let is_all = length.checked_sub(before - message.len()) == Some(data_length);
        (is_data && is_all && data_length >= MIN_SLICED).then_some((field, data_length))
    }

    /// Fails if the body has ended within a message, unless its trailers have the reason.
    fn check_end(&self, trailers: Option<&http::HeaderMap>) -> Result<(), Status> {
        let status = trailers.and_then(Status::from_header_map);
        if (self.left == 0 && self.unread.is_empty()) || status.is_some_and(|status| status.code() != Code::Ok) {
            return Ok(());
        }
        Err(Status::internal("the stream has ended within a message"))
    }
}

impl hyper::body::Body for Frames {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            if let Some(bytes) = self.next() {
                return Poll::Ready(Some(Ok(Frame::data(bytes))));
            }
            let frame = ready!(Pin::new(&mut self.body).poll_frame(context)).transpose()?;
            match frame.map(Frame::into_data) {
                Some(Ok(data)) if self.unread.is_empty() => self.unread = data,
                // The last frame has ended within a prefix.
                Some(Ok(data)) => self.unread = [&self.unread[..], &data].concat().into(),
                Some(Err(trailers)) => {
                    return Poll::Ready(Some(self.check_end(trailers.trailers_ref()).map(|()| trailers)));
                }
                None => return Poll::Ready(self.check_end(None).err().map(Err)),
            }
        }
    }
}
