//! Finds the handler of a request by its path and method.
use crate::{
    backend::Backend,
    bindings,
    body::{self, RequestBody},
    call::Call,
    components,
    config::GatewayConfig,
    delete, discovery, extensions,
    metrics::Measurement,
    openapi,
    output::Output,
    query::Query,
    read,
    response::{self, Response},
    status::Failure,
    streams,
    target::{Target, kind_of, next_segment},
    watch, write,
};
use http::{HeaderMap, Method, Request, StatusCode, header};
use hyper::body::Incoming;
use sampan_api::{ApiError, Reason, rpc};
use sampan_http::introspection::health;
use std::time::Duration;

/// The time for which a health check waits for the check of its credentials.
const CLASSIFY_TIMEOUT: Duration = Duration::from_millis(500);

/// Answers a request.
pub async fn route(
    api: Backend,
    config: &GatewayConfig,
    request: Request<Incoming>,
    measurement: &mut Measurement,
) -> Result<Response, Failure> {
    let request = body::receive_small(request).await?;
    let uri = request.uri().clone();
    let mut path = uri.path();
    let is_get = matches!(*request.method(), Method::GET | Method::HEAD);
    let has_credentials = api.has_credentials();
    let first = next_segment(&mut path);

    // Each answer below `/api` and `/apis` needs a call, which authenticates.
    let lacks_path = |open: &Vec<String>| !open.iter().any(|open| open == uri.path());
    if !matches!(first, "api" | "apis") && config.anonymous_paths.as_ref().is_some_and(lacks_path) {
        api.admit().await?;
    }

    match (first, path) {
        ("version", "" | "/") if is_get => return version(&api, has_credentials).await,
        _ if is_get && health::ENDPOINTS.contains(&first) => {
            classify(&api).await;
            let page = health::serve(first, path, uri.query().unwrap_or_default(), config.checks(first));
            return page.map(response::page).ok_or_else(Failure::no_such_path);
        }
        // A role can open these to callers without credentials.
        (".well-known" | "openid", _) if is_get => return token_issuer(&api, uri.path()).await,
        _ if !has_credentials && config.anonymous_paths.as_ref().is_none_or(lacks_path) => {
            return Err(ApiError::new(Reason::Unauthorized, "no credentials").into());
        }
        ("" | "flagz" | "statusz", "") | ("metrics", "/slis") if is_get => {
            api.authorize_path(uri.path()).await?;
            return match first {
                "" => discovery::paths(&api).await,
                _ => Ok(own_page(first, config, request.headers())),
            };
        }
        _ => {}
    }

    let api_version = match first {
        "api" | "apis" if path.len() <= 1 && is_get => {
            return discovery::root(&api, first == "api", request.headers()).await;
        }
        "api" if is_get && components::has_path(path) => {
            let problem = config.checks("readyz").into_iter().find_map(|(_, problem)| problem);
            return components::serve(&api, problem, request.into_parts().0).await;
        }
        "api" => Some(next_segment(&mut path))
            .filter(|version| *version == "v1")
            .map(str::to_owned),
        "apis" => match (next_segment(&mut path), next_segment(&mut path)) {
            ("", _) => None,
            (group, "") if is_get => return discovery::group(&api, group).await,
            (group, version) => Some(format!("{group}/{version}")),
        },
        "openapi" if is_get => {
            return match path.strip_prefix("/v3/apis/") {
                Some(api_version) if extensions::has_server(&api, api_version).await? => {
                    extensions::serve(&api, request).await
                }
                _ => openapi::serve(&api, &request.into_parts().0).await,
            };
        }
        "metrics" if is_get && path.is_empty() => {
            let metrics = api.cluster().metrics(rpc::MetricsRequest::default()).await?;
            return Ok(response::text(StatusCode::OK, metrics.into_inner().text));
        }
        _ => None,
    };
    let api_version = api_version.ok_or_else(Failure::no_such_path)?;
    within_version(api, &api_version, path, request, measurement).await
}

fn own_page(name: &str, config: &GatewayConfig, headers: &HeaderMap) -> Response {
    let uptime = config.started.elapsed();
    let version = sampan_api::version::kubernetes();
    response::page(match name {
        "flagz" => sampan_http::introspection::flags("apiserver", &config.flags, headers),
        "statusz" => sampan_http::introspection::status("apiserver", uptime, &version, &discovery::OWN_PATHS, headers),
        _ => health::series(&health::ENDPOINTS, |endpoint| config.checks(endpoint)),
    })
}

/// Answers a request for a path below a group version.
async fn within_version(
    api: Backend,
    api_version: &str,
    path: &str,
    request: Request<RequestBody>,
    measurement: &mut Measurement,
) -> Result<Response, Failure> {
    let failure = match path {
        "" | "/" if request.method() != Method::GET => return Err(Failure::method_not_allowed()),
        "" | "/" => match discovery::resources(&api, api_version).await {
            Ok(response) => return Ok(response),
            Err(failure) => failure,
        },
        _ => match Target::find(&api, api_version, path).await {
            Ok(target) => {
                measurement.set_target(&target);
                if streams::SUBRESOURCES.contains(&target.subresource.as_str()) {
                    measurement.set_verb("connect");
                    return streams::serve(api, &target, request).await;
                }
                // The response to a write of an object has this warning among its own.
                let lacks_warning = matches!(*request.method(), Method::GET | Method::DELETE);
                let warning = target.kind.deprecation_warning.clone().filter(|_| lacks_warning);
                let response = resource(api, target, request, measurement).await?;
                return Ok(response::with_warnings(response, warning.as_slice()));
            }
            Err(failure) => failure,
        },
    };

    if failure.code == StatusCode::NOT_FOUND && extensions::has_server(&api, api_version).await? {
        return extensions::serve(&api, request).await;
    }
    Err(failure)
}

/// Lets flow control name the FlowSchema of a health check, by which clients learn that the server has flow control. The
/// check's result never depends on that.
async fn classify(api: &Backend) {
    if api.has_credentials() {
        let _ = tokio::time::timeout(CLASSIFY_TIMEOUT, api.admit()).await;
    }
}

/// Answers `/version`. Wrong credentials count as none; valid ones subject the request to flow control.
async fn version(api: &Backend, has_credentials: bool) -> Result<Response, Failure> {
    if has_credentials
        && let Err(error) = api.admit().await
        && error.reason == Reason::TooManyRequests
    {
        return Err(error.into());
    }
    Ok(response::json(StatusCode::OK, &discovery::version()))
}

/// Answers with one of the documents by which others verify the tokens of ServiceAccounts.
async fn token_issuer(api: &Backend, path: &str) -> Result<Response, Failure> {
    let (keys, content_type) = match path.strip_suffix('/').unwrap_or(path) {
        "/.well-known/openid-configuration" => (false, "application/json"),
        "/openid/v1/jwks" => (true, "application/jwk-set+json"),
        _ => return Err(Failure::no_such_path()),
    };
    let document = api.cluster().token_issuer(rpc::TokenIssuerRequest { keys }).await?;
    Ok(response::bytes(
        StatusCode::OK,
        content_type,
        document.into_inner().json,
    ))
}

/// Returns Kubernetes' verb of a request, if the target is served with it.
fn verb_of(method: &Method, target: &Target, query: &Query) -> Option<&'static str> {
    let is_collection = target.name.is_empty();
    let is_part = !target.subresource.is_empty();
    let has_scope = !target.kind.namespaced || !target.namespace.is_empty();
    let verb = match *method {
        Method::GET if !is_part && (target.is_watch || (is_collection && query.is_set("watch"))) => "watch",
        _ if target.is_watch => return None,
        Method::GET if is_collection => "list",
        Method::GET => "get",
        Method::POST if is_part || (is_collection && has_scope) => "create",
        Method::PUT if !is_collection => "update",
        Method::PATCH if !is_collection => "patch",
        Method::DELETE if !is_collection => "delete",
        Method::DELETE if has_scope => "deletecollection",
        _ => return None,
    };
    let is_served = if is_part {
        discovery::verbs_of(&target.subresource).contains(&verb)
    } else {
        target.kind.verbs.iter().any(|known| known == verb)
    };
    is_served.then_some(verb)
}

async fn resource(
    api: Backend,
    mut target: Target,
    mut request: Request<RequestBody>,
    measurement: &mut Measurement,
) -> Result<Response, Failure> {
    let query = Query::of(request.uri());
    let verb = verb_of(request.method(), &target, &query).ok_or_else(Failure::method_not_allowed)?;
    measurement.set_verb(verb);
    if target.kind.resource == bindings::RESOURCE {
        (target.kind, target.subresource) = (kind_of(&api, "v1", "pods").await?, "binding".to_owned());
    }

    let handshake = if verb == "watch" {
        watch::handshake(&mut request)?
    } else {
        None
    };
    let (head, incoming) = request.into_parts();
    let user_agent = head
        .headers
        .get(header::USER_AGENT)
        .and_then(|value| value.to_str().ok());
    let call = Call {
        output: Output::negotiate(&target, &head.headers, &query)?,
        content_type: body::content_type(&head.headers).to_owned(),
        user_agent: user_agent.unwrap_or_default().to_owned(),
        api,
        target,
        query,
    };

    match verb {
        "get" => return read::get(&call).await,
        "list" => return read::list(call).await,
        "watch" => return watch::watch(call, handshake).await,
        _ => {}
    }

    let is_apply = verb == "patch" && call.content_type == write::APPLY;
    let authorized_verb = if is_apply { "apply" } else { verb };
    measurement.set_verb(authorized_verb);
    measurement.set_query(&call.query);
    let wanted = rpc::AuthorizeRequest {
        verb: authorized_verb.to_owned(),
        key: Some(call.target.key()),
        subresource: call.target.subresource.clone(),
    };
    if verb == "create" && call.target.subresource.is_empty() && body::is_small_json(&call.content_type, &incoming) {
        return write::create_in_one_call(&call, body::collect(incoming).await?, wanted).await;
    }

    let body = body::read_authorized(&call.api, wanted, incoming).await?;
    match verb {
        "create" if call.target.subresource == "eviction" => delete::evict(&call, body).await,
        "create" => write::create(&call, body).await,
        "update" => write::replace(&call, body).await,
        "patch" => write::patch(&call, body).await,
        "delete" => delete::delete(&call, body).await,
        _ => delete::collection(&call, body).await,
    }
}
