//! Takes responses from a buffer (RFC 9112), without I/O. None means that more bytes are needed.
use crate::ingress::{
    body::Body,
    headers::{has_token, items},
    upstream::MAX_HEAD_SIZE,
};
use bytes::{Buf, Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, header};
use httparse::{ParserConfig, Status};
use hyper::body::Frame;
use std::mem::MaybeUninit;

const MAX_HEADERS: usize = 256;

/// Room in a response's map of headers. hyper reuses the map for the client's next request, to which the proxy adds some.
const SPARE_HEADERS: usize = 4;

/// Maximum size of the line before a chunk, in bytes.
const MAX_CHUNK_LINE: usize = 4 << 10;

type Result<T> = std::result::Result<T, &'static str>;

pub struct Head {
    pub response: Response<Body>,
    pub decoder: Decoder,
    pub is_reusable: bool,
}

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

/// Takes all lines up to an empty one.
fn take_lines(input: &mut BytesMut) -> Result<Option<Bytes>> {
    let mut start = 0;
    let end = memchr::memchr_iter(b'\n', input)
        .find(|end| matches!(input[std::mem::replace(&mut start, end + 1)..*end], [] | [b'\r']));
    if end.unwrap_or(input.len()) >= MAX_HEAD_SIZE {
        return Err("its headers are too large");
    }
    Ok(end.map(|end| input.split_to(end + 1).freeze()))
}

fn header_map(lines: &Bytes, fields: &[httparse::Header<'_>]) -> Result<HeaderMap> {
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

/// Takes the head of the final response to a request, and skips interim ones.
pub fn take_head(input: &mut BytesMut, method: &Method) -> Result<Option<Head>> {
    while let Some(lines) = take_lines(input)? {
        let mut fields = [const { MaybeUninit::uninit() }; MAX_HEADERS];
        let mut parsed = httparse::Response::new(&mut []);
        let result = ParserConfig::default().parse_response_with_uninit_headers(&mut parsed, &lines, &mut fields);
        let status = match (result, parsed.code.map(StatusCode::from_u16)) {
            (Ok(Status::Complete(_)), Some(Ok(status))) => status,
            // An empty line before the head.
            (Ok(Status::Partial), None) if lines.trim_ascii().is_empty() => continue,
            _ => return Err("it is not HTTP/1.1"),
        };
        if status.is_informational() && status != StatusCode::SWITCHING_PROTOCOLS {
            continue;
        }
        let mut headers = header_map(&lines, parsed.headers)?;
        let (mut decoder, is_clear) = framing(&mut headers)?;
        if method == Method::HEAD || matches!(status.as_u16(), 101 | 204 | 304) {
            decoder = Decoder::Length(0);
        }
        let is_reusable = is_clear
            && decoder != Decoder::UntilClose
            && parsed.version == Some(1)
            && method != Method::CONNECT
            && !has_token(&headers, header::CONNECTION, b"close");
        let mut response = Response::new(Body::empty());
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        return Ok(Some(Head {
            response,
            decoder,
            is_reusable,
        }));
    }
    Ok(None)
}

/// Returns how a body ends (RFC 9112, 6.3), and whether the headers agree about it. Leaves at most one `Content-Length`.
fn framing(headers: &mut HeaderMap) -> Result<(Decoder, bool)> {
    if headers.contains_key(header::TRANSFER_ENCODING) {
        let codings = items(headers, header::TRANSFER_ENCODING, b',');
        if !codings.map(|coding| coding.eq_ignore_ascii_case(b"chunked")).eq([true]) {
            return Err("its Transfer-Encoding is not `chunked`");
        }
        return Ok((Decoder::ChunkSize, headers.remove(header::CONTENT_LENGTH).is_none()));
    }
    let (mut length, mut is_repeated) = (None, false);
    for text in items(headers, header::CONTENT_LENGTH, b',') {
        let digits = str::from_utf8(text).ok().filter(|text| !text.starts_with('+'));
        let number = digits.and_then(|digits| digits.parse::<u64>().ok());
        is_repeated = length.is_some();
        if number.is_none() || (is_repeated && number != length) {
            return Err("its Content-Length is not one number");
        }
        length = number;
    }
    if let Some(length) = length.filter(|_| is_repeated) {
        headers.insert(header::CONTENT_LENGTH, length.into());
    }
    Ok((length.map_or(Decoder::UntilClose, Decoder::Length), true))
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
        while !input.is_empty() {
            match self {
                Decoder::Length(0) => break,
                Decoder::Chunk(0) if input.starts_with(b"\r\n") => {
                    input.advance(2);
                    *self = Decoder::ChunkSize;
                }
                Decoder::Chunk(0) if input.len() < 2 => break,
                Decoder::Chunk(0) => return Err("a chunk is longer than its size"),
                Decoder::Length(left) | Decoder::Chunk(left) => {
                    let count = (*left).min(input.len() as u64);
                    *left -= count;
                    return Ok(Some(Frame::data(input.split_to(count as usize).freeze())));
                }
                Decoder::UntilClose => return Ok(Some(Frame::data(input.split().freeze()))),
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
                Decoder::Trailers => {
                    let Some(lines) = take_lines(input)? else { break };
                    *self = Decoder::Length(0);
                    return (!lines.trim_ascii().is_empty()).then(|| trailers(&lines)).transpose();
                }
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

fn trailers(lines: &Bytes) -> Result<Frame<Bytes>> {
    match httparse::parse_headers(lines, &mut [httparse::EMPTY_HEADER; MAX_HEADERS]) {
        Ok(Status::Complete((_, fields))) => header_map(lines, fields).map(Frame::trailers),
        _ => Err("a trailer is invalid"),
    }
}
