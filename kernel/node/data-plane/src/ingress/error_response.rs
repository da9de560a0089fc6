//! Responses of the proxy itself: a status and a short explanation.
use super::{body::Body, forward_error::ForwardError};
use http::{HeaderValue, Response, StatusCode, header};
use percent_encoding::{CONTROLS, percent_encode};
use sampan_wasm::Failed;

/// Marks a response of the proxy, and has its explanation.
#[derive(Clone)]
pub struct OwnResponse(pub String);

/// Marks the 503 for a client that exceeds a limit, which is no error of the route.
#[derive(Clone)]
pub struct Throttled;

/// Returns a response in plain text. `words` never contains parts of the request.
pub fn text_response(status: StatusCode, words: &str) -> Response<Body> {
    let end = if words.is_empty() { "" } else { "\n" };
    let mut response = Response::new(Body::of([words, end].concat()));
    response.extensions_mut().insert(OwnResponse(words.to_owned()));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    headers.insert(header::CONTENT_TYPE, plain);
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

pub fn bad_request(words: &str) -> Response<Body> {
    text_response(StatusCode::BAD_REQUEST, words)
}

pub fn redirect(status: StatusCode, location: Option<HeaderValue>) -> Response<Body> {
    let Some(location) = location else {
        return bad_request("this path is redirected, and the request names no host or gives an invalid location");
    };
    let mut response = text_response(status, "this path is redirected");
    response.headers_mut().insert(header::LOCATION, location);
    response
}

pub fn no_filter() -> Response<Body> {
    text_response(
        StatusCode::SERVICE_UNAVAILABLE,
        "the filter of this path is not loaded on this node",
    )
}

/// Returns the response to a request whose filter failed.
pub fn failed_filter(failed: &Failed) -> Response<Body> {
    match failed {
        Failed::Busy(_) | Failed::Crowded(_) => text_response(
            StatusCode::SERVICE_UNAVAILABLE,
            "the filter of this path is handling too many requests",
        ),
        Failed::Late(_) => text_response(
            StatusCode::GATEWAY_TIMEOUT,
            "the filter of this path did not answer in time",
        ),
        _ => text_response(
            StatusCode::BAD_GATEWAY,
            "the filter of this path failed: see the events of its plugin",
        ),
    }
}

/// Returns the response to a request that no backend has answered.
pub fn unanswered(error: ForwardError) -> Response<Body> {
    let status = match error {
        ForwardError::NoBackend | ForwardError::Unresolved | ForwardError::Outside | ForwardError::Inside => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        ForwardError::Incomplete => StatusCode::BAD_REQUEST,
        ForwardError::Loop => StatusCode::LOOP_DETECTED,
        ForwardError::Late => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::BAD_GATEWAY,
    };
    text_response(status, &error.to_string())
}

/// Turns an error of the proxy into a status of gRPC, in a response that has only a head.
pub fn convert_for_grpc(response: &mut Response<Body>) {
    let Some(OwnResponse(words)) = response.extensions_mut().remove() else {
        return;
    };
    let code = match response.status().as_u16() {
        ..400 => return,
        400 => "13", // INTERNAL
        401 => "16", // UNAUTHENTICATED
        403 => "7",  // PERMISSION_DENIED
        404 => "12", // UNIMPLEMENTED
        413 => "8",  // RESOURCE_EXHAUSTED
        504 => "4",  // DEADLINE_EXCEEDED
        _ => "14",   // UNAVAILABLE
    };
    (*response.status_mut(), *response.body_mut()) = (StatusCode::OK, Body::empty());
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.insert("grpc-status", HeaderValue::from_static(code));
    if let Ok(message) = percent_encode(words.as_bytes(), CONTROLS).to_string().parse() {
        headers.insert("grpc-message", message);
    }
}
