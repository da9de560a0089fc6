//! Asks an authentication server about a request, as nginx' `auth_request` does.
use super::{
    access::RESERVED,
    body::Body,
    client::RequestContext,
    error_response::{redirect, text_response},
    forward::Forwarding,
    forward_error::ForwardError,
    headers::ProxyAuthorization,
    spellings::remove_spellings,
    state::Proxy,
};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, header, uri::PathAndQuery};
use http_body_util::{BodyExt, Limited};
use percent_encoding::utf8_percent_encode;
use sampan_node_plugins::ingress::ExternalAuth;
use std::time::Duration;

/// Marks the proxy's questions. One that arrives at a route with a login would lead to the next, without end.
const QUESTION: HeaderName = HeaderName::from_static("x-sampan-auth-request");

/// The headers that say where a request goes and where it ends. They are not copied from one message to another.
const FRAMING: [HeaderName; 5] = [
    header::HOST,
    header::CONTENT_LENGTH,
    header::TRANSFER_ENCODING,
    header::CONNECTION,
    header::UPGRADE,
];

const MAX_EXPANDED_BYTES: usize = 64 << 10;

/// The body of an answer is read within these limits, so that its connection can be reused.
const MAX_BODY_BYTES: usize = 64 << 10;
const BODY_TIMEOUT: Duration = Duration::from_millis(100);

/// Returns the headers of an answer that admits the request. The borrow is exclusive because a body is not `Sync`.
pub async fn ask(
    auth: &ExternalAuth,
    proxy: &Proxy,
    request: &mut Request<Body>,
    context: &RequestContext,
) -> Result<HeaderMap, Response<Body>> {
    let failed = |what: &str| {
        text_response(
            StatusCode::INTERNAL_SERVER_ERROR,
            &format!("the authentication server of this path {what}"),
        )
    };

    if request.headers().contains_key(QUESTION) {
        return Err(text_response(
            StatusCode::LOOP_DETECTED,
            "this path needs a login itself",
        ));
    }

    let question = question(auth, request, context).ok_or_else(|| failed("cannot be asked about this request"))?;
    let how = Forwarding {
        timeout: Some(proxy.timeouts.answer),
        preferred: None,
        repeats: true,
        is_login: true,
        client: None,
    };
    let routing = proxy.routing.read().clone();
    let answer = proxy.forward(&routing, &auth.pool, question, &how).await;
    let (head, body) = answer.map_err(|error| failed(cause(error)))?.0.into_parts();
    let _ = tokio::time::timeout(BODY_TIMEOUT, limited(body).collect()).await;

    let mut refusal = match (head.status, &auth.sign_in) {
        (status, _) if status.is_success() => return Ok(head.headers),
        (StatusCode::UNAUTHORIZED, Some(url)) => redirect(
            StatusCode::FOUND,
            expand(url, request, context).and_then(|url| url.try_into().ok()),
        ),
        (StatusCode::UNAUTHORIZED, None) => text_response(head.status, "this path needs a login"),
        (StatusCode::FORBIDDEN, _) => text_response(head.status, "the user may not use this path"),
        (StatusCode::LOOP_DETECTED, _) => failed("needs a login itself: give its path an Ingress without auth-url"),
        (status, _) => failed(&format!("answered {status}, and not 2xx, 401 or 403")),
    };

    for name in [header::SET_COOKIE, header::WWW_AUTHENTICATE] {
        copy(&name, &head.headers, refusal.headers_mut());
    }
    Err(refusal)
}

/// The error's own text is about the backend of the path.
fn cause(error: ForwardError) -> &'static str {
    match error {
        ForwardError::NoBackend => "has no usable address",
        ForwardError::Unresolved => "has a name that does not resolve",
        ForwardError::Forbidden | ForwardError::Outside => {
            "has an address that the proxy may not connect to, such as a loopback one"
        }
        ForwardError::Inside => {
            "has a name that leads to a pod, a Service or a node: name its Service, as in login.auth.svc"
        }
        ForwardError::Unreached => "accepts no connections",
        ForwardError::Handshake => {
            "failed the TLS handshake: if a private authority has signed its certificate, name that in the annotation \
             ingress.sampan.dev/login-ca-secret"
        }
        ForwardError::Broken | ForwardError::Incomplete => "closed the connection without a valid answer",
        ForwardError::Invalid(_) => "sent an invalid answer",
        ForwardError::Late => "did not answer in time",
        ForwardError::Loop => "leads back to the proxy",
    }
}

fn limited(body: Body) -> Body {
    Body::filtered(Limited::new(body, MAX_BODY_BYTES).boxed_unsync())
}

/// Returns a request with the client's headers, and without a body.
fn question(auth: &ExternalAuth, request: &Request<Body>, context: &RequestContext) -> Option<Request<Body>> {
    let mut question = Request::new(Body::empty());
    *question.method_mut() = auth.method.as_deref().unwrap_or("GET").parse().ok()?;
    *question.uri_mut() = PathAndQuery::try_from(expand(&auth.path, request, context)?)
        .ok()?
        .into();

    let mut headers = request.headers().clone();
    if let Some(ProxyAuthorization(value)) = request.extensions().get() {
        headers.try_insert(header::PROXY_AUTHORIZATION, value.clone()).ok()?;
    }
    // Servers take the first address for the client's, and the client may have given that to a trusted proxy.
    headers.insert(
        "x-forwarded-for",
        HeaderValue::try_from(context.address.to_string()).ok()?,
    );

    for own in &auth.request_headers {
        remove_spellings(&mut headers, &own.name);
        let value = HeaderValue::try_from(expand(&own.value, request, context)?).ok()?;
        headers.try_insert(HeaderName::try_from(&own.name).ok()?, value).ok()?;
    }
    for name in FRAMING {
        headers.remove(name);
    }

    headers
        .try_insert(header::HOST, HeaderValue::try_from(&auth.host).ok()?)
        .ok()?;
    headers.try_insert(QUESTION, HeaderValue::from_static("1")).ok()?;

    *question.headers_mut() = headers;
    Some(question)
}

/// Replaces the headers that only the server may set, also if its answer lacks them.
pub fn copy_headers(auth: &ExternalAuth, answer: &HeaderMap, headers: &mut HeaderMap) {
    let names = auth
        .copied_headers
        .iter()
        .filter_map(|name| HeaderName::try_from(name).ok());
    for name in names.filter(|name| !FRAMING.contains(name)) {
        remove_spellings(headers, name.as_str());
        copy(&name, answer, headers);
    }
}

fn copy(name: &HeaderName, from: &HeaderMap, to: &mut HeaderMap) {
    for value in from.get_all(name) {
        to.append(name, value.clone());
    }
}

/// Replaces each `${name}`. Returns `None` for an unknown one.
fn expand(template: &str, request: &Request<Body>, context: &RequestContext) -> Option<String> {
    let uri = request.uri().path_and_query().map_or("/", PathAndQuery::as_str);
    let target = &context.request_target;
    let mut pieces = template.split("${");
    let mut text = pieces.next()?.to_owned();

    for piece in pieces {
        let (name, rest) = piece.split_once('}').filter(|_| text.len() <= MAX_EXPANDED_BYTES)?;
        match name {
            "scheme" => text += if context.is_https { "https" } else { "http" },
            "host" => text += target.host(),
            // The server's rules must see the name that chose the route, not another spelling of it.
            "http_host" => {
                text += target.host();
                text.extend(
                    target
                        .authority
                        .as_ref()
                        .and_then(|authority| authority.port_u16())
                        .map(|port| format!(":{port}")),
                );
            }
            "request_uri" => text += uri,
            "escaped_request_uri" => text.extend(utf8_percent_encode(uri, RESERVED)),
            "request_method" => text += request.method().as_str(),
            "remote_addr" => text += &context.address.to_string(),
            _ => return None,
        }
        text += rest;
    }

    Some(text)
}
