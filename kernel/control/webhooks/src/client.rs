//! The HTTPS client of webhooks: posts JSON and reads JSON, within a timeout and a size, on connections that it keeps.
use super::{
    ClientConfig, WebhookError,
    target::{Route, Target},
};
use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture};
use http_body_util::Full;
use hyper::body::Incoming;
use parking_lot::Mutex;
use rustls::sign::SingleCertAndKey;
use rustls_pki_types::ServerName;
use sampan_api::{ApiError, Object};
use sampan_auth::pki::Authority;
use sampan_http::{body, client, retry_after};
use sampan_replica::ReplicaHandle;
use sampan_tls::Proxies;
use sampan_traces::{Span, TRACEPARENT};
use serde_json::Value;
use std::{
    collections::HashMap,
    fmt::Display,
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::io::DuplexStream;
use tokio_util::sync::CancellationToken;

/// Limit of an answer. That of a conversion has a whole page of a list.
const MAX_ANSWER_BYTES: usize = 32 << 20;

/// Limit of the repetitions of a review that a webhook asks for with `Retry-After`, as in client-go.
const MAX_RETRIES: u32 = 10;

/// Number of idle connections that are kept to one endpoint.
const MAX_IDLE: usize = 16;

/// A connection is closed after one to two such periods without a request.
const IDLE_PERIOD: Duration = Duration::from_secs(60);

/// Size of the buffer between a connection and the stream to a pod's node.
const BUFFER_BYTES: usize = 32 << 10;

/// The key of the connection pool: a request reuses a connection only if all these fields match.
#[derive(PartialEq, Eq, Hash)]
struct PoolKey {
    route: Route,
    /// The name in the certificate.
    name: String,
    ca_bundle: Option<String>,
    /// For an extension server, the issuer of the client certificate.
    front_proxy: Option<String>,
    is_unverified: bool,
}

#[derive(Default)]
struct Activity {
    /// A response is being read, which for a watch may take hours.
    is_busy: AtomicBool,
    was_used: AtomicBool,
}

struct Connection {
    sender: client::Sender<Full<Bytes>>,
    activity: Arc<Activity>,
}

/// The connection of a response. It closes with the response, unless it is given to [`WebhookConnections::keep`].
pub struct Lease(PoolKey, Connection);

/// Ends when either side closes the connection to a pod. Fails if the node or the port cannot be reached.
pub type Forwarding = BoxFuture<'static, Result<(), ApiError>>;

/// Reaches the ports of pods, to which a server may have no route.
pub trait PodForwarder: Send + Sync {
    /// Connects a pipe to a port of the pod.
    ///
    /// # Errors
    /// If the pod's node is unknown.
    fn forward(&self, pod: &Object, port: u16, pipe: DuplexStream) -> Result<Forwarding, ApiError>;
}

/// Calls webhooks and extension servers, and keeps the idle connections to them.
pub struct WebhookClient {
    replica: ReplicaHandle,
    /// Issues the client certificate for extension servers.
    authority: Arc<Authority>,
    pods: Arc<dyn PodForwarder>,
    /// Ends all connections.
    closing: CancellationToken,
    idle: Mutex<HashMap<PoolKey, Vec<Connection>>>,
}

impl WebhookClient {
    pub fn new(
        replica: ReplicaHandle,
        authority: Arc<Authority>,
        pods: Arc<dyn PodForwarder>,
        closing: CancellationToken,
    ) -> Self {
        WebhookClient {
            replica,
            authority,
            pods,
            closing,
            idle: Mutex::default(),
        }
    }

    fn take(&self, pool_key: &PoolKey) -> Option<Connection> {
        self.idle.lock().get_mut(pool_key)?.pop()
    }

    /// Keeps a connection whose response has been read to its end.
    pub fn keep(&self, Lease(pool_key, connection): Lease) {
        connection.activity.was_used.store(true, Ordering::Relaxed);
        connection.activity.is_busy.store(false, Ordering::Relaxed);
        let mut idle = self.idle.lock();
        idle.retain(|_, connections| {
            connections.retain(|connection| !connection.sender.is_closed());
            !connections.is_empty()
        });
        let connections = idle.entry(pool_key).or_default();
        if connections.len() < MAX_IDLE {
            connections.push(connection);
        }
    }

    /// Posts a review to a webhook, and returns its answer.
    ///
    /// # Errors
    /// If it cannot be reached, or does not answer in time with a success and JSON.
    pub async fn call(&self, config: &ClientConfig, review: &Value, timeout: Duration) -> Result<Value, WebhookError> {
        let call = self.post(config, review.to_string().into(), timeout).boxed();
        let answer = tokio::time::timeout(timeout, call).await;
        let answer = answer.map_err(|_| WebhookError::Timeout(timeout))??;
        serde_json::from_slice(&answer).map_err(|error| WebhookError::Answer(error.to_string()))
    }

    async fn post(&self, config: &ClientConfig, body: Bytes, timeout: Duration) -> Result<Bytes, WebhookError> {
        let begun = Instant::now();
        let mut retries = 0;
        let mut span = Span::in_scope("webhook");
        let (response, lease) = loop {
            let target = Target::of(config, &self.replica.snapshot())?;
            let mut request = http::Request::post(format!("{}?timeout={}s", target.path, timeout.as_secs()));
            if let Some(parent) = span.traceparent() {
                span.set("url.path", &target.path);
                request = request.header(TRACEPARENT, parent);
            }
            let request = request
                .header("content-type", "application/json")
                .header("accept", "application/json")
                .body(Full::new(body.clone()))
                .map_err(WebhookError::config)?;

            // A review can be repeated.
            let (response, lease) = self.exchange(config, &target, request, true).await?;

            let left = timeout.saturating_sub(begun.elapsed());
            match retry_after(response.status(), response.headers()) {
                Some(delay) if delay < left && retries < MAX_RETRIES => tokio::time::sleep(delay).await,
                _ => break (response, lease),
            }
            retries += 1;
        };

        if !response.status().is_success() {
            return Err(WebhookError::Status(response.status()));
        }
        let answer = body::read(response.into_body(), MAX_ANSWER_BYTES).await;
        let answer = answer.map_err(|error| WebhookError::Answer(error.to_string()))?;
        self.keep(lease);
        Ok(answer)
    }

    /// Sends a request to an extension API server, and returns once its response begins.
    pub async fn send_to_extension(
        &self,
        config: &ClientConfig,
        request: http::Request<Full<Bytes>>,
    ) -> Result<(http::Response<Incoming>, Lease), WebhookError> {
        let target = Target::of(config, &self.replica.snapshot())?;
        let may_repeat = request.method().is_safe();
        self.exchange(config, &target, request, may_repeat).boxed().await
    }

    /// Sends a request on an idle connection or a new one. The other side may close an idle one at any moment: a request that
    /// has failed on it is sent again only if `may_repeat` is set.
    async fn exchange(
        &self,
        config: &ClientConfig,
        target: &Target,
        mut request: http::Request<Full<Bytes>>,
        may_repeat: bool,
    ) -> Result<(http::Response<Incoming>, Lease), WebhookError> {
        let host = http::HeaderValue::from_str(&target.authority).map_err(WebhookError::config)?;
        request.headers_mut().insert(http::header::HOST, host);

        let pool_key = PoolKey {
            route: target.route.clone(),
            name: target.name.clone(),
            ca_bundle: config.ca_bundle.clone(),
            front_proxy: config.is_extension.then(|| self.authority.front_proxy_id()),
            is_unverified: config.is_unverified,
        };

        if let Some(mut connection) = self.take(&pool_key) {
            connection.activity.is_busy.store(true, Ordering::Relaxed);
            if connection.sender.ready().await.is_ok() {
                match connection.sender.send_request(request.clone()).await {
                    Ok(response) => return Ok((response, Lease(pool_key, connection))),
                    Err(error) if !may_repeat => return Err(failed(error)),
                    Err(_) => {}
                }
            }
        }

        let mut connection = self.connect(config, target).await?;
        connection.sender.ready().await.map_err(failed)?;
        let response = connection.sender.send_request(request).await.map_err(failed)?;
        Ok((response, Lease(pool_key, connection)))
    }

    async fn connect(&self, config: &ClientConfig, target: &Target) -> Result<Connection, WebhookError> {
        let config = config.clone();
        let is_extension = config.is_extension;
        let tls = tokio::task::spawn_blocking(move || config.tls()).await;
        let mut tls = tls.map_err(failed)??;
        if is_extension {
            let own = self.authority.issue_front_proxy().map_err(failed)?;
            tls.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(own.certified().map_err(failed)?));
        }

        match &target.route {
            Route::Host(host, port) | Route::Endpoint(host, port) => {
                let proxies = match target.route {
                    Route::Host(..) => Proxies::from_env(),
                    _ => Proxies::default(),
                };
                let stream = proxies.connect(host, *port).await;
                let stream = stream.map_err(|error| failed(format!("cannot connect to {host}:{port}: {error}")))?;
                self.handshake(tls, &target.name, stream).await
            }
            Route::Pod(key, port) => {
                let pod = self.replica.snapshot().require(key)?;
                let (near, far) = tokio::io::duplex(BUFFER_BYTES);
                let forwarding = tokio::spawn(self.pods.forward(&pod, *port, far)?);
                let refusal = async {
                    match forwarding.await {
                        Ok(Err(error)) => error,
                        _ => pending().await,
                    }
                };
                tokio::select! {
                    biased;
                    error = refusal => Err(error.into()),
                    connection = self.handshake(tls, &target.name, Box::new(near)) => connection,
                }
            }
        }
    }

    async fn handshake(
        &self,
        tls: rustls::ClientConfig,
        name: &str,
        stream: sampan_http::Connection,
    ) -> Result<Connection, WebhookError> {
        let server = ServerName::try_from(name.to_owned()).map_err(WebhookError::config)?;
        let stream = client::start_tls(Arc::new(tls), server, stream).await;
        let stream = stream.map_err(|error| failed(format!("TLS with {name} failed: {error}")))?;
        let (sender, connection) = client::handshake(stream).await.map_err(failed)?;
        let activity = Arc::<Activity>::default();
        let closing = self.closing.clone();
        activity.is_busy.store(true, Ordering::Relaxed);
        let seen = activity.clone();
        tokio::spawn(async move {
            let idle = async {
                while seen.is_busy.load(Ordering::Relaxed) || seen.was_used.swap(false, Ordering::Relaxed) {
                    tokio::time::sleep(IDLE_PERIOD).await;
                }
            };
            tokio::select! {
                _ = connection => {}
                () = idle => {}
                () = closing.cancelled() => {}
            }
        });
        Ok(Connection { sender, activity })
    }
}

fn failed(error: impl Display) -> WebhookError {
    WebhookError::Connection(error.to_string())
}
