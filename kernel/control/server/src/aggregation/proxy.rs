//! The gRPC service `Extensions`: authorizes a request, and sends it to an extension server. The extension server identifies
//! the servers by their front-proxy certificate, and the user by the headers `X-Remote-*`.
use super::{ApiServiceSpec, ExtensionResources, is_available, key_of};
use bytes::Bytes;
use futures::{FutureExt, StreamExt, future::BoxFuture, stream};
use http::{HeaderMap, header};
use http_body_util::{BodyExt, Full};
use sampan_api::{ApiError, Object, Reason, rpc};
use sampan_auth::{
    authentication::caller,
    authorization::{self, request_info::RequestInfo},
    pki::{Identity, MASTERS},
};
use sampan_objects::ResponseStream;
use sampan_replica::ReplicaHandle;
use sampan_webhooks::{WebhookClient, WebhookError};
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

/// Beginnings of the names of the client's headers that are sent on. None of them says who the caller is.
const REQUEST_HEADERS: [&str; 7] = [
    "accept",
    "content-encoding",
    "content-type",
    "if-",
    "kubectl-",
    "range",
    "user-agent",
];

/// Beginnings of the names of the headers that the client gets.
const RESPONSE_HEADERS: [&str; 9] = [
    "audit-id",
    "cache-control",
    "content-",
    "etag",
    "last-modified",
    "retry-after",
    "vary",
    "warning",
    "x-content-type-options",
];

/// The user of the servers' own requests, as in Kubernetes.
const AGGREGATOR: &str = "system:kube-aggregator";

/// Time until the response to a user's request begins. The request holds a seat of flow control that long.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Limits of the servers' own requests.
const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_ANSWER_BYTES: usize = 16 << 20;

/// Implementation of the service `Extensions`.
#[derive(Clone)]
pub struct Extensions {
    pub replica: ReplicaHandle,
    pub webhooks: Arc<WebhookClient>,
    pub resources: Arc<ExtensionResources>,
    /// Ends the responses that are streamed.
    pub serving: CancellationToken,
}

impl rpc::extensions_server::Extensions for Extensions {
    type SendRequestStream = ResponseStream<rpc::ExtensionResponse>;

    async fn send_request(
        &self,
        request: Request<rpc::ExtensionRequest>,
    ) -> Result<Response<Self::SendRequestStream>, Status> {
        let who = caller(&request)?;
        Ok(Response::new(send(self.clone(), &who, request.into_inner()).await?))
    }
}

/// Authorizes a request, and returns the available APIService of its path.
fn authorized(
    extensions: &Extensions,
    who: &Identity,
    request: &rpc::ExtensionRequest,
) -> Result<ApiServiceSpec, ApiError> {
    let info = RequestInfo::new(&request.method, &request.target);
    let state = extensions.replica.snapshot();

    let segments: Vec<&str> = info
        .path()
        .strip_suffix('/')
        .unwrap_or(info.path())
        .split('/')
        .collect();
    // The extension server must derive the same action from the path as this server.
    let is_plain = segments
        .iter()
        .skip(1)
        .all(|segment| !matches!(*segment, "" | "." | ".."));
    let api_version = match segments[..] {
        ["", "apis", group, version, ..] | ["", "openapi", "v3", "apis", group, version]
            if is_plain && !request.target.contains('#') =>
        {
            format!("{group}/{version}")
        }
        _ => {
            return Err(ApiError::bad_request(
                "the path must begin with /apis/GROUP/VERSION, and have no empty segment, . or ..",
            ));
        }
    };

    authorization::check_action(who, &info.action(), &state)?;
    let key = key_of(&api_version);
    let object = state.require(&key)?;
    let spec = ApiServiceSpec::of(&object);
    if spec.service.is_none() {
        return Err(ApiError::new(
            Reason::NotFound,
            format!("{api_version} has no extension server"),
        ));
    }
    if !is_available(&object) {
        let message = format!(
            "the server of {api_version} is not available: `kubectl describe apiservice {}` says why",
            key.name
        );
        return Err(ApiError::unavailable(message));
    }
    Ok(spec)
}

async fn send(
    extensions: Extensions,
    who: &Identity,
    request: rpc::ExtensionRequest,
) -> Result<ResponseStream<rpc::ExtensionResponse>, ApiError> {
    let spec = authorized(&extensions, who, &request)?;
    let failed = |why: &dyn std::fmt::Display| {
        ApiError::unavailable(format!(
            "error trying to reach the server of {}: {why}",
            spec.api_version()
        ))
    };

    check_names(who)?;
    let request = as_user(who, request)
        .map_err(|error| ApiError::bad_request(format!("the request cannot be sent on: {error}")))?;

    let config = spec.client_config();
    let sending = extensions.webhooks.send_to_extension(&config, request);
    let sent = tokio::time::timeout(RESPONSE_TIMEOUT, sending).await;
    let sent = sent.map_err(|_| failed(&WebhookError::Timeout(RESPONSE_TIMEOUT)))?;
    let (response, lease) = sent.map_err(|error| failed(&error))?;
    // The client would follow a redirect, and send its credentials there.
    if response.status().is_redirection() && response.headers().contains_key(header::LOCATION) {
        return Err(failed(&"it answered with a redirect, which is not permitted"));
    }

    let head = rpc::ExtensionResponse {
        status: response.status().as_u16().into(),
        headers: forwarded_headers(response.headers()),
        data: Bytes::new(),
    };

    let serving = extensions.serving.clone();
    let replica = extensions.replica.clone();
    let token = who.token.clone();
    // A watch ends with its token, as those of other kinds do.
    let end = serving.run_until_cancelled_owned(async move {
        match token {
            Some(token) => drop(token.ended(&replica).await),
            None => std::future::pending().await,
        }
    });

    let parts = (response.into_body().into_data_stream(), lease, extensions);
    let body = stream::try_unfold(parts, |(mut body, lease, extensions)| async move {
        match body.next().await {
            Some(Ok(data)) => {
                let chunk = rpc::ExtensionResponse {
                    data,
                    ..Default::default()
                };
                Ok(Some((chunk, (body, lease, extensions))))
            }
            Some(Err(error)) => Err(Status::from(ApiError::unavailable(format!(
                "the response broke off: {error}"
            )))),
            None => {
                extensions.webhooks.keep(lease);
                Ok(None)
            }
        }
    });
    Ok(Box::pin(stream::iter([Ok(head)]).chain(body).take_until(end)))
}

fn forwarded_headers(headers: &HeaderMap) -> Vec<rpc::Header> {
    let is_passed =
        |name: &str| name != "content-length" && RESPONSE_HEADERS.iter().any(|start| name.starts_with(start));
    let passed = headers.iter().filter(|(name, _)| is_passed(name.as_str()));
    passed
        .map(|(name, value)| rpc::Header {
            name: name.as_str().to_owned(),
            value: Bytes::copy_from_slice(value.as_bytes()),
        })
        .collect()
}

/// Refuses a user that the extension server would read as another. HTTP drops the white space around the value of a header, so
/// the group " system:masters" would arrive as `system:masters`.
fn check_names(who: &Identity) -> Result<(), ApiError> {
    let mut names = who.groups.iter().chain([&who.user]);
    match names.find(|name| name.trim() != name.as_str()) {
        Some(name) => Err(ApiError::new(
            Reason::Forbidden,
            format!("{name:?} cannot be named to an extension server: use a name without white space around it"),
        )),
        None => Ok(()),
    }
}

/// Returns a request with the headers that name its user.
fn as_user(who: &Identity, request: rpc::ExtensionRequest) -> http::Result<http::Request<Full<Bytes>>> {
    let mut next = http::Request::builder()
        .method(request.method.as_str())
        .uri(request.target);
    for rpc::Header { name, value } in request.headers {
        if REQUEST_HEADERS.iter().any(|start| name.starts_with(start)) {
            next = next.header(name, &value[..]);
        }
    }
    next = next.header("x-remote-user", who.user.as_bytes());
    if !who.uid.is_empty() {
        next = next.header("x-remote-uid", who.uid.as_bytes());
    }
    for group in &who.groups {
        next = next.header("x-remote-group", group.as_bytes());
    }
    for (key, values) in &who.extra {
        let key: String = url::form_urlencoded::byte_serialize(key.as_bytes()).collect();
        for value in values {
            next = next.header(format!("x-remote-extra-{}", key.replace('+', "%20")), value.as_bytes());
        }
    }
    next.body(Full::new(request.body))
}

/// Sends a request of the servers' own, and returns the body of its successful response.
pub async fn ask(
    extensions: &Extensions,
    spec: &ApiServiceSpec,
    method: &str,
    target: String,
) -> Result<Bytes, WebhookError> {
    let response = exchange(&extensions.webhooks, spec, method, target, TIMEOUT).await?;
    if let Some(delay) = sampan_http::retry_after(response.status(), response.headers()) {
        return Err(WebhookError::Busy(response.status(), delay));
    }
    if !response.status().is_success() {
        return Err(WebhookError::Status(response.status()));
    }
    Ok(response.into_body())
}

/// The autoscaler's way to the adapters of metrics.
pub struct AdapterClient(pub Arc<WebhookClient>);

impl crate::pod_metrics::ExtensionClient for AdapterClient {
    fn get<'a>(
        &'a self,
        service: &'a Object,
        target: String,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<(u16, Vec<u8>), ApiError>> {
        let answer = async move {
            match exchange(&self.0, &ApiServiceSpec::of(service), "GET", target, timeout).await {
                Ok(response) => Ok((response.status().as_u16(), Vec::from(response.into_body()))),
                Err(error) => Err(ApiError::unavailable(error.to_string())),
            }
        };
        answer.boxed()
    }
}

async fn exchange(
    webhooks: &WebhookClient,
    spec: &ApiServiceSpec,
    method: &str,
    target: String,
    timeout: Duration,
) -> Result<http::Response<Bytes>, WebhookError> {
    let request = rpc::ExtensionRequest {
        method: method.to_owned(),
        target,
        headers: vec![rpc::Header {
            name: "accept".to_owned(),
            value: Bytes::from_static(b"application/json"),
        }],
        body: Bytes::new(),
    };
    let request = as_user(&Identity::new(AGGREGATOR.to_owned(), vec![MASTERS.to_owned()]), request);
    let request = request.map_err(|error| WebhookError::Config(error.to_string()))?;

    let config = spec.client_config();
    let exchange = async {
        let (response, lease) = webhooks.send_to_extension(&config, request).await?;
        let (head, body) = response.into_parts();
        let body = sampan_http::body::read(body, MAX_ANSWER_BYTES).await;
        let body = body.map_err(|error| WebhookError::Answer(error.to_string()))?;
        webhooks.keep(lease);
        Ok(http::Response::from_parts(head, body))
    };
    let answer = tokio::time::timeout(timeout, exchange).await;
    answer.map_err(|_| WebhookError::Timeout(timeout))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_a_header_would_change_is_refused() {
        let check = |user: &str, group: &str| check_names(&Identity::new(user.to_owned(), vec![group.to_owned()]));
        assert_eq!(check("Anna Berg", "team one"), Ok(()));
        for (user, group) in [
            ("anna", " system:masters"),
            ("\tsystem:node:a", "team"),
            ("admin ", "team"),
        ] {
            assert_eq!(check(user, group).unwrap_err().reason, Reason::Forbidden);
        }
    }
}
