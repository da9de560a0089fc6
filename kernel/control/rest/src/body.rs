//! Reads the body of a request within limits, and converts it to JSON.
use crate::{backend::Backend, offload::offload, status::Failure};
use bytes::Bytes;
use http::{HeaderMap, Request, header};
use http_body_util::{BodyExt, Full, combinators::BoxBody};
use hyper::body::{Body, Incoming};
use sampan_api::{ApiError, Reason, rpc};
use sampan_http::body::BodyError;
use serde_json::Value;
use std::time::Duration;

/// Size limit of a body, as in Kubernetes.
const MAX_BYTES: usize = 3 << 20;

/// Size up to which a body is read before the server has checked the client's token.
const MAX_UNAUTHENTICATED_BYTES: u64 = 16 << 10;

const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// Time for which the body of a refused request is discarded.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);

/// Factor by which the conversion of YAML without aliases may take longer than that of as much JSON.
const YAML_COST: usize = 16;

/// Limit of the values in YAML, after the expansion of aliases.
const MAX_NODES: usize = 1_000_000;

const MEDIA_TYPES: &str = "application/json, application/yaml, application/vnd.kubernetes.protobuf";

pub type RequestBody = BoxBody<Bytes, hyper::Error>;

pub fn content_type(headers: &HeaderMap) -> &str {
    let value = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    value
        .and_then(|value| value.split(';').next())
        .unwrap_or_default()
        .trim()
}

/// Waits for the body of a request, if it is small. A response before its end resets the stream in HTTP/2, which curl reports in
/// place of that response.
pub async fn receive_small(request: Request<Incoming>) -> Result<Request<RequestBody>, Failure> {
    let (head, incoming) = request.into_parts();
    let body = match incoming.size_hint().exact() {
        Some(1..=MAX_UNAUTHENTICATED_BYTES) => {
            let whole = Full::new(collect(RequestBody::new(incoming)).await?);
            RequestBody::new(whole.map_err(|never| match never {}))
        }
        _ => RequestBody::new(incoming),
    };
    Ok(Request::from_parts(head, body))
}

fn too_large() -> ApiError {
    ApiError::new(
        Reason::TooLarge,
        format!("Request entity too large: limit is {MAX_BYTES}"),
    )
}

/// Reads the body of a write, if the client has the right to it.
pub async fn read_authorized(
    api: &Backend,
    write: rpc::AuthorizeRequest,
    mut body: RequestBody,
) -> Result<Bytes, Failure> {
    let Err(refusal) = api.authorize(write).await else {
        return collect(body).await;
    };
    if refusal.code() == tonic::Code::PermissionDenied {
        // A client that is still sending may not get to read the response.
        let discard = async { while let Some(Ok(_)) = body.frame().await {} };
        let _ = tokio::time::timeout(DISCARD_TIMEOUT, discard).await;
    }
    Err(refusal.into())
}

/// Returns whether a body is JSON that costs less to read than a call that checks the client's right first.
pub fn is_small_json(content_type: &str, body: &RequestBody) -> bool {
    let bytes = body.size_hint().exact();
    content_type == "application/json" && bytes.is_some_and(|bytes| bytes <= MAX_UNAUTHENTICATED_BYTES)
}

/// Reads a body that is passed on unparsed. A large one is only read from a client that the server knows.
pub async fn read_authenticated(api: &Backend, body: RequestBody) -> Result<Bytes, Failure> {
    let is_large = body
        .size_hint()
        .upper()
        .is_none_or(|bytes| bytes > MAX_UNAUTHENTICATED_BYTES);
    if !api.has_certificate() && is_large {
        // The cheapest call serves to authenticate the client. Any other result is ignored.
        if let Err(error) = api.discover("v1", "pods").await
            && error.reason == Reason::Unauthorized
        {
            return Err(error.into());
        }
    }
    collect(body).await
}

pub async fn collect(body: RequestBody) -> Result<Bytes, Failure> {
    match tokio::time::timeout(READ_TIMEOUT, sampan_http::body::read(body, MAX_BYTES)).await {
        Ok(Ok(body)) => Ok(body),
        Ok(Err(BodyError::TooLarge)) => Err(too_large().into()),
        Ok(Err(error)) => Err(Failure::bad_request(format!("cannot read the body: {error}"))),
        Err(_) => Err(ApiError::new(Reason::Timeout, "the body did not arrive within a minute").into()),
    }
}

/// Runs a conversion of a body, on another thread if it may take long.
pub async fn convert<T>(content_type: &str, body: Bytes, work: impl FnOnce(Bytes) -> T) -> T {
    let cost = match (content_type.ends_with("yaml"), body.contains(&b'*')) {
        // Aliases can expand even a short text to the limit.
        (true, true) => MAX_BYTES,
        (true, false) => body.len() * YAML_COST,
        (false, _) => body.len(),
    };
    offload(cost, || work(body)).await
}

/// Converts an object in any of the media types to JSON.
pub fn to_json(content_type: &str, body: Bytes) -> Result<Bytes, Failure> {
    match content_type {
        "" | "application/json" => Ok(body),
        "application/yaml" => yaml_to_json(body),
        crate::protobuf::MEDIA_TYPE => Ok(crate::protobuf::to_json(&body)?.into()),
        _ => Err(Failure::unsupported_media_type(MEDIA_TYPES)),
    }
}

pub fn yaml_to_json(body: Bytes) -> Result<Bytes, Failure> {
    if serde_json::from_slice::<serde::de::IgnoredAny>(&body).is_ok() {
        return Ok(body);
    }
    let text = std::str::from_utf8(&body).map_err(|_| Failure::bad_request("the body is not in UTF-8"))?;
    let json = sampan_yaml::to_json(text, MAX_BYTES, MAX_NODES).map_err(|error| {
        let why = match error.without_snippet() {
            serde_saphyr::Error::DuplicateMappingKey {
                key: Some(key),
                location,
            } => {
                format!("line {}: key {key:?} already set in map", location.line())
            }
            other if let Some(limit) = sampan_yaml::exceeded_limit(other, MAX_BYTES, MAX_NODES) => limit,
            other => other.to_string(),
        };
        Failure::bad_request(format!("error decoding YAML: {why}"))
    })?;
    Ok(json.into())
}

pub fn parse(json: &[u8]) -> Result<Value, Failure> {
    sampan_api::json::read(json).map_err(|error| Failure::bad_request(format!("the body is not valid JSON: {error}")))
}
