//! HTTP responses and their bodies.
use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt};
use http::{HeaderValue, StatusCode, header};
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::body::{Body as _, Frame};
use sampan_api::rest::RestRequest;
use sampan_http::server::TextResponse;
use serde_json::Value;
use std::{io, time::Duration};
use tokio_util::task::AbortOnDropHandle;

pub type Body = UnsyncBoxBody<Bytes, io::Error>;
pub type Response = http::Response<Body>;

pub const JSON: &str = "application/json";

/// Limits of the warnings of a response, as in Kubernetes.
const MAX_WARNINGS: usize = 16;
const MAX_WARNING_CHARS: usize = 256;

/// A longer warning loses the characters after these.
const WARNING_START_CHARS: usize = 192;

/// Size from which a body is worth its compression, as in Kubernetes.
const LARGE_BYTES: usize = 128 << 10;

/// Longest time that a list holds its seats while it is sent: its client may not read.
const SEAT_TIMEOUT: Duration = Duration::from_secs(60);

/// An extension of a response whose body a client may want in another encoding.
#[derive(Clone)]
pub enum Content {
    /// The JSON of a Status.
    Status(Bytes),
    Large(Bytes),
    /// A list that is encoded while it is sent.
    Pages,
}

fn with_body(code: StatusCode, content_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = code;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    with_usual_headers(response)
}

pub fn page(page: TextResponse) -> Response {
    with_usual_headers(page.map(|body| body.map_err(|never| match never {}).boxed_unsync()))
}

fn with_usual_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache, private"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

pub fn full(body: Bytes) -> Body {
    Full::new(body).map_err(|never| match never {}).boxed_unsync()
}

pub fn bytes(code: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Response {
    let body: Bytes = body.into();
    let large = (body.len() >= LARGE_BYTES).then(|| Content::Large(body.clone()));
    let mut response = with_body(code, content_type, full(body));
    if let Some(large) = large {
        response.extensions_mut().insert(large);
    }
    response
}

/// Returns a response with an object of the kind Status.
pub fn status(code: StatusCode, status: &Value) -> Response {
    let json = Bytes::from(status.to_string());
    let mut response = with_body(code, JSON, full(json.clone()));
    response.extensions_mut().insert(Content::Status(json));
    response
}

pub fn json(code: StatusCode, value: &Value) -> Response {
    bytes(code, JSON, value.to_string())
}

pub fn text(code: StatusCode, text: impl Into<Bytes>) -> Response {
    bytes(code, "text/plain; charset=utf-8", text)
}

/// Returns a response whose head is sent at once, and each chunk when it is ready.
pub fn streamed(
    content_type: &'static str,
    chunks: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
) -> Response {
    let body = StreamBody::new(chunks.map(|chunk| chunk.map(Frame::data)));
    with_body(StatusCode::OK, content_type, body.boxed_unsync())
}

/// Makes a response the answer to a HEAD. hyper does that only in HTTP/1.1.
pub fn remove_body(response: &mut Response) {
    let body = std::mem::take(response.body_mut());
    if let Some(length @ 1..) = body.size_hint().exact() {
        response.headers_mut().insert(header::CONTENT_LENGTH, length.into());
    }
}

/// Adds `Warning` headers (RFC 7234), which kubectl prints.
pub fn with_warnings(mut response: Response, warnings: &[String]) -> Response {
    let (shown, rest) = warnings.split_at(warnings.len().min(MAX_WARNINGS));
    let note = (!rest.is_empty()).then(|| format!("further warnings are left out: {}", rest.len()));
    for warning in shown.iter().chain(&note) {
        let mut printable = Vec::from_iter(warning.chars().map(|c| if c.is_control() { ' ' } else { c }));
        // The end of a warning has its consequence or the next step.
        if let Some(excess @ 1..) = printable.len().checked_sub(MAX_WARNING_CHARS) {
            printable.splice(WARNING_START_CHARS..=WARNING_START_CHARS + excess, ['…']);
        }
        let text = String::from_iter(printable);
        let quoted = format!("299 - \"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
        if let Ok(value) = HeaderValue::from_bytes(quoted.as_bytes()) {
            response.headers_mut().append(header::WARNING, value);
        }
    }
    response
}

/// Keeps a value until the body of a response is dropped.
pub fn holding(response: Response, value: impl Send + 'static) -> Response {
    response.map(|body| {
        let holding = body.map_frame(move |frame| {
            let _held = &value;
            frame
        });
        holding.boxed_unsync()
    })
}

/// Frees the seat of a request, and adds the headers that say how flow control has classified it.
pub fn after_flow_control(mut response: Response, request: &RestRequest) -> Response {
    let mut flow = request.flow();
    let seat = flow.seat.take();
    if matches!(response.extensions().get(), Some(Content::Pages)) {
        let release = tokio::spawn(tokio::time::sleep(SEAT_TIMEOUT).map(move |()| drop(seat)));
        response = holding(response, AbortOnDropHandle::new(release));
    }
    let names = ["x-kubernetes-pf-flowschema-uid", "x-kubernetes-pf-prioritylevel-uid"];
    for (name, uid) in names.into_iter().zip(flow.uids.iter().flatten()) {
        if let Ok(uid) = HeaderValue::from_str(uid) {
            response.headers_mut().insert(name, uid);
        }
    }
    if !flow.is_admitted && response.status() == StatusCode::TOO_MANY_REQUESTS {
        response
            .headers_mut()
            .insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_stays_one_quoted_text() {
        let response = with_warnings(
            text(StatusCode::OK, ""),
            &["unknown field \"a\\\"\r\nSet-Cookie: b".to_owned()],
        );
        assert_eq!(
            response.headers()[header::WARNING],
            r#"299 - "unknown field \"a\\\"  Set-Cookie: b""#
        );
    }

    #[test]
    fn long_warnings_keep_their_ends_and_further_ones_are_counted() {
        let response = with_warnings(text(StatusCode::OK, ""), &vec![format!("{}end", "a".repeat(300)); 20]);
        let values = response.headers().get_all(header::WARNING).iter();
        let values = Vec::from_iter(values.map(|value| String::from_utf8_lossy(value.as_bytes())));
        assert!(values[0].ends_with("aend\"") && values[0].contains('…'), "{values:?}");
        assert_eq!(values[0].chars().count(), "299 - \"\"".len() + MAX_WARNING_CHARS);
        assert_eq!(values[MAX_WARNINGS..], ["299 - \"further warnings are left out: 4\""]);
    }
}
