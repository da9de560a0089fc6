//! The part of the kubelet's HTTP API that only reads: metrics, statistics and pods. Clients reach it at the agent's port, or
//! through the node proxy of a server.
mod access;
mod cadvisor;
mod node_series;
mod resource;
mod sample;
mod stats;
mod summary;

use crate::{node::Node, reconcile};
use futures::FutureExt;
use http::{Method, StatusCode, request::Parts};
use k8s_openapi::{List, api::core::v1::Pod, apimachinery::pkg::apis::meta::v1::ListMeta};
use sampan_http::{
    Connection,
    server::{self, Handler, TextResponse, text_response},
};
use sample::Pods;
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
    pub fn new(node: Arc<Node>) -> Arc<Self> {
        Arc::new(KubeletApi {
            node,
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
            "/pods" => (JSON, self.of_pods(pod_list).await),
            "/metrics" => {
                let others = crate::metrics::text(&self.node).await;
                (metrics, self.of_pods(node_series::text).await.map(|own| own + &others))
            }
            "/metrics/cadvisor" => (metrics, self.of_pods(cadvisor::text).await),
            "/metrics/probes" => (metrics, self.of_pods(node_series::probes).await),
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
                let text = move |node: &Node, pods: &Pods| summary::text(node, pods, &own.history, claims.as_ref());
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

    /// Writes a text about the node's pods on a thread that may block. Returns `None` if the agent is shutting down.
    async fn of_pods<F>(&self, write: F) -> Option<String>
    where
        F: FnOnce(&Node, &Pods) -> String + Send + 'static,
    {
        let (node, mut pods) = (self.node.clone(), self.node.pods().await?);
        let writing = tokio::task::spawn_blocking(move || {
            pods.sort_by_cached_key(|(pod, _)| (pod.namespace.clone(), pod.name.clone()));
            write(&node, &pods)
        });
        writing.await.ok()
    }
}

fn pod_list(node: &Node, pods: &Pods) -> String {
    let (host_ips, now) = (node.node_address.texts(), node.clock.now());
    let items = pods.iter().map(|(desired, actual)| Pod {
        status: Some(reconcile::status(desired, &mut actual.clone(), &host_ips, now)),
        metadata: desired.pod.metadata.clone(),
        spec: desired.pod.spec.clone(),
    });
    let list = List {
        items: items.collect(),
        metadata: ListMeta::default(),
    };
    serde_json::to_string(&list).unwrap_or_default()
}

fn refused((status, message): Refusal) -> TextResponse {
    text_response(status, PLAIN, message + "\n")
}
