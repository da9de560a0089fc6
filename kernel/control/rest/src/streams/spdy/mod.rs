//! The server's side of SPDY/3.1's framing layer (section 2 of its draft), as Kubernetes' clients use it.
//!
//! These clients neither send nor obey WINDOW_UPDATE, so there is no flow control for each stream: a full queue stops the
//! reading of the whole connection.
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod headers;
#[cfg(test)]
mod tests;

use super::chunks::{CHUNK_BYTES, Reads, Writes};
use bytes::{Buf, Bytes, BytesMut};
use flate2::Decompress;
use futures::StreamExt;
pub use headers::Headers;

const HEAD_BYTES: usize = 8;
/// The control bit and the version.
const CONTROL: u32 = 0x8003;
const STREAM_ID: u32 = 0x7fff_ffff;
const FLAG_FIN: u32 = 1 << 24;
const LENGTH: u32 = FLAG_FIN - 1;

const SYN_STREAM: u32 = 1;
const SYN_REPLY: u32 = 2;
const RST_STREAM: u32 = 3;
const PING: u32 = 6;
const HEADERS: u32 = 8;
const REFUSED_STREAM: u32 = 3;

#[derive(Debug, PartialEq, Eq)]
pub enum Event {
    Opened(u32, Headers),
    /// At most [`CHUNK_BYTES`] of a frame.
    Data(u32, Bytes),
    /// The client sends no more on this stream.
    Finished(u32),
    Reset(u32),
    Ping(u32),
}

#[derive(Debug, PartialEq, Eq)]
struct ProtocolError;

/// Turns the bytes of a client into events. It does no I/O.
struct Parser {
    buffer: BytesMut,
    inflater: Decompress,
    /// The stream of the frame that is being read, and its bytes that are still to come.
    current: (u32, usize),
    /// The current frame is the last of its stream.
    finishes: bool,
    last_opened: u32,
}

impl Parser {
    fn new() -> Self {
        Parser {
            buffer: BytesMut::new(),
            inflater: Decompress::new(true),
            current: (0, 0),
            finishes: false,
            last_opened: 0,
        }
    }

    /// Returns `None` if the buffer needs more bytes.
    fn next(&mut self) -> Result<Option<Event>, ProtocolError> {
        loop {
            let (stream, left) = self.current;
            if left > 0 {
                let length = left.min(self.buffer.len()).min(CHUNK_BYTES);
                let data = Bytes::copy_from_slice(&self.buffer[..length]);
                self.buffer.advance(length);
                self.current.1 -= length;
                return Ok((length > 0).then_some(Event::Data(stream, data)));
            }
            if std::mem::take(&mut self.finishes) {
                return Ok(Some(Event::Finished(stream)));
            }

            let Some(mut head) = self.buffer.get(..HEAD_BYTES) else {
                return Ok(None);
            };
            let first = head.get_u32();
            let second = head.get_u32();
            let length = (second & LENGTH) as usize;
            let finishes = second & FLAG_FIN != 0;

            if first <= STREAM_ID {
                self.buffer.advance(HEAD_BYTES);
                (self.current, self.finishes) = ((first, length), finishes);
                continue;
            }

            if first >> 16 != CONTROL || length > headers::MAX_BLOCK_BYTES {
                return Err(ProtocolError);
            }
            if self.buffer.len() < HEAD_BYTES + length {
                return Ok(None);
            }
            let frame = self.buffer.split_to(HEAD_BYTES + length);
            if let Some(event) = self.control(first & 0xffff, finishes, &frame[HEAD_BYTES..])? {
                return Ok(Some(event));
            }
        }
    }

    fn control(&mut self, kind: u32, finishes: bool, mut body: &[u8]) -> Result<Option<Event>, ProtocolError> {
        // SETTINGS and WINDOW_UPDATE change nothing here, a client closes after GOAWAY, and unknown types must be ignored.
        if !matches!(kind, SYN_STREAM | RST_STREAM | PING | HEADERS) {
            return Ok(None);
        }
        let id = body.try_get_u32().map_err(|_| ProtocolError)?;
        let stream = id & STREAM_ID;
        match kind {
            PING => return Ok(Some(Event::Ping(id))),
            RST_STREAM => return Ok(Some(Event::Reset(stream))),
            _ => (self.current, self.finishes) = ((stream, 0), finishes),
        }
        if kind == HEADERS {
            // Later blocks may refer to this one.
            return headers::read(&mut self.inflater, body)
                .map(|_| None)
                .ok_or(ProtocolError);
        }
        if stream.is_multiple_of(2) || stream <= self.last_opened {
            return Err(ProtocolError);
        }
        self.last_opened = stream;
        // The associated stream, the priority and the slot come before the headers.
        let headers = body.get(6..).and_then(|block| headers::read(&mut self.inflater, block));
        Ok(Some(Event::Opened(stream, headers.ok_or(ProtocolError)?)))
    }
}

/// A connection on which the client opens streams.
pub struct Session<'a> {
    reads: &'a mut Reads,
    writes: &'a Writes,
    parser: Parser,
    has_replied: bool,
}

impl<'a> Session<'a> {
    pub fn new(reads: &'a mut Reads, writes: &'a Writes) -> Self {
        Session {
            reads,
            writes,
            parser: Parser::new(),
            has_replied: false,
        }
    }

    /// Returns the next event of a stream, and answers pings. `None` if the client is gone or has broken the protocol.
    pub async fn next(&mut self) -> Option<Event> {
        loop {
            match self.parser.next().ok()? {
                // Even ids are the answers to our own pings.
                Some(Event::Ping(id)) if id.is_multiple_of(2) => {}
                // A full queue drops the reply: blocking could deadlock with a client that reads only after it has finished
                // writing.
                Some(Event::Ping(id)) => drop(self.writes.try_send(ping(id))),
                Some(event) => return Some(event),
                None => self.parser.buffer.extend_from_slice(&self.reads.next().await?),
            }
        }
    }

    pub async fn accept(&mut self, stream: u32) -> Option<()> {
        let frame = reply(stream, !std::mem::replace(&mut self.has_replied, true));
        self.writes.send(frame).await.ok()
    }

    pub async fn refuse(&mut self, stream: u32) -> Option<()> {
        let body = [stream.to_be_bytes(), REFUSED_STREAM.to_be_bytes()].concat();
        self.writes.send(control(RST_STREAM, &body)).await.ok()
    }
}

fn frame(first: u32, flags: u32, body: &[u8]) -> Bytes {
    let second = flags | body.len() as u32;
    [&first.to_be_bytes()[..], &second.to_be_bytes(), body].concat().into()
}

fn control(kind: u32, body: &[u8]) -> Bytes {
    frame(CONTROL << 16 | kind, 0, body)
}

fn reply(stream: u32, is_first: bool) -> Bytes {
    let header: &[u8] = if is_first { &headers::STREAM_HEADER } else { &[] };
    control(
        SYN_REPLY,
        &[&stream.to_be_bytes()[..], header, &headers::EMPTY_BLOCK].concat(),
    )
}

pub fn ping(id: u32) -> Bytes {
    control(PING, &id.to_be_bytes())
}

/// Returns a data frame. `data` is shorter than 16 MiB, as every gRPC message is.
pub fn data(stream: u32, data: &[u8]) -> Bytes {
    frame(stream, 0, data)
}

/// Returns the frame that ends our side of a stream.
pub fn finish(stream: u32) -> Bytes {
    frame(stream, FLAG_FIN, &[])
}
