//! The kubelet's HTTP API without its sessions: figures, pods, logs, settings and checkpoints. Clients reach it at the agent's
//! port, or through the node proxy of a server.
mod access;
pub mod authorization;
mod cadvisor;
mod containers;
mod introspection;
mod log_files;
mod log_query;
pub mod machine;
mod node;
mod pressure;
mod resource;
mod response;
mod stats;
mod summary;

pub use node::{Agent, Container, ContainerName, Limits, LogStream, Node, Pod, Setting};

use http::{Method, Request, StatusCode, request::Parts};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::rt::TokioIo;
use k8s_openapi::{List, api::core::v1 as core, apimachinery::pkg::apis::meta::v1::ListMeta};
use response::{JSON, PLAIN, Refusal, Response, refused};
use sampan_http::{Connection, server};
use serde_json::{Value, json};
use std::{convert::Infallible, io, sync::Arc, time::Duration};
use tokio::io::{AsyncBufReadExt, BufReader, DuplexStream};
use tokio_rustls::TlsAcceptor;

/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

/// Bytes that the pipe of the node proxy holds in each direction.
const PIPE_BYTES: usize = 64 << 10;

const HEADER_TIMEOUT: Duration = Duration::from_secs(30);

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
    pub async fn answer_client(self: Arc<Self>, request: Parts) -> Response {
        let answer = match self.grants.check(&self.node, &request).await {
            Ok(()) => self.answer(&request).await,
            Err(refusal) => Err(refusal),
        };
        let response = answer.unwrap_or_else(refused);
        if request.method == Method::HEAD {
            response::without_body(response)
        } else {
            response
        }
    }

    /// Returns a connection for the node proxy. The server has checked the right to `nodes/proxy`.
    pub fn connect(self: Arc<Self>) -> DuplexStream {
        let (near, far) = tokio::io::duplex(PIPE_BYTES);
        sampan_tasks::spawn(async move {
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
        let service = service_fn(move |request: Request<Incoming>| {
            let own = self.clone();
            let request = request.into_parts().0;
            async move {
                let answer = own.answer(&request).await;
                Ok::<_, Infallible>(answer.unwrap_or_else(refused))
            }
        });
        let serving = server::http1(HEADER_TIMEOUT).serve_connection(TokioIo::new(connection), service);
        serving.await.map_err(io::Error::other)
    }

    /// The sender has the right to this request, so it may also choose to trace it.
    async fn answer(self: Arc<Self>, request: &Parts) -> Result<Response, Refusal> {
        let path = request.uri.path();
        let route = introspection::PATHS
            .iter()
            .rfind(|route| path.starts_with(**route))
            .unwrap_or(&"/");
        let parent = request
            .headers
            .get(sampan_traces::TRACEPARENT)
            .and_then(|value| value.to_str().ok());
        let mut span = self.node.tracer.request(&format!("{} {route}", request.method), parent);
        span.set("url.path", path);
        self.route(request).await.inspect_err(|(_, message)| span.fail(message))
    }

    async fn route(self: Arc<Self>, request: &Parts) -> Result<Response, Refusal> {
        let path = request.uri.path().trim_end_matches('/');
        let query = request.uri.query().unwrap_or_default();
        if let Some(container) = path.strip_prefix("/checkpoint/") {
            if request.method != Method::POST {
                return Err((
                    StatusCode::METHOD_NOT_ALLOWED,
                    "method not allowed: use POST".to_owned(),
                ));
            }
            return containers::checkpoint(&self.node, container, query).await;
        }

        if !matches!(request.method, Method::GET | Method::HEAD) {
            return Err((StatusCode::METHOD_NOT_ALLOWED, "method not allowed: use GET".to_owned()));
        }
        if let Some(container) = path.strip_prefix("/containerLogs/") {
            return containers::logs(&self.node, container, query);
        }

        let metrics = sampan_metrics::CONTENT_TYPE;
        let (kind, text) = match path {
            "/healthz/ping" => (PLAIN, Some("ok".to_owned())),
            path if path == "/healthz" || path.starts_with("/healthz/") => {
                return introspection::health(&self.node, &path["/healthz".len()..], query).await;
            }
            "/configz" => (JSON, Some(introspection::configuration(&self.node))),
            "/flagz" => return Ok(introspection::flags(&self.node, request)),
            "/statusz" => return Ok(introspection::status(&self.node, request)),
            path if path == "/logs" || path.starts_with("/logs/") => {
                return log_query::answer(&self.node.log_dir, &path["/logs".len()..], query).await;
            }
            "/runningpods" => (JSON, self.of_pods(|_, pods| running_pods(pods)).await),
            "/pods" => (JSON, self.node.agent.pods().await.map(pod_list)),
            "/metrics" => (metrics, self.node.agent.metrics().await),
            "/metrics/cadvisor" => (metrics, self.of_pods(cadvisor::text).await),
            "/metrics/probes" => (metrics, self.node.agent.probe_metrics().await),
            "/metrics/resource" => (metrics, self.of_pods(resource::text).await),
            "/metrics/slis" => return Ok(introspection::health_metrics(&self.node).await),
            "/stats/summary" => {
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
                let message = format!("not found: a node serves {}", introspection::PATHS.join(", "));
                return Err((StatusCode::NOT_FOUND, message));
            }
        };

        let text = text.ok_or_else(|| (StatusCode::SERVICE_UNAVAILABLE, "the agent is shutting down".to_owned()))?;
        Ok(response::text(kind, text))
    }

    /// Writes a text about the running pods on a thread that may block. Returns `None` if the agent is shutting down.
    async fn of_pods<F>(&self, write: F) -> Option<String>
    where
        F: FnOnce(&Node, &[Pod]) -> String + Send + 'static,
    {
        let node = self.node.clone();
        let pods = self.node.agent.running().await?;
        sampan_tasks::spawn_blocking(move || write(&node, &pods)).await.ok()
    }
}

fn pod_list(items: Vec<core::Pod>) -> String {
    let list = List {
        items,
        metadata: ListMeta::default(),
    };
    serde_json::to_string(&list).unwrap_or_default()
}

/// As at a kubelet, these pods have only their names, and the names and images of their running containers.
fn running_pods(pods: &[Pod]) -> String {
    let items = pods.iter().map(|pod| {
        let containers = pod
            .containers
            .iter()
            .map(|one| json!({"name": one.name, "image": one.image}));
        let metadata = json!({"name": pod.name, "namespace": pod.namespace, "uid": pod.uid});
        json!({"metadata": metadata, "spec": {"containers": Value::from_iter(containers)}})
    });
    json!({"apiVersion": "v1", "kind": "PodList", "metadata": {}, "items": Value::from_iter(items)}).to_string()
}
