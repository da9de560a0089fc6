//! Handles a request: validates it, finds its route, checks access, changes it, and carries out the route's action.
//!
//! The steps borrow the request, and those that few routes have are boxed, since the future is copied for each request.
use super::{
    affinity,
    body::Body,
    body_buffers::GatherError,
    certificates::names_host,
    challenges,
    client::{ClientInfo, RequestContext},
    error_response::{self, OwnResponse},
    forward::Forwarding,
    forward_error::ForwardError,
    headers, http1, linger,
    metrics::IngressCounter,
    nginx_defaults,
    observed_body::observed,
    request_target, retry,
    route::{CompiledRoute, Outcome, rewrite},
    route_outcomes::Pending,
    routing::RoutingState,
    spellings,
    state::Proxy,
    table::Lookup,
    tunnel,
};
use http::{Request, Response, StatusCode, Uri, header, request::Parts};
use hyper::{
    body::{Body as _, Incoming},
    upgrade::OnUpgrade,
};
use sampan_node_plugins::ingress::{Protocol, Redirect, Timeouts};
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};
use tokio::time::Instant;

/// A route with the state that it was found in.
#[derive(Clone, Copy)]
pub struct Routed<'a> {
    pub proxy: &'a Arc<Proxy>,
    pub routing: &'a Arc<RoutingState>,
    pub route: &'a Arc<CompiledRoute>,
}

/// Moves a request out of a borrow.
pub fn take(request: &mut Request<Body>) -> Request<Body> {
    std::mem::replace(request, Request::new(Body::empty()))
}

/// Converts the headers of a request to those for a backend, apart from those that name its client.
fn convert_headers(head: &mut Parts, client: &ClientInfo, is_trusted: bool) {
    if client.is_for_ingresses() {
        nginx_defaults::copy_original_headers(&mut head.headers);
    }

    headers::request(head, is_trusted);
    if client.is_for_ingresses() {
        nginx_defaults::set_request_id(&mut head.headers);
    }
}

impl Proxy {
    /// Answers a request.
    pub async fn answer(self: &Arc<Self>, request: Request<Incoming>, client: &Arc<ClientInfo>) -> Response<Body> {
        let _begun = self.metrics.begun();
        let routing = self.routing.read().clone();
        let (mut head, incoming) = request.into_parts();
        let body = linger::request_body(incoming, head.version, self, client);
        let named = headers::named_client(&head.headers, client.address, &self.settings.trusted_proxies);
        let mut line = self.access_log.begin(&head, named.unwrap_or(client.address));
        let is_grpc = headers::is_grpc(&head);

        let mut response = match self.route(&routing, &mut head, client, named) {
            Ok((found, mut context)) => {
                let routing = &routing;
                let route = found.route;
                let routed = Routed {
                    proxy: self,
                    routing,
                    route,
                };
                if let Some(line) = &mut line {
                    line.route = Some(route.entry.name.clone());
                }

                let mut request = Request::from_parts(head, body);
                let pending = Pending {
                    failures: &self.failures,
                    route,
                    started: context.started,
                };
                let mut response = if !context.is_https && (found.https_only || routed.has_login_for_https(&context)) {
                    routed.redirect_to_https(request.uri(), &context)
                } else if route.cors.is_some() || route.guard.is_some() {
                    Box::pin(routed.with_cors(&mut request, &mut context)).await
                } else {
                    routed.serve(&mut request, &mut context).await
                };

                if client.is_for_ingresses() {
                    let host = context.request_target.host();
                    nginx_defaults::finish_response(&routing.table, host, client.https, response.headers_mut());
                }

                let is_own = response.extensions().get::<OwnResponse>().is_some();
                pending.answered(&mut response, context.target);
                if let Some(line) = &mut line {
                    line.backend = context.backend.filter(|_| !is_own);
                }
                response
            }
            Err((status, words)) => error_response::text_response(status, words),
        };

        self.metrics.answered(response.status());
        if let Some(pipe) = &client.pipe {
            response.body_mut().splice(|| pipe.open(&self.pipes));
        }
        if let Some(line) = line {
            response = line.attach(response);
        }
        if is_grpc {
            error_response::convert_for_grpc(&mut response);
        }
        response
    }

    /// Converts the head of a request to one for a backend, and finds its route. `named`: the client that a trusted proxy names.
    /// The error is the proxy's own answer to a request that gets no route.
    fn route<'a>(
        &self,
        routing: &'a RoutingState,
        head: &mut Parts,
        client: &Arc<ClientInfo>,
        named: Option<IpAddr>,
    ) -> Result<(Lookup<'a>, RequestContext), (StatusCode, &'a str)> {
        if let Some(pending) = routing.challenges.as_deref().filter(|_| !client.https)
            && let Some(answer) = challenges::answer(pending, head, &client.socket.listener)
        {
            return Err((StatusCode::OK, answer));
        }

        let request_target =
            request_target::read(head, client.https).map_err(|why| self.refuse(StatusCode::BAD_REQUEST, why))?;
        if headers::has_unknown_coding(&head.headers) {
            return Err(self.refuse(
                StatusCode::NOT_IMPLEMENTED,
                "the only Transfer-Encoding is `chunked`: name a compression in Content-Encoding",
            ));
        }
        request_target::to_origin_form(head);

        // Asked before the proxy adds its own headers, whose names need no check.
        let has_unusual_headers = client.is_for_ingresses() && spellings::has_unusual(&head.headers);
        convert_headers(head, client, named.is_some());

        let names_client_first = named.is_some() || routing.table.matches_clients();
        let is_https = names_client_first.then(|| client.set_headers(&mut head.headers, named));

        let found = self.find_route(routing, head, client, request_target.host())?;
        if has_unusual_headers {
            nginx_defaults::remove_unusual_headers(&mut head.headers, found.route.options.keeps_underscores);
        }
        if !names_client_first && !found.route.is_direct {
            client.set_headers(&mut head.headers, None);
        }

        let context = RequestContext {
            request_target,
            client: client.clone(),
            address: named.unwrap_or(client.address),
            is_https: is_https.unwrap_or(client.https),
            lacks_client_headers: !names_client_first && found.route.is_direct,
            started: Instant::now(),
            backend: None,
            target: None,
        };
        Ok((found, context))
    }

    fn refuse(&self, status: StatusCode, words: &'static str) -> (StatusCode, &'static str) {
        self.metrics.count(IngressCounter::Refused);
        (status, words)
    }

    fn find_route<'a>(
        &self,
        routing: &'a RoutingState,
        head: &mut Parts,
        client: &ClientInfo,
        host: &str,
    ) -> Result<Lookup<'a>, (StatusCode, &'static str)> {
        let table = &routing.table;
        let group = table.group(&client.socket.listener, host);
        if group.is_some() && self.is_misdirected(routing, client, host) {
            return Err(self.refuse(
                StatusCode::MISDIRECTED_REQUEST,
                "this host needs a connection with its own server name",
            ));
        }

        let found = match group {
            Some(group) if client.is_for_ingresses() => nginx_defaults::lookup(table, group, host, head)?,
            group => group.and_then(|group| table.lookup(group, host, head)),
        };
        let Some(found) = found else {
            self.metrics.count(IngressCounter::NoRoute);
            return Err((
                StatusCode::NOT_FOUND,
                "no Ingress rule matches this request, nor does a route",
            ));
        };

        if found.is_ambiguous {
            return Err(self.refuse(
                StatusCode::BAD_REQUEST,
                "the path is another spelling of a protected one",
            ));
        }
        Ok(found)
    }
}

impl Routed<'_> {
    /// Returns whether the route has a login, and a certificate names the request's host. A plugin cannot tell: it reads no
    /// certificate, and a rule may be for many hosts.
    fn has_login_for_https(self, context: &RequestContext) -> bool {
        if !self.route.has_protected_login() || !context.client.is_for_ingresses() {
            return false;
        }
        let host = context.request_target.host();
        let store = self.proxy.certificates.current();
        let secrets = nginx_defaults::certificates(&self.routing.table, host);
        // A Secret that is not read yet may name the host.
        secrets
            .iter()
            .any(|secret| !store.knows(secret) || store.key(secret).is_some_and(|key| names_host(&key, host)))
    }

    /// With 308 a client keeps its method and body (RFC 9110, 15.4.9).
    fn redirect_to_https(self, uri: &Uri, context: &RequestContext) -> Response<Body> {
        let status = StatusCode::PERMANENT_REDIRECT;
        let authority = context.request_target.authority.as_ref();
        let to = Redirect {
            status: status.as_u16(),
            scheme: Some("https".to_owned()),
            host: None,
            // A client that names no port may come through a load balancer, which has the usual ports.
            port: authority
                .and_then(|authority| authority.port_u16())
                .and(self.proxy.https_port),
            path: None,
        };
        error_response::redirect(status, rewrite::location(self.route, &to, uri, context))
    }

    /// Answers a preflight request before the checks of access, since browsers send it without credentials.
    async fn with_cors(self, request: &mut Request<Body>, context: &mut RequestContext) -> Response<Body> {
        let Some(cors) = &self.route.cors else {
            return self.guarded(request, context).await;
        };
        let origin = cors.allowed_origin(request.headers());
        let mut response = match cors.preflight(request, origin.is_some()) {
            Some(response) => response,
            None => self.guarded(request, context).await,
        };
        cors.finish(origin, response.headers_mut());
        response
    }

    async fn guarded(self, request: &mut Request<Body>, context: &mut RequestContext) -> Response<Body> {
        let Some(guard) = &self.route.guard else {
            return self.serve(request, context).await;
        };
        match guard.check(self.proxy, request, context).await {
            Ok(admitted) => admitted.finish(self.serve(request, context).await),
            Err(response) => response,
        }
    }

    /// Chooses the target of a request that was admitted, and applies its changes.
    async fn serve(self, request: &mut Request<Body>, context: &mut RequestContext) -> Response<Body> {
        let (number, backend) = affinity::backend(self.route, self.routing, request.headers()).unzip();
        let number = number.unwrap_or_else(|| self.route.choose());
        let target = self.route.target(number);
        context.backend = backend;
        context.target = Some(number);
        target.request_headers.remove_other_spellings(request.headers_mut());
        target.request_headers.apply(request.headers_mut());
        if let Some(path) = &target.path {
            match rewrite::uri(self.route, path, request.uri()) {
                Some(uri) => *request.uri_mut() = uri,
                None => return error_response::bad_request("the path cannot be rewritten"),
            }
        }
        let mut response = match &self.route.entry.access.filter {
            Some(slot) => Box::pin(self.filter(slot, number, request, context)).await,
            None => self.act(number, request, context).await,
        };
        target.response_headers.apply(response.headers_mut());
        response
    }

    /// Returns the response of the target with this number.
    pub async fn act(self, target: usize, request: &mut Request<Body>, context: &mut RequestContext) -> Response<Body> {
        let Routed { proxy, routing, route } = self;
        let pool = match &route.target(target).outcome {
            Outcome::Pool(pool) => pool,
            Outcome::Respond(status, text) => return error_response::text_response(*status, text),
            Outcome::Redirect(status, to) => {
                return error_response::redirect(*status, rewrite::location(route, to, request.uri(), context));
            }
        };

        let upgrade = std::mem::take(request.extensions_mut()).remove::<OnUpgrade>();
        let upgrade = upgrade.filter(|_| request.headers().contains_key(header::UPGRADE));
        if self.buffers_body(pool, request, context)
            && let Err(refusal) = Box::pin(self.gather(request, context)).await
        {
            return refusal;
        }

        for mirror in route.forward().into_iter().flat_map(|forward| &forward.mirrors) {
            proxy.mirror(routing, mirror, request);
        }

        let answer = match route.forward() {
            Some(forward) if forward.retry.is_some() || forward.timeouts != Timeouts::default() => {
                Box::pin(proxy.forward_with(routing, pool, take(request), forward, context)).await
            }
            _ => {
                let how = Forwarding {
                    timeout: Some(proxy.timeouts.answer),
                    preferred: context.backend,
                    repeats: true,
                    is_login: false,
                    client: context.lacks_client_headers.then(|| context.client.headers()),
                };
                let answer = proxy.forward(routing, pool, take(request), &how).await;
                answer.map_err(error_response::unanswered)
            }
        };

        match answer {
            Ok((response, backend)) => self.finish(response, backend, upgrade, context),
            Err(response) => response,
        }
    }

    /// A backend of HTTP/2 needs no length, and a stream of gRPC would wait for its response without end.
    fn buffers_body(self, pool: &str, request: &Request<Body>, context: &RequestContext) -> bool {
        let by_default = || context.client.is_for_ingresses() || http1::length_of(request).is_none();
        let protocol = || self.routing.pools.get(pool).map(|pool| pool.protocol);
        !request.body().is_end_stream()
            && self.route.options.buffers_bodies.unwrap_or_else(by_default)
            && protocol() == Some(Protocol::Http1)
    }

    /// Receives the body of a request, within the route's timeout for the whole request.
    async fn gather(self, request: &mut Request<Body>, context: &RequestContext) -> Result<(), Response<Body>> {
        let timeouts = self.route.forward().map(|forward| &forward.timeouts);
        let deadline = timeouts.and_then(|timeouts| retry::deadline(timeouts, context));
        let buffers = &self.proxy.body_buffers;
        let silence = self.proxy.timeouts.answer;
        let gathered = retry::until(deadline, buffers.gather(request, context.address, silence)).await;
        gathered
            .unwrap_or(Err(GatherError::Silent))
            .map_err(GatherError::response)?;

        // The client is silent while a backend reads a large body, and its connection must not count as idle.
        if request.body().size_hint().exact().is_none() {
            let activity = context.client.activity.clone();
            let body = request.body_mut();
            *body = observed(std::mem::replace(body, Body::empty()), move |body, cx| {
                activity.moved();
                body.poll_frame(cx)
            });
        }
        Ok(())
    }

    /// Converts a backend's response to one for the client.
    fn finish(
        self,
        mut response: Response<Body>,
        backend: SocketAddr,
        upgrade: Option<OnUpgrade>,
        context: &mut RequestContext,
    ) -> Response<Body> {
        let mut protocol = None;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            protocol = response.headers().get(header::UPGRADE).cloned();
            let (Some(ours), Some(_)) = (upgrade, &protocol) else {
                // The client has not asked for an upgrade, or the response does not name the protocol.
                self.proxy.metrics.count(IngressCounter::Broken);
                return error_response::unanswered(ForwardError::Broken);
            };
            tunnel::spawn(self.proxy, ours, &mut response, context.client.clone());
        }
        response.extensions_mut().clear();
        headers::response(response.headers_mut(), protocol);
        if context.backend.replace(backend) != Some(backend)
            && let Some(cookie) = self.route.forward().and_then(|forward| forward.affinity.as_ref())
        {
            let is_secure = context.is_https && context.client.is_for_ingresses();
            affinity::set_cookie(cookie, backend, is_secure, response.headers_mut());
        }
        response
    }
}

impl Proxy {
    /// Returns whether a request for a host needs another connection (RFC 9110, 15.5.20).
    pub fn is_misdirected(&self, routing: &RoutingState, client: &ClientInfo, host: &str) -> bool {
        if !client.https {
            return false;
        }
        let server_name = client.server_name.as_deref().unwrap_or_default();
        let own = routing.table.host(&client.socket.listener, server_name);
        if !client.suits(own) {
            // The host has changed since the handshake, and not every client reconnects after a 421.
            client.closing.cancel();
            return true;
        }
        let other = (host != server_name).then(|| routing.table.host(&client.socket.listener, host));
        other
            .flatten()
            .is_some_and(|other| other.group != own.map_or("", |own| &own.group) || !client.suits(Some(other)))
    }
}
