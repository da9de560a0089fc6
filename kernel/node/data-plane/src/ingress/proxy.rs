//! Handles a request: validates it, finds its route, rewrites it, sends it to a backend, and streams the response.
use super::{
    IngressLimits, IngressTimeouts,
    activity::ActivityTimer,
    body::Body,
    certificates::CertifiedKeys,
    error_response,
    filter::{self, Backends, Filters},
    headers::{self, Forwarded},
    metrics::{IngressCounter, IngressMetrics},
    request_target::{self, RequestTarget},
    routing::RoutingState,
    table::RouteMatch,
    tunnel,
};
use crate::held::HeldServices;
use http::{HeaderValue, Request, Response, StatusCode, Uri, Version, header, uri::PathAndQuery};
use hyper::{body::Incoming, upgrade::OnUpgrade};
use ipnet::IpNet;
use parking_lot::RwLock;
use sampan_node_plugins::ingress::Protocol;
use std::{net::IpAddr, sync::Arc, time::Duration};
use tokio::{runtime::Handle, sync::Semaphore};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// State shared by all connections.
pub struct Proxy {
    pub routing: RwLock<Arc<RoutingState>>,
    pub keys: RwLock<CertifiedKeys>,
    pub metrics: IngressMetrics,
    pub timeouts: IngressTimeouts,
    pub limits: IngressLimits,
    /// A permit for each connection.
    pub places: Arc<Semaphore>,
    pub filters: Arc<dyn Filters>,
    pub held: Option<Arc<HeldServices>>,
    pub trusted_proxies: Vec<IpNet>,
    pub https_port: Option<u16>,
    /// Tasks of listeners and connections.
    pub tasks: TaskTracker,
    /// Tasks of upgraded connections.
    pub tunnels: TaskTracker,
    /// No new requests are accepted.
    pub closing: CancellationToken,
    /// Remaining connections are closed.
    pub stopping: CancellationToken,
}

/// The client of a request.
#[derive(Clone)]
pub struct ClientInfo {
    pub address: IpAddr,
    pub https: bool,
    /// Progress of the client's connection.
    pub activity: Arc<ActivityTimer>,
}

/// A request in progress.
pub struct RequestContext {
    pub request_target: RequestTarget,
    pub client: ClientInfo,
    pub forwarded: Forwarded,
    /// Limit of the wait for the response.
    pub timeout: Duration,
    pub upgrade: Option<HeaderValue>,
    /// Progress of the request's body.
    pub activity: Arc<ActivityTimer>,
}

impl Proxy {
    /// Answers a request.
    pub async fn answer(self: &Arc<Self>, request: Request<Incoming>, client: ClientInfo) -> Response<Body> {
        let _begun = self.metrics.begun();
        let response = self.answered(request, client).await;
        self.metrics.answered(response.status());
        response
    }

    async fn answered(self: &Arc<Self>, mut request: Request<Incoming>, client: ClientInfo) -> Response<Body> {
        let request_target = match request_target::read(&request, client.https) {
            Ok(request_target) => request_target,
            Err(why) => {
                self.metrics.count(IngressCounter::Refused);
                return error_response::text_response(StatusCode::BAD_REQUEST, why);
            }
        };
        let routing = self.routing.read().clone();
        let Some(found) = routing.table.find(&request_target.host, request.uri().path()) else {
            self.metrics.count(IngressCounter::NoRoute);
            return error_response::no_route();
        };
        if let Some(response) = error_response::denied(found.options.access) {
            self.metrics.count(IngressCounter::Refused);
            return response;
        }
        let forwarded = self.forwarded(&request, &client);
        if found.options.redirects && !forwarded.is_https().unwrap_or(client.https) {
            let authority = request_target.authority.as_ref();
            // A client that names no port may come through a load balancer, which has the usual ports.
            let port = authority
                .and_then(|authority| authority.port_u16())
                .and(self.https_port);
            return error_response::to_https(authority.map(|authority| authority.host()), port, request.uri());
        }
        if let Some(timeout) = found.options.timeout {
            client.activity.outlast(timeout);
        }
        let context = RequestContext {
            forwarded,
            timeout: found.options.timeout.unwrap_or(self.timeouts.answer),
            request_target,
            client,
            upgrade: headers::upgrade(request.headers(), request.version()),
            activity: ActivityTimer::now(),
        };
        let ours = context.upgrade.is_some().then(|| hyper::upgrade::on(&mut request));
        let request = match context.prepared(request, found) {
            Ok(request) => request,
            Err(why) => return error_response::text_response(StatusCode::BAD_REQUEST, why),
        };
        if let Some(name) = found.filter {
            let backends = Backends {
                proxy: self.clone(),
                routing: routing.clone(),
                pool: found.pool,
                context: Arc::new(context),
                runtime: Handle::current(),
            };
            return self.filtered(name, request, backends).await;
        }
        match self.forward(&routing, found.pool, request, &context).await {
            Ok(response) => self.finish_response(response, &context, ours),
            Err(response) => response,
        }
    }

    fn forwarded(&self, request: &Request<Incoming>, client: &ClientInfo) -> Forwarded {
        let address = client.address.to_canonical();
        if self.trusted_proxies.iter().any(|range| range.contains(&address)) {
            Forwarded::of(request.headers())
        } else {
            Forwarded::default()
        }
    }

    /// Passes a request to a filter.
    async fn filtered(&self, name: &str, request: Request<Body>, backends: Backends) -> Response<Body> {
        let request_target = filter::request_target(&backends.context);
        let Some(answered) = self.filters.answer(name, request_target, request, Arc::new(backends)) else {
            self.metrics.count(IngressCounter::NoFilter);
            return error_response::no_filter();
        };
        let mut response = answered.await;
        headers::response(response.headers_mut(), None);
        response
    }

    /// Converts a backend's response to one for the client.
    pub fn finish_response(
        self: &Arc<Self>,
        mut response: Response<Incoming>,
        context: &RequestContext,
        ours: Option<OnUpgrade>,
    ) -> Response<Body> {
        let upgraded = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        let to = upgraded
            .then(|| response.headers().get(header::UPGRADE).cloned())
            .flatten();
        if upgraded {
            let (Some(ours), Some(_)) = (ours, &to) else {
                // The client has not asked for an upgrade, or the response does not name the protocol.
                self.metrics.count(IngressCounter::Broken);
                return error_response::broken();
            };
            let theirs = hyper::upgrade::on(&mut response);
            tunnel::spawn(self, ours, theirs, context.client.activity.clone());
        }
        let (mut parts, incoming) = response.into_parts();
        let stream = parts.extensions.remove();
        parts.extensions.clear();
        headers::response(&mut parts.headers, to.as_ref());
        let body = if upgraded {
            Body::empty()
        } else {
            Body::passed(incoming, None).on_stream(stream)
        };
        Response::from_parts(parts, body)
    }
}

impl RequestContext {
    /// Prepares a request for any backend of the pool.
    fn prepared(&self, request: Request<Incoming>, found: RouteMatch<'_>) -> Result<Request<Body>, &'static str> {
        let (mut parts, incoming) = request.into_parts();
        parts.extensions.clear();
        headers::request(
            &mut parts.headers,
            &self.request_target,
            self.client.address,
            self.client.https,
            self.upgrade.as_ref(),
        );
        self.forwarded.restore(&mut parts.headers);
        let path = match found.rewritten(parts.uri.path()) {
            Some(path) => {
                let query = parts.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
                PathAndQuery::try_from(path + &query).map_err(|_| "the path cannot be rewritten")?
            }
            None => parts
                .uri
                .path_and_query()
                .cloned()
                .unwrap_or(PathAndQuery::from_static("/")),
        };
        parts.uri = Uri::from(path);
        Ok(Request::from_parts(
            parts,
            Body::passed(incoming, Some(self.activity.clone())),
        ))
    }

    /// Prepares a request for a certain backend.
    pub fn address(&self, request: &mut Request<Body>, protocol: Protocol, backend: std::net::SocketAddr) {
        let host = headers::host_value(&self.request_target);
        let host = host.or_else(|| HeaderValue::try_from(backend.to_string()).ok());
        let path = request.uri().path_and_query().cloned();
        let path = path.unwrap_or(PathAndQuery::from_static("/"));
        let headers = request.headers_mut();
        match protocol {
            Protocol::Http1 => {
                headers::join_cookies(headers);
                if let Some(host) = host {
                    headers.insert(header::HOST, host);
                }
                *request.version_mut() = Version::HTTP_11;
                *request.uri_mut() = Uri::from(path);
            }
            Protocol::H2c => {
                headers.remove(header::HOST);
                headers.remove(header::CONNECTION);
                headers.remove(header::UPGRADE);
                let authority = self.request_target.authority.as_ref().map(ToString::to_string);
                let uri = Uri::builder()
                    .scheme("http")
                    .authority(authority.unwrap_or_else(|| backend.to_string()))
                    .path_and_query(path)
                    .build();
                *request.version_mut() = Version::HTTP_2;
                if let Ok(uri) = uri {
                    *request.uri_mut() = uri;
                }
            }
        }
    }
}
