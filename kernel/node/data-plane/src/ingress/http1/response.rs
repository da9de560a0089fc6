//! Takes responses from a buffer (RFC 9112), without I/O. None means that more bytes are needed.
use crate::ingress::{
    body::Body,
    headers::{has_token, items},
    http1_decoder::{Decoder, MAX_HEADERS, Result, header_map, take_lines},
};
use bytes::BytesMut;
use http::{HeaderMap, HeaderName, Method, Response, StatusCode, header};
use httparse::{Error, ParserConfig, Status};
use std::mem::MaybeUninit;

pub struct Head {
    pub response: Response<Body>,
    pub decoder: Decoder,
    pub is_reusable: bool,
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
            (Err(Error::HeaderName), _) => {
                let mut rest = without_unusual_names(&lines).ok_or("a header has an invalid name")?;
                rest.extend_from_slice(input);
                *input = rest;
                continue;
            }
            (Err(Error::HeaderValue), _) => return Err("a header has an invalid value"),
            (Err(Error::TooManyHeaders), _) => return Err("it has too many headers"),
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

/// Returns a head without the headers whose names are visible text but no tokens, such as `X-Item[0]`. None: it has none. A name
/// with a space stays invalid, because the backend may have meant a header that frames the body.
fn without_unusual_names(head: &[u8]) -> Option<BytesMut> {
    let is_unusual = |line: &[u8]| {
        let name = memchr::memchr(b':', line).map_or(&[][..], |colon| &line[..colon]);
        !name.is_empty() && name.iter().all(u8::is_ascii_graphic) && HeaderName::from_bytes(name).is_err()
    };
    let lines = head.split_inclusive(|byte| *byte == b'\n');
    let kept = BytesMut::from_iter(lines.filter(|line| !is_unusual(line)).flatten());
    (kept.len() < head.len()).then_some(kept)
}

/// Returns how a body ends (RFC 9112, 6.3), and whether the headers agree about it. Leaves at most one `Content-Length`.
fn framing(headers: &mut HeaderMap) -> Result<(Decoder, bool)> {
    if headers.contains_key(header::TRANSFER_ENCODING) {
        let codings = || items(headers, header::TRANSFER_ENCODING, b',');
        if !codings().all(|coding| coding.eq_ignore_ascii_case(b"chunked")) {
            return Err("its Transfer-Encoding is not `chunked`");
        }
        // An application that copies the headers of another response repeats the one that its server adds.
        let is_single = codings().count() == 1;
        let has_length = headers.remove(header::CONTENT_LENGTH).is_some();
        return Ok((Decoder::ChunkSize, is_single && !has_length));
    }
    let mut length = None;
    let mut is_repeated = false;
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
