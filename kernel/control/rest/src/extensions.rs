//! The versions of API groups that extension servers answer for: their requests, and their part of discovery.
use crate::{
    backend::Backend,
    body::{self, RequestBody},
    response::Response,
    status::Failure,
};
use futures::TryStreamExt;
use http::{HeaderName, HeaderValue, Request, StatusCode, header};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use sampan_api::{ApiError, rpc, views::APIResourceList};
use serde_json::{Value, json};
use std::{collections::BTreeMap, io};

/// Returns true if an extension server answers for a group version.
pub async fn has_server(api: &Backend, api_version: &str) -> Result<bool, Failure> {
    let services = api.discover(api_version, "").await?.api_services;
    Ok(services
        .iter()
        .any(|service| service.is_extension && service.api_version == api_version))
}

/// Sends a request to the extension server of its path.
pub async fn serve(api: &Backend, request: Request<RequestBody>) -> Result<Response, Failure> {
    let (head, incoming) = request.into_parts();
    if head.headers.contains_key(header::UPGRADE) {
        return Err(Failure::bad_request(
            "connections to extension servers cannot be upgraded: use plain HTTP",
        ));
    }

    let headers = head.headers.iter().map(|(name, value)| rpc::Header {
        name: name.as_str().to_owned(),
        value: value.as_bytes().to_vec().into(),
    });
    let headers = headers.collect();
    let request = rpc::ExtensionRequest {
        method: head.method.as_str().to_owned(),
        target: match head.uri.query() {
            // OpenAPI requests lose their query: the extension server would redirect a request with a hash that is not its own.
            Some(query) if !head.uri.path().starts_with("/openapi/") => format!("{}?{query}", head.uri.path()),
            _ => head.uri.path().to_owned(),
        },
        headers,
        body: body::read_authenticated(api, incoming).await?,
    };

    let mut messages = api.extensions().send_request(request).await?.into_inner();
    let first = messages.message().await?.unwrap_or_default();
    let status = u16::try_from(first.status)
        .ok()
        .and_then(|code| StatusCode::from_u16(code).ok());

    let frames = messages
        .map_ok(|message| Frame::data(message.data))
        .map_err(io::Error::other);
    let mut response = Response::new(StreamBody::new(frames).boxed_unsync());
    *response.status_mut() = status.ok_or_else(|| ApiError::unavailable("the server is shutting down: try again"))?;
    for rpc::Header { name, value } in first.headers {
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::from_bytes(&value)) {
            response.headers_mut().append(name, value);
        }
    }
    Ok(response)
}

/// Returns a version in the aggregated form of discovery. Clients skip a stale one, and go on with the others.
pub fn aggregated(version: &str, service: &rpc::ApiService) -> Value {
    let Ok(list) = serde_json::from_slice::<Value>(&service.resources) else {
        return json!({"version": version, "freshness": "Stale"});
    };

    // Only typed values are passed on: one of a wrong type would make the whole document unreadable for clients.
    let mut resources: BTreeMap<&str, Value> = BTreeMap::new();
    for entry in APIResourceList::new(&list).resources() {
        let name = entry.name();
        let (plural, subresource) = name.split_once('/').unwrap_or((name, ""));
        let kind = json!({"group": entry.group(), "version": entry.version(), "kind": entry.kind()});
        let scope = if entry.namespaced() { "Namespaced" } else { "Cluster" };
        let verbs = entry.verbs().to_vec();

        // Adapters of custom metrics list subresources without their parents.
        let resource = resources.entry(plural).or_insert_with(|| {
            json!({"resource": plural, "responseKind": {"group": "", "version": "", "kind": ""}, "scope": scope,
                "singularResource": "", "verbs": [], "subresources": []})
        });
        if subresource.is_empty() {
            resource["responseKind"] = kind;
            resource["scope"] = scope.into();
            resource["singularResource"] = entry.singular_name().into();
            resource["verbs"] = verbs.into();
            resource["shortNames"] = entry.short_names().to_vec().into();
            resource["categories"] = entry.categories().to_vec().into();
        } else if let Some(subresources) = resource["subresources"].as_array_mut() {
            subresources.push(json!({"subresource": subresource, "responseKind": kind, "verbs": verbs}));
        }
    }

    json!({"version": version, "freshness": "Current", "resources": Vec::from_iter(resources.into_values())})
}
