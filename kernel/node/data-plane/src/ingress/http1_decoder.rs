//! Takes the header lines and the body of a response from a buffer (RFC 9112), without I/O. None means that more bytes are needed.
use super::{exchange::MAX_HEAD_SIZE, headers::ADDED_HEADERS};
use bytes::{Buf, Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use httparse::Status;
use hyper::body::Frame;

pub const MAX_HEADERS: usize = 256;

/// Room in a response's map of headers. hyper reuses the map for the client's next request, to which the proxy adds some.
const SPARE_HEADERS: usize = ADDED_HEADERS;

/// Maximum size of the line before a chunk, in bytes.
const MAX_CHUNK_LINE: usize = 4 << 10;

/// Chunks that have arrived together are joined up to so many bytes, since hyper writes at most 16 frames at a time.
const JOINED_CHUNKS: usize = 4 << 10;

pub type Result<T> = std::result::Result<T, &'static str>;

/// The part of a body that comes next.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Decoder {
    /// So many bytes, and then the end.
    Length(u64),
    UntilClose,
    ChunkSize,
    /// So many bytes, and then a line break.
    Chunk(u64),
    Trailers,
}

impl Decoder {
    /// Returns the number of the remaining bytes, if it is known. It is 0 at the end of every body.
    pub fn length(self) -> Option<u64> {
        match self {
            Decoder::Length(length) => Some(length),
            _ => None,
        }
    }

    pub fn take_frame(&mut self, input: &mut BytesMut) -> Result<Option<Frame<Bytes>>> {
        if let Some(mut data) = self.take_data(input)? {
            // An error occurs again at the next call.
            while data.len() < JOINED_CHUNKS
                && let Ok(Some(more)) = self.take_data(input)
            {
                data.unsplit(more);
            }
            return Ok(Some(Frame::data(data.freeze())));
        }

        if *self == Decoder::Trailers
            && let Some(lines) = take_lines(input)?
        {
            *self = Decoder::Length(0);
            return (!lines.trim_ascii().is_empty()).then(|| trailers(&lines)).transpose();
        }
        Ok(None)
    }

    fn take_data(&mut self, input: &mut BytesMut) -> Result<Option<BytesMut>> {
        while !input.is_empty() {
            match self {
                Decoder::Length(0) | Decoder::Trailers => break,
                Decoder::Chunk(0) if input.starts_with(b"\r\n") => {
                    input.advance(2);
                    *self = Decoder::ChunkSize;
                }
                Decoder::Chunk(0) if input.len() < 2 => break,
                Decoder::Chunk(0) => return Err("a chunk is longer than its size"),
                Decoder::Length(left) | Decoder::Chunk(left) => {
                    let count = (*left).min(input.len() as u64);
                    *left -= count;
                    return Ok(Some(input.split_to(count as usize)));
                }
                Decoder::UntilClose => return Ok(Some(input.split())),
                Decoder::ChunkSize => match httparse::parse_chunk_size(input) {
                    Ok(Status::Complete((line, size))) if input[0].is_ascii_hexdigit() => {
                        input.advance(line);
                        *self = if size > 0 {
                            Decoder::Chunk(size)
                        } else {
                            Decoder::Trailers
                        };
                    }
                    Ok(Status::Partial) if input.len() < MAX_CHUNK_LINE => break,
                    _ => return Err("a chunk has no valid size"),
                },
            }
        }
        Ok(None)
    }

    /// Takes the end of the connection.
    pub fn close(&mut self) -> Result<()> {
        if *self != Decoder::UntilClose {
            return Err("its body is incomplete");
        }
        *self = Decoder::Length(0);
        Ok(())
    }
}

/// Takes all lines up to an empty one.
pub fn take_lines(input: &mut BytesMut) -> Result<Option<Bytes>> {
    let mut start = 0;
    let end = memchr::memchr_iter(b'\n', input)
        .find(|end| matches!(input[std::mem::replace(&mut start, end + 1)..*end], [] | [b'\r']));
    if end.unwrap_or(input.len()) >= MAX_HEAD_SIZE {
        return Err("its headers are too large");
    }
    Ok(end.map(|end| input.split_to(end + 1).freeze()))
}

pub fn header_map(lines: &Bytes, fields: &[httparse::Header<'_>]) -> Result<HeaderMap> {
    let mut headers = HeaderMap::with_capacity(fields.len() + SPARE_HEADERS);
    for field in fields {
        let name = HeaderName::from_bytes(field.name.as_bytes()).or(Err("a header has an invalid name"))?;
        // Most responses have this header, which would only be removed again.
        if name != header::CONNECTION || field.value != b"keep-alive" {
            let value = HeaderValue::from_maybe_shared(lines.slice_ref(field.value));
            headers.append(name, value.or(Err("a header has an invalid value"))?);
        }
    }
    Ok(headers)
}

fn trailers(lines: &Bytes) -> Result<Frame<Bytes>> {
    match httparse::parse_headers(lines, &mut [httparse::EMPTY_HEADER; MAX_HEADERS]) {
        Ok(Status::Complete((_, fields))) => header_map(lines, fields).map(Frame::trailers),
        _ => Err("a trailer is invalid"),
    }
}
