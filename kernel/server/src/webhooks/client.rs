//! The HTTPS client of webhooks: posts JSON and reads JSON, within a timeout and a size, on connections that it keeps.
use super::{
    ClientConfig,
    target::{Route, Target},
};
use crate::api_server::ApiServer;
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls_pki_types::ServerName;
use sampan_api::ApiError;
use serde_json::Value;
use std::{
    collections::HashMap,
    fmt::Display,
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

/// Limit of an answer. That of a conversion has a whole page of a list.
const MAX_ANSWER_BYTES: usize = 32 << 20;

/// Number of idle connections that are kept to one endpoint.
const MAX_IDLE: usize = 16;

/// A connection is closed after one to two such periods without a request. No request takes as long.
const IDLE_PERIOD: Duration = Duration::from_secs(60);

/// Size of the buffer between a connection and the stream to a pod's node.
const BUFFER_BYTES: usize = 32 << 10;

/// The reason why a webhook has not answered.
#[derive(Debug, thiserror::Error)]
pub enum WebhookError {
    #[error("its clientConfig is invalid: {0}")]
    Config(String),
    #[error("service \"{0}\" not found")]
    NoService(String),
    #[error("service \"{0}\" has no TCP port {1}")]
    NoPort(String, u16),
    #[error("no endpoints available for service \"{0}\"")]
    NoEndpoints(String),
    #[error("{}", .0.message)]
    Cluster(#[from] ApiError),
    #[error("{0}")]
    Connection(String),
    #[error("context deadline exceeded: no answer within the timeout of {0:?}")]
    Timeout(Duration),
    #[error("it answered with the status {0}")]
    Status(http::StatusCode),
    #[error("its answer cannot be read: {0}")]
    Answer(String),
}

/// The route, the certificate's name and the `caBundle`: a connection is reused only for a webhook with the same.
type Peer = (Route, String, Option<String>);

struct Connection {
    sender: SendRequest<Full<Bytes>>,
    was_used: Arc<AtomicBool>,
}

/// The idle connections to webhooks.
#[derive(Default)]
pub struct WebhookConnections(Mutex<HashMap<Peer, Vec<Connection>>>);

impl WebhookConnections {
    fn take(&self, peer: &Peer) -> Option<Connection> {
        self.0.lock().get_mut(peer)?.pop()
    }

    fn keep(&self, peer: Peer, connection: Connection) {
        let mut idle = self.0.lock();
        idle.retain(|_, connections| {
            connections.retain(|connection| !connection.sender.is_closed());
            !connections.is_empty()
        });
        let connections = idle.entry(peer).or_default();
        if connections.len() < MAX_IDLE {
            connections.push(connection);
        }
    }
}

impl ApiServer {
    /// Posts a review to a webhook, and returns its answer.
    ///
    /// # Errors
    /// If it cannot be reached, or does not answer in time with a success and JSON.
    pub async fn call_webhook(
        &self,
        config: &ClientConfig,
        review: &Value,
        timeout: Duration,
    ) -> Result<Value, WebhookError> {
        let call = Box::pin(self.post(config, review.to_string().into(), timeout));
        let answer = tokio::time::timeout(timeout, call).await;
        let answer = answer.map_err(|_| WebhookError::Timeout(timeout))??;
        serde_json::from_slice(&answer).map_err(|error| WebhookError::Answer(error.to_string()))
    }

    async fn post(&self, config: &ClientConfig, body: Bytes, timeout: Duration) -> Result<Bytes, WebhookError> {
        let target = Target::of(config, &self.replica.snapshot())?;
        let peer = (target.route.clone(), target.name.clone(), config.ca_bundle.clone());
        let request = http::Request::post(format!("{}?timeout={}s", target.path, timeout.as_secs()))
            .header("host", &target.authority)
            .header("content-type", "application/json")
            .header("accept", "application/json")
            .body(Full::new(body))
            .map_err(|error| WebhookError::Config(error.to_string()))?;
        let mut reused = None;
        if let Some(mut connection) = self.webhooks.take(&peer) {
            // The webhook may have closed it meanwhile. A review can be repeated.
            reused = connection
                .send(request.clone())
                .await
                .ok()
                .map(|response| (connection, response));
        }
        let (connection, response) = match reused {
            Some(exchange) => exchange,
            None => {
                let mut connection = self.connect(config, &target).await?;
                let response = connection.send(request).await.map_err(failed)?;
                (connection, response)
            }
        };
        if !response.status().is_success() {
            return Err(WebhookError::Status(response.status()));
        }
        let answer = Limited::new(response.into_body(), MAX_ANSWER_BYTES).collect().await;
        let answer = answer.map_err(|error| WebhookError::Answer(error.to_string()))?;
        self.webhooks.keep(peer, connection);
        Ok(answer.to_bytes())
    }

    async fn connect(&self, config: &ClientConfig, target: &Target) -> Result<Connection, WebhookError> {
        let config = config.clone();
        let tls = tokio::task::spawn_blocking(move || config.tls()).await;
        let tls = tls.map_err(failed)?.map_err(WebhookError::Config)?;
        match &target.route {
            Route::Host(host, port) => {
                let stream = TcpStream::connect((host.as_str(), *port)).await;
                let stream = stream.map_err(|error| failed(format!("cannot connect to {host}:{port}: {error}")))?;
                stream.set_nodelay(true).map_err(failed)?;
                self.handshake(tls, &target.name, stream).await
            }
            Route::Pod(key, port) => {
                let pod = self
                    .replica
                    .snapshot()
                    .get(key)
                    .ok_or_else(|| ApiError::not_found(key))?;
                let (near, far) = tokio::io::duplex(BUFFER_BYTES);
                let forwarding = tokio::spawn(self.forward_to_pod(&pod, *port, far)?);
                let refusal = async {
                    match forwarding.await {
                        Ok(Err(error)) => error,
                        _ => pending().await,
                    }
                };
                tokio::select! {
                    biased;
                    error = refusal => Err(error.into()),
                    connection = self.handshake(tls, &target.name, near) => connection,
                }
            }
        }
    }

    async fn handshake(
        &self,
        tls: rustls::ClientConfig,
        name: &str,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> Result<Connection, WebhookError> {
        let server = ServerName::try_from(name.to_owned()).map_err(|error| WebhookError::Config(error.to_string()))?;
        let stream = TlsConnector::from(Arc::new(tls)).connect(server, stream).await;
        let stream = stream.map_err(|error| failed(format!("TLS with {name} failed: {error}")))?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(failed)?;
        let (was_used, closing) = (Arc::new(AtomicBool::new(true)), self.closing.clone());
        let in_use = was_used.clone();
        tokio::spawn(async move {
            let idle = async {
                while in_use.swap(false, Ordering::Relaxed) {
                    tokio::time::sleep(IDLE_PERIOD).await;
                }
            };
            tokio::select! {
                _ = connection => {}
                () = idle => {}
                () = closing.cancelled() => {}
            }
        });
        Ok(Connection { sender, was_used })
    }
}

impl Connection {
    async fn send(
        &mut self,
        request: http::Request<Full<Bytes>>,
    ) -> hyper::Result<http::Response<hyper::body::Incoming>> {
        self.was_used.store(true, Ordering::Relaxed);
        self.sender.ready().await?;
        self.sender.send_request(request).await
    }
}

fn failed(error: impl Display) -> WebhookError {
    WebhookError::Connection(error.to_string())
}
