//! `proxy` of pods, Services and nodes: sends a request on, over a connection that `Runtime.PortForward` carries.
mod closing;
mod headers;
mod links;

use super::{
    chunks::{CHUNK_BYTES, chunks},
    connection, empty,
    port_forward::requests,
};
use crate::{backend::Backend, body::RequestBody, response::Response, target::Target};
use futures::{StreamExt, TryStreamExt, future::ready, stream};
use http::{HeaderValue, Method, StatusCode, Uri, Version, header};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::TokioIo;
use sampan_api::{ApiError, rpc};
use sampan_http::{Connection, client};
use std::{fmt::Display, io, sync::Arc, time::Duration};
use tokio::io::DuplexStream;
use tokio_util::sync::CancellationToken;

/// Time for which a service may still send after the client has closed its side.
const HALF_CLOSED_TIMEOUT: Duration = Duration::from_secs(30);
const TLS_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn serve(
    api: Backend,
    target: &Target,
    mut request: http::Request<RequestBody>,
) -> Result<Response, ApiError> {
    let (is_tls, name, port) = split_name(&target.name)?;
    let original = request.uri().clone();
    let path = target.path.as_str();
    let prefix = original.path().strip_suffix(path).unwrap_or_default();
    let query = original.query().map(|query| format!("?{query}")).unwrap_or_default();

    // Relative links of the page need the slash.
    if path.is_empty() && matches!(*request.method(), Method::GET | Method::HEAD) {
        let mut response = empty(StatusCode::MOVED_PERMANENTLY);
        let location = HeaderValue::try_from(format!("{prefix}/{query}")).map_err(bad_path)?;
        response.headers_mut().insert(header::LOCATION, location);
        return Ok(response);
    }

    let first = rpc::PortForwardRequest {
        namespace: target.namespace.clone(),
        proxy: Some(rpc::ProxyTarget {
            resource: target.kind.plural.clone(),
            name: name.to_owned(),
            port: port.to_owned(),
        }),
        ..Default::default()
    };
    let socket = connect(&api, first, request.method().clone()).await?;
    let upgrade = match request.headers().get(header::UPGRADE) {
        Some(_) => Some((connection::reserve()?, hyper::upgrade::on(&mut request))),
        None => None,
    };

    let path = if path.is_empty() { "/" } else { path };
    *request.uri_mut() = Uri::try_from(format!("{path}{query}")).map_err(bad_path)?;
    *request.version_mut() = Version::HTTP_11;
    headers::prepare_request(request.headers_mut(), &original);
    let host = request.headers().get(header::HOST).cloned();

    let socket: Connection = if is_tls {
        secure(socket).await?
    } else {
        Box::new(socket)
    };
    let mut response = client::send(socket, request).await.map_err(unreachable_service)?;

    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let (permit, client) =
            upgrade.ok_or_else(|| unreachable_service("it switched protocols without being asked"))?;
        let service = hyper::upgrade::on(&mut response);
        tokio::spawn(async move {
            let _permit = permit;
            if let Ok((client, service)) = tokio::try_join!(client, service) {
                let _ = tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(service)).await;
            }
        });
    } else {
        headers::prepare_response(response.headers_mut(), prefix, host.as_ref());
    }
    Ok(relay(response, prefix))
}

/// Splits `[SCHEME:]NAME[:PORT]`, and returns true for https. With a scheme, the second colon must be there.
fn split_name(text: &str) -> Result<(bool, &str, &str), ApiError> {
    match text.split(':').collect::<Vec<_>>()[..] {
        [name] => Ok((false, name, "")),
        [name, port] | ["http" | "", name, port] => Ok((false, name, port)),
        ["https", name, port] => Ok((true, name, port)),
        _ => Err(ApiError::bad_request(format!(
            "cannot read \"{text}\": expected NAME, NAME:PORT or https:NAME:PORT"
        ))),
    }
}

/// Returns a connection to the target. It lasts until either side closes it.
async fn connect(api: &Backend, first: rpc::PortForwardRequest, method: Method) -> Result<DuplexStream, ApiError> {
    let (near, far) = tokio::io::duplex(2 * CHUNK_BYTES);
    let (reads, writes) = tokio::io::split(far);
    let closed = CancellationToken::new();
    let data = chunks(reads).chain(stream::unfold(closed.clone().drop_guard(), |_| ready(None)));
    let mut call = tonic::Request::new(requests(first, data.boxed()));
    // The server derives the verb to authorize from this method. Only a call within the process can carry an extension.
    call.extensions_mut().insert(method);
    let responses = sampan_relay::port_forward(api.clone(), call).await?.into_inner();
    tokio::spawn(async move {
        let copy = sampan_relay::write(responses, |response| response.data, writes);
        // A silent service must not keep the call open after its client has left.
        let abandoned = async {
            closed.cancelled().await;
            tokio::time::sleep(HALF_CLOSED_TIMEOUT).await;
        };
        tokio::select! {
            _ = copy => {}
            () = abandoned => {}
        }
    });
    Ok(near)
}

/// As in Kubernetes, the certificate is not verified: no authority is known for it.
async fn secure(socket: DuplexStream) -> Result<Connection, ApiError> {
    let config = sampan_tls::unverified(&[b"http/1.1"]).map_err(unreachable_service)?;
    let no_name = std::net::IpAddr::from([0, 0, 0, 0]).into();
    let handshake = client::start_tls(Arc::new(config), no_name, Box::new(socket));
    let finished = tokio::time::timeout(TLS_TIMEOUT, handshake).await;
    let secured = finished.map_err(|_| unreachable_service("the TLS handshake timed out"))?;
    let (reads, writes) = tokio::io::split(secured.map_err(unreachable_service)?);
    Ok(Box::new(tokio::io::join(closing::AnyEnd(reads), writes)))
}

/// Passes the body on as it arrives. Links of a page are changed to lead through the proxy.
fn relay(response: http::Response<Incoming>, prefix: &str) -> Response {
    let (mut parts, body) = response.into_parts();
    parts.version = Version::HTTP_11;
    let body = body.map_err(io::Error::other);
    if parts.status == StatusCode::PARTIAL_CONTENT || !headers::is_plain_html(&parts.headers) {
        return Response::from_parts(parts, body.boxed_unsync());
    }
    parts.headers.remove(header::CONTENT_LENGTH);
    let mut links = links::Rewriter::new(prefix);
    let chunks = body.into_data_stream().map_ok(Some).chain(stream::iter([Ok(None)]));
    let frames = chunks.map_ok(move |chunk| match chunk {
        Some(chunk) => Frame::data(links.rewrite(&chunk).into()),
        None => Frame::data(links.finish().into()),
    });
    Response::from_parts(parts, StreamBody::new(frames).boxed_unsync())
}

fn bad_path(error: impl Display) -> ApiError {
    ApiError::bad_request(format!("the path cannot be passed on: {error}"))
}

fn unreachable_service(error: impl Display) -> ApiError {
    ApiError::unavailable(format!("error trying to reach service: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_split() {
        assert_eq!(split_name("https:web:"), Ok((true, "web", "")));
        assert_eq!(split_name("https:443"), Ok((false, "https", "443")));
        assert!(split_name("ftp:web:21").is_err());
    }
}
