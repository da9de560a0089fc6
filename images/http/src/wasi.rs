//! Requests through `wasi:http`. The node makes the connections, also those with TLS.
use crate::{Host, Request, Response};
use std::time::{Duration, Instant, SystemTime};
use wasip2::{
    clocks::monotonic_clock,
    http::{
        outgoing_handler,
        types::{ErrorCode, Fields, IncomingResponse, Method, OutgoingBody, OutgoingRequest, RequestOptions, Scheme},
    },
    io::{
        poll::{Pollable, poll},
        streams::StreamError,
    },
};

/// The most bytes of a response.
const MAX_RESPONSE: usize = 8 << 20;

/// The most bytes of one write. The host keeps a copy of each until it is sent.
const MAX_WRITE: usize = 64 << 10;

/// The longest `Retry-After` that is obeyed, so that a wrong one does not stop a client for good.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);

pub struct Wasi {
    pub user_agent: &'static str,
}

impl Host for Wasi {
    fn send(&mut self, request: &Request<'_>, waiting: &mut dyn FnMut()) -> Result<Response, String> {
        let mut timer = Timer {
            end: Instant::now() + request.timeout,
            waiting,
        };
        let outgoing = outgoing(request, self.user_agent).ok_or("the URL or a header is invalid")?;
        let body = outgoing.body().map_err(|()| "the request has no body")?;
        // The node's default timeouts may be shorter than the request's.
        let options = RequestOptions::new();
        let nanos = request.timeout.as_nanos().try_into().ok();
        let _ = options.set_first_byte_timeout(nanos);
        let _ = options.set_between_bytes_timeout(nanos);
        let future = outgoing_handler::handle(outgoing, Some(options)).map_err(explain)?;
        // A receiver may answer or fail before it has read the body. The response has the reason.
        if write(&body, request.body.unwrap_or_default(), &mut timer)? {
            let _ = OutgoingBody::finish(body, None);
        }
        timer.wait(&future.subscribe())?;
        match future.get() {
            Some(Ok(Ok(response))) => read(&response, request.until_line, &mut timer),
            Some(Ok(Err(code))) => Err(explain(code)),
            _ => Err("no response".to_owned()),
        }
    }

    fn now(&self) -> Instant {
        Instant::now()
    }

    fn sleep(&mut self, time: Duration) {
        std::thread::sleep(time);
    }
}

/// Returns the message for a failed request. Users read it in logs and in `sampan federation status`.
fn explain(code: ErrorCode) -> String {
    let message = match code {
        ErrorCode::DnsError(_) | ErrorCode::DestinationNotFound => "cannot resolve the host's name",
        ErrorCode::DnsTimeout => "the name server does not answer",
        ErrorCode::DestinationUnavailable | ErrorCode::DestinationIpUnroutable => "the host is unreachable",
        ErrorCode::ConnectionRefused => "connection refused",
        ErrorCode::ConnectionTerminated | ErrorCode::HttpResponseIncomplete => "the connection closed early",
        ErrorCode::ConnectionTimeout => "timed out while connecting",
        ErrorCode::ConnectionReadTimeout | ErrorCode::HttpResponseTimeout => "timed out",
        ErrorCode::TlsCertificateError => "the server's certificate is not trusted",
        ErrorCode::TlsProtocolError | ErrorCode::TlsAlertReceived(_) => "the TLS handshake failed",
        ErrorCode::HttpRequestDenied => "the host is not among the pod's allowed hosts",
        ErrorCode::HttpProtocolError => "the server sent no valid response",
        ErrorCode::ConfigurationError => "the URL of the proxy is invalid",
        ErrorCode::InternalError(Some(message)) => return message,
        other => return format!("the request failed: {other:?}").replace("ErrorCode::", ""),
    };
    message.to_owned()
}

/// The timeout of a request.
struct Timer<'a> {
    end: Instant,
    waiting: &'a mut dyn FnMut(),
}

impl Timer<'_> {
    fn wait(&mut self, event: &Pollable) -> Result<(), String> {
        while let Some(left) = self.end.checked_duration_since(Instant::now()) {
            let tick = monotonic_clock::subscribe_duration(left.min(Duration::from_secs(1)).as_nanos() as u64);
            if poll(&[event, &tick]).contains(&0) {
                return Ok(());
            }
            (self.waiting)();
        }
        Err("timed out".to_owned())
    }
}

fn outgoing(request: &Request<'_>, user_agent: &str) -> Option<OutgoingRequest> {
    let (scheme, rest) = match request.url.split_once("://")? {
        ("https", rest) => (Scheme::Https, rest),
        ("http", rest) => (Scheme::Http, rest),
        _ => return None,
    };
    let (authority, path) = rest.split_at(rest.find('/')?);
    let headers = Fields::new();
    for (name, value) in &request.headers {
        headers.append(name, value.as_bytes()).ok()?;
    }
    headers.append("user-agent", user_agent.as_bytes()).ok()?;
    if let Some(body) = request.body {
        let length = body.len().to_string();
        headers.append("content-length", length.as_bytes()).ok()?;
    }
    let outgoing = OutgoingRequest::new(headers);
    outgoing.set_method(&Method::Other(request.method.to_owned())).ok()?;
    outgoing.set_scheme(Some(&scheme)).ok()?;
    outgoing.set_authority(Some(authority)).ok()?;
    outgoing.set_path_with_query(Some(path)).ok()?;
    Some(outgoing)
}

/// Returns false if the connection has closed before the end.
fn write(body: &OutgoingBody, mut bytes: &[u8], timer: &mut Timer<'_>) -> Result<bool, String> {
    let stream = body.write().map_err(|()| "the body has no stream")?;
    while !bytes.is_empty() {
        timer.wait(&stream.subscribe())?;
        let Ok(room) = stream.check_write() else {
            return Ok(false);
        };
        let (now, later) = bytes.split_at(room.min(bytes.len().min(MAX_WRITE) as u64) as usize);
        if !now.is_empty() && stream.write(now).is_err() {
            return Ok(false);
        }
        bytes = later;
    }
    Ok(true)
}

fn read(incoming: &IncomingResponse, until_line: bool, timer: &mut Timer<'_>) -> Result<Response, String> {
    let retry_after = incoming.headers().get("retry-after").pop();
    let mut response = Response {
        status: incoming.status(),
        retry_after: retry_after.and_then(|value| retry_delay(&value, SystemTime::now())),
        body: Vec::new(),
    };
    let body = incoming.consume().map_err(|()| "the response has no body")?;
    let stream = body.stream().map_err(|()| "the body has no stream")?;
    while response.body.len() <= MAX_RESPONSE {
        timer.wait(&stream.subscribe())?;
        match stream.read(64 << 10) {
            Ok(bytes) => {
                response.body.extend(&bytes);
                if until_line && bytes.contains(&b'\n') {
                    return Ok(response);
                }
            }
            Err(StreamError::Closed) => return Ok(response),
            Err(StreamError::LastOperationFailed(error)) => return Err(error.to_debug_string()),
        }
    }
    Err(format!("{} {} MiB", crate::TOO_LARGE, MAX_RESPONSE >> 20))
}

/// Reads `Retry-After`, which has seconds or a date.
fn retry_delay(value: &[u8], now: SystemTime) -> Option<Duration> {
    let text = std::str::from_utf8(value).ok()?;
    let delay = match text.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => httpdate::parse_http_date(text).ok()?.duration_since(now).ok()?,
    };
    Some(delay.min(MAX_RETRY_AFTER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_told_in_words() {
        assert_eq!(explain(ErrorCode::ConnectionRefused), "connection refused");
        assert_eq!(explain(ErrorCode::LoopDetected), "the request failed: LoopDetected");
    }

    #[test]
    fn retry_after_has_seconds_or_a_date() {
        let seconds = |text: &str| retry_delay(text.as_bytes(), SystemTime::UNIX_EPOCH).map(|delay| delay.as_secs());
        let values = ["90", "Thu, 01 Jan 1970 00:02:00 GMT", "18446744073709551615", "soon"];
        assert_eq!(values.map(seconds), [Some(90), Some(120), Some(3600), None]);
    }
}
