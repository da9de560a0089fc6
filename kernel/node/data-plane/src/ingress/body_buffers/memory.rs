//! A body in memory.
use super::{PIECE, budget::Reservation};
use crate::ingress::body::Body;
use bytes::Bytes;
use futures::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;

pub struct Buffer {
    bytes: Vec<u8>,
    memory: Reservation,
    /// In bytes.
    max: usize,
}

impl Buffer {
    pub fn new(memory: Reservation, max: usize) -> Self {
        let bytes = Vec::new();
        Buffer { bytes, memory, max }
    }

    /// Returns false if the body would be too large, or there is no memory. The buffer doubles.
    pub fn append(&mut self, piece: &[u8]) -> bool {
        let needed = self.bytes.len() + piece.len();
        let reserved = self.memory.amount();
        if needed > reserved {
            let size = (2 * reserved).min(self.max).max(needed);
            if needed > self.max || !self.memory.grow(size - reserved) {
                return false;
            }
            self.bytes.reserve_exact(size - self.bytes.len());
        }
        self.bytes.extend_from_slice(piece);
        true
    }

    /// The buffer is dropped with the last piece.
    pub fn pieces(self) -> impl Iterator<Item = Bytes> {
        let whole = Bytes::from_owner(self);
        let starts = (0..whole.len()).step_by(PIECE);
        starts.map(move |start| whole.slice(start..whole.len().min(start + PIECE)))
    }

    pub fn into_body(self) -> Body {
        if self.bytes.len() <= PIECE {
            return Body::whole(Bytes::from_owner(self));
        }
        let frames = stream::iter(self.pieces().map(|piece| Ok(Frame::data(piece))));
        Body::filtered(StreamBody::new(frames).boxed_unsync())
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
