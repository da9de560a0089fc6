//! Reads the body of a request within limits, and converts it to JSON.
use crate::{backend::Backend, status::Failure};
use bytes::Bytes;
use http::{HeaderMap, Request, header};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited, combinators::BoxBody};
use hyper::body::{Body, Incoming};
use sampan_api::{ApiError, Reason};
use serde_json::Value;
use std::time::Duration;

/// Size limit of a body, as in Kubernetes.
const MAX_BYTES: usize = 3 << 20;

/// Size up to which a body is read before the server has checked the client's token.
const MAX_UNAUTHENTICATED_BYTES: u64 = 16 << 10;

const READ_TIMEOUT: Duration = Duration::from_secs(60);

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

pub async fn read(api: &Backend, content_type: &str, body: RequestBody) -> Result<Bytes, Failure> {
    let size = body.size_hint();
    if size.lower() > MAX_BYTES as u64 {
        return Err(too_large().into());
    }
    // Aliases expand a few hundred bytes of YAML to a million values.
    let is_costly =
        content_type.ends_with("yaml") || size.upper().is_none_or(|bytes| bytes > MAX_UNAUTHENTICATED_BYTES);
    if !api.has_certificate() && is_costly {
        // The cheapest call. Only its authentication counts.
        if let Err(error) = api.discover("v1", "pods").await
            && error.reason == Reason::Unauthorized
        {
            return Err(error.into());
        }
    }
    collect(body).await
}

async fn collect(body: RequestBody) -> Result<Bytes, Failure> {
    match tokio::time::timeout(READ_TIMEOUT, Limited::new(body, MAX_BYTES).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(too_large().into()),
        Ok(Err(error)) => Err(Failure::bad_request(format!("cannot read the body: {error}"))),
        Err(_) => Err(ApiError::new(Reason::Timeout, "the body did not arrive within a minute").into()),
    }
}

/// Converts an object in any of the media types to JSON.
pub fn to_json(content_type: &str, body: Bytes) -> Result<Bytes, Failure> {
    match content_type {
        "" | "application/json" => Ok(body),
        "application/yaml" => yaml_to_json(body),
        "application/vnd.kubernetes.protobuf" => Ok(crate::protobuf::to_json(&body)?.into()),
        _ => Err(Failure::unsupported_media_type(MEDIA_TYPES)),
    }
}

pub fn yaml_to_json(body: Bytes) -> Result<Bytes, Failure> {
    if serde_json::from_slice::<serde::de::IgnoredAny>(&body).is_ok() {
        return Ok(body);
    }
    let options = crate::yaml::options(MAX_BYTES, MAX_NODES);
    let text = std::str::from_utf8(&body).map_err(|_| Failure::bad_request("the body is not in UTF-8"))?;
    let value: Value = serde_saphyr::from_str_with_options(text, options).map_err(|error| {
        let why = match error.without_snippet() {
            serde_saphyr::Error::DuplicateMappingKey {
                key: Some(key),
                location,
            } => {
                format!("line {}: key {key:?} already set in map", location.line())
            }
            other => other.to_string(),
        };
        Failure::bad_request(format!("error decoding YAML: {why}"))
    })?;
    Ok(value.to_string().into())
}

pub fn parse(json: &[u8]) -> Result<Value, Failure> {
    serde_json::from_slice(json).map_err(|error| Failure::bad_request(format!("the body is not valid JSON: {error}")))
}
