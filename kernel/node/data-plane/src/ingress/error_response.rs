//! Responses of the proxy itself: a status and a short explanation.
use super::{Access, body::Body};
use http::{HeaderValue, Response, StatusCode, Uri, header};
use sampan_wasm::Failed;

/// Returns a response in plain text. `words` never contains parts of the request.
pub fn text_response(status: StatusCode, words: &str) -> Response<Body> {
    let mut response = Response::new(Body::of(format!("{words}\n")));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    headers.insert(header::CONTENT_TYPE, plain);
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// Redirects a request to HTTPS. With 308 a client keeps its method and body (RFC 9110, 15.4.9).
pub fn to_https(host: Option<&str>, port: Option<u16>, uri: &Uri) -> Response<Body> {
    let port = port
        .filter(|port| *port != 443)
        .map(|port| format!(":{port}"))
        .unwrap_or_default();
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    let Some(Ok(location)) = host.map(|host| HeaderValue::try_from(format!("https://{host}{port}{path}"))) else {
        return text_response(
            StatusCode::BAD_REQUEST,
            "this path needs HTTPS, and the request names no host",
        );
    };
    let mut response = text_response(StatusCode::PERMANENT_REDIRECT, "this path needs HTTPS");
    response.headers_mut().insert(header::LOCATION, location);
    response
}

pub fn no_route() -> Response<Body> {
    text_response(StatusCode::NOT_FOUND, "no Ingress rule matches this host and path")
}

/// Returns the response of a route that is not open.
pub fn denied(access: Access) -> Option<Response<Body>> {
    let (status, words) = match access {
        Access::Open => return None,
        Access::Closed => (
            StatusCode::FORBIDDEN,
            "the Ingress of this path has a restriction that cannot be enforced: see its events",
        ),
        Access::Ambiguous => (
            StatusCode::BAD_REQUEST,
            "the path is another spelling of a protected one",
        ),
        Access::Unknown => (
            StatusCode::SERVICE_UNAVAILABLE,
            "this node has not read the Ingresses since its upgrade",
        ),
    };
    Some(text_response(status, words))
}

pub fn no_backend() -> Response<Body> {
    text_response(
        StatusCode::SERVICE_UNAVAILABLE,
        "the Service of this path has no ready endpoint",
    )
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

pub fn unreached() -> Response<Body> {
    text_response(
        StatusCode::BAD_GATEWAY,
        "no endpoint of this path's Service accepts connections",
    )
}

pub fn broken() -> Response<Body> {
    text_response(
        StatusCode::BAD_GATEWAY,
        "the backend closed the connection before it responded",
    )
}

pub fn late() -> Response<Body> {
    text_response(StatusCode::GATEWAY_TIMEOUT, "the backend did not answer in time")
}
