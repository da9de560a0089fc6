//! `/openapi/v3` and `/openapi/v2`. The documents are built for each request that has no current ETag, and none is kept.
mod built_in;
mod custom;
mod document;
mod gnostic;
mod paths;
#[cfg(test)]
mod tests;

use crate::{
    backend::Backend,
    gateway_kinds,
    response::{self, JSON, Response},
    status::Failure,
};
use http::{HeaderValue, StatusCode, header, request::Parts};
use prost::Message;
use sampan_api::{ApiError, kinds, rpc};
use serde_json::{Map, json};
use sha2::{Digest, Sha256};
use std::{collections::BTreeMap, sync::LazyLock};
use tokio::sync::Semaphore;

/// Clients ask for this type with `@` or `.` before the version, and can only parse the second in an answer.
const PROTOBUF: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";

/// Bounds the memory of documents that are being built.
static BUILDERS: Semaphore = Semaphore::const_new(2);

/// Differs between builds of Sampan whose documents differ for the same kinds.
static BUILD: LazyLock<[u8; 32]> = LazyLock::new(|| {
    let of_kind = |kind| document::v3(&[rpc::Kind::from(kind)]);
    kinds::all()
        .iter()
        .map(of_kind)
        .fold(Sha256::new(), Sha256::chain_update)
        .finalize()
        .into()
});

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Version {
    V2,
    V3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wanted {
    Index,
    GroupVersion,
    V2Json,
    V2Protobuf,
}

/// Answers a request for a path below `/openapi`.
///
/// # Errors
/// `NotFound` for other paths, and if the caller may not discover the kinds.
pub async fn serve(api: &Backend, request: &Parts) -> Result<Response, Failure> {
    let (wanted, api_version) = route(request).ok_or_else(Failure::no_such_path)?;

    let asked = rpc::DiscoverRequest {
        api_version: api_version.to_owned(),
        schemas: true,
        ..Default::default()
    };
    let permit = BUILDERS.acquire().await;
    let served = api.objects().discover(asked).await?.into_inner();

    let mut kinds = gateway_kinds::with_translated(served.kinds);
    if wanted == Wanted::Index {
        // The index needs only the version of an available extension server, which has its own document.
        let extensions = served
            .api_services
            .into_iter()
            .filter(|service| !service.resources.is_empty());
        kinds.extend(extensions.map(|service| rpc::Kind {
            api_version: service.api_version,
            ..Default::default()
        }));
    }
    kinds.retain(|kind| api_version.is_empty() || kind.api_version == api_version);
    if kinds.is_empty() {
        return Err(Failure::no_such_path());
    }

    let known = request.headers.get(header::IF_NONE_MATCH).cloned();
    let answer = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        answer(wanted, &kinds, known.as_ref())
    });
    Ok(answer.await.map_err(|error| ApiError::internal(error.to_string()))?)
}

/// Returns the document that a request names, and its group and version if it has only one.
fn route(request: &Parts) -> Option<(Wanted, &str)> {
    let path = request.uri.path().trim_end_matches('/').strip_prefix("/openapi/")?;
    match path.split('/').collect::<Vec<_>>()[..] {
        ["v2"] => {
            let accept = request.headers.get(header::ACCEPT).and_then(|it| it.to_str().ok());
            let document = |accepted: &str| match accepted.trim() {
                one if one.starts_with("application/com.github.proto-openapi.spec.v2") => Some(Wanted::V2Protobuf),
                one => one.starts_with(JSON).then_some(Wanted::V2Json),
            };
            let wanted = accept.unwrap_or_default().split(',').find_map(document);
            Some((wanted.unwrap_or(Wanted::V2Json), ""))
        }
        ["v3"] => Some((Wanted::Index, "")),
        ["v3", "api", version] => Some((Wanted::GroupVersion, version)),
        ["v3", "apis", _, _] => Some((Wanted::GroupVersion, path.strip_prefix("v3/apis/")?)),
        _ => None,
    }
}

fn answer(wanted: Wanted, kinds: &[rpc::Kind], known: Option<&HeaderValue>) -> Response {
    let tag = format!("\"{}\"", hash(wanted, kinds));
    let is_known = known
        .and_then(|known| known.to_str().ok())
        .is_some_and(|known| known.contains(&tag));
    let body = match wanted {
        _ if is_known => Vec::new(),
        Wanted::Index => index(kinds),
        Wanted::GroupVersion => document::v3(kinds),
        Wanted::V2Json => document::v2_json(kinds),
        Wanted::V2Protobuf => document::v2_protobuf(kinds),
    };
    let code = if is_known {
        StatusCode::NOT_MODIFIED
    } else {
        StatusCode::OK
    };
    let mut response = response::bytes(code, if wanted == Wanted::V2Protobuf { PROTOBUF } else { JSON }, body);
    let headers = response.headers_mut();
    headers.insert(header::VARY, HeaderValue::from_static("Accept"));
    headers.extend(HeaderValue::try_from(tag).map(|tag| (header::ETAG, tag)));
    response
}

/// Hashes what a document is made from, so that the index and a 304 need no document.
fn hash<'a>(wanted: Wanted, kinds: impl IntoIterator<Item = &'a rpc::Kind>) -> String {
    let start = Sha256::new().chain_update(*BUILD).chain_update([wanted as u8]);
    let hash = kinds
        .into_iter()
        .map(Message::encode_length_delimited_to_vec)
        .fold(start, Sha256::chain_update);
    hash.finalize()[..16].iter().map(|byte| format!("{byte:02X}")).collect()
}

fn index(kinds: &[rpc::Kind]) -> Vec<u8> {
    let mut by_path = BTreeMap::<String, Vec<&rpc::Kind>>::new();
    for kind in kinds {
        by_path.entry(paths::root(kind)).or_default().push(kind);
    }
    let entry = |(path, kinds)| {
        let url = format!("/openapi/v3/{path}?hash={}", hash(Wanted::GroupVersion, kinds));
        (path, json!({"serverRelativeURL": url}))
    };
    let paths: Map<_, _> = by_path.into_iter().map(entry).collect();
    json!({"paths": paths}).to_string().into()
}
