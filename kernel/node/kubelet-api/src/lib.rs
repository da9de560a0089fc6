//! The part of the kubelet's HTTP API that only reads: metrics, statistics and pods. Clients reach it at the agent's port, or
//! through the node proxy of a server.
mod access;
pub mod authorization;
mod cadvisor;
pub mod machine;
mod node;
mod resource;
mod stats;
mod summary;

pub use node::{Agent, Container, Limits, Node, Pod};

use futures::FutureExt;
use http::{Method, StatusCode, request::Parts};
use k8s_openapi::{List, api::core::v1 as core, apimachinery::pkg::apis::meta::v1::ListMeta};
use sampan_http::{
    Connection,
    server::{self, Handler, TextResponse, text_response},
};
use std::{io, sync::Arc, time::Duration};
use tokio::io::{AsyncBufReadExt, BufReader, DuplexStream};
use tokio_rustls::TlsAcceptor;

const JSON: &str = "application/json";
const PLAIN: &str = "text/plain; charset=utf-8";

/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

/// Bytes that the pipe of the node proxy holds in each direction.
const PIPE_BYTES: usize = 64 << 10;

const HEADER_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a request is not answered.
type Refusal = (StatusCode, String);

pub struct KubeletApi {
    node: Arc<Node>,
    grants: access::Grants,
    history: summary::History,
}

impl KubeletApi {
    pub fn new(node: Node) -> Arc<Self> {
        Arc::new(KubeletApi {
            node: Arc::new(node),
            grants: access::Grants::default(),
            history: summary::History::default(),
        })
    }

    /// Answers a request at the agent's port, if its sender has the right.
    pub async fn answer_client(self: Arc<Self>, request: Parts) -> TextResponse {
        let checked = self.grants.check(&self.node, &request).await;
        match checked {
            Ok(()) => self.answer(request).await,
            Err(refusal) => refused(refusal),
        }
    }

    /// Returns a connection for the node proxy. The server has checked the right to `nodes/proxy`, which covers all paths.
    pub fn connect(self: Arc<Self>) -> DuplexStream {
        let (near, far) = tokio::io::duplex(PIPE_BYTES);
        tokio::spawn(async move {
            if let Err(error) = self.serve_proxy(BufReader::new(far)).await {
                tracing::debug!(%error, "a connection of the node proxy failed");
            }
        });
        near
    }

    /// The gateway speaks TLS if its client has named the scheme `https`.
    async fn serve_proxy(self: Arc<Self>, mut pipe: BufReader<DuplexStream>) -> io::Result<()> {
        if pipe.fill_buf().await?.first() != Some(&TLS_HANDSHAKE) {
            return self.serve_http(Box::new(pipe)).await;
        }
        let config = self.node.credentials.server_config(true).map_err(io::Error::other)?;
        let mut config = Arc::unwrap_or_clone(config);
        config.alpn_protocols.clear();
        let stream = TlsAcceptor::from(Arc::new(config)).accept(pipe).await?;
        self.serve_http(Box::new(stream)).await
    }

    async fn serve_http(self: Arc<Self>, connection: Connection) -> io::Result<()> {
        let handler: Handler = Box::new(move |request| self.clone().answer(request).boxed());
        server::serve(&server::http1(HEADER_TIMEOUT), connection, handler).await
    }

    async fn answer(self: Arc<Self>, request: Parts) -> TextResponse {
        if !matches!(request.method, Method::GET | Method::HEAD) {
            return refused((StatusCode::METHOD_NOT_ALLOWED, "method not allowed: use GET".to_owned()));
        }
        let metrics = sampan_metrics::CONTENT_TYPE;
        let (kind, text) = match request.uri.path().trim_end_matches('/') {
            "/healthz" => (PLAIN, Some("ok".to_owned())),
            "/pods" => (JSON, self.node.agent.pods().await.map(pod_list)),
            "/metrics" => (metrics, self.node.agent.metrics().await),
            "/metrics/cadvisor" => (metrics, self.of_pods(cadvisor::text).await),
            "/metrics/probes" => (metrics, self.node.agent.probe_metrics().await),
            "/metrics/resource" => (metrics, self.of_pods(resource::text).await),
            "/stats/summary" => {
                let query = request.uri.query().unwrap_or_default();
                let is_short = query.split('&').any(|pair| pair == "only_cpu_and_memory=true");
                let claims = if is_short {
                    None
                } else {
                    Some(self.node.storage.stats().await)
                };
                let own = self.clone();
                let text = move |node: &Node, pods: &[Pod]| summary::text(node, pods, &own.history, claims.as_ref());
                (JSON, self.of_pods(text).await)
            }
            _ => {
                let message = "not found: a node serves /healthz, /metrics, /metrics/cadvisor, /metrics/probes, \
                               /metrics/resource, /pods and /stats/summary";
                return refused((StatusCode::NOT_FOUND, message.to_owned()));
            }
        };
        match text {
            Some(text) => text_response(StatusCode::OK, kind, text),
            None => refused((StatusCode::SERVICE_UNAVAILABLE, "the agent is shutting down".to_owned())),
        }
    }

    /// Writes a text about the running pods on a thread that may block. Returns `None` if the agent is shutting down.
    async fn of_pods<F>(&self, write: F) -> Option<String>
    where
        F: FnOnce(&Node, &[Pod]) -> String + Send + 'static,
    {
        let (node, pods) = (self.node.clone(), self.node.agent.running().await?);
        tokio::task::spawn_blocking(move || write(&node, &pods)).await.ok()
    }
}

fn pod_list(items: Vec<core::Pod>) -> String {
    let list = List {
        items,
        metadata: ListMeta::default(),
    };
    serde_json::to_string(&list).unwrap_or_default()
}

fn refused((status, message): Refusal) -> TextResponse {
    text_response(status, PLAIN, message + "\n")
}
