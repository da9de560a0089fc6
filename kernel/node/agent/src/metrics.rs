//! Serves the node's metrics to Prometheus over plain HTTP, on the loopback only.
pub mod node_series;

use crate::node::Node;
use futures::FutureExt;
use http::{Method, StatusCode, request::Parts};
use sampan_http::{
    listen,
    server::{self, Handler, TextResponse},
};
use sampan_metrics::{Exposition, Value, labels};
use std::{sync::Arc, time::Duration};
use tokio::{net::TcpListener, time::timeout};

/// Concurrent connections. Further ones wait.
const MAX_CONNECTIONS: usize = 8;

/// Timeouts of a request's headers, and of a connection.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Serves metrics for as long as the future is polled.
pub async fn serve(node: Arc<Node>, listener: TcpListener) {
    let serve = |stream| {
        let node = node.clone();
        let handler: Handler = Box::new(move |request| answer(node.clone(), request).boxed());
        let serving = server::serve(&server::http1(HEADER_TIMEOUT), Box::new(stream), handler);
        async { timeout(CONNECTION_TIMEOUT, serving).await? }
    };
    listen::serve_each(listener, MAX_CONNECTIONS, serve).await;
}

async fn answer(node: Arc<Node>, request: Parts) -> TextResponse {
    let (status, text) = match (&request.method, request.uri.path()) {
        (&Method::GET, "/metrics") => (StatusCode::OK, text(&node).await),
        (_, "/metrics") => (
            StatusCode::METHOD_NOT_ALLOWED,
            "method not allowed: use GET\n".to_owned(),
        ),
        _ => (StatusCode::NOT_FOUND, "not found: metrics are at /metrics\n".to_owned()),
    };
    server::text_response(status, sampan_metrics::CONTENT_TYPE, text)
}

/// Returns the series of the network, of volumes and of watches.
pub async fn text(node: &Node) -> String {
    let network = match &node.network {
        Some(network) => network.metrics().await,
        None => String::new(),
    };
    network + &node.storage.metrics().await + &watch_series(node)
}

fn watch_series(node: &Node) -> String {
    let mut series = Exposition::default();
    for (resource, count) in node.plane.watch_counts().all() {
        let mut add =
            |name, help, value| series.add(name, help, labels(&[("resource", &resource)]), Value::Counter(value));
        add(
            "sampan_node_watch_bytes_total",
            "Bytes of the objects that watches have received.",
            count.bytes,
        );
        add(
            "sampan_node_watch_repeated_lists_total",
            "Watches that could not resume.",
            count.repeated_lists,
        );
    }
    series.text()
}
