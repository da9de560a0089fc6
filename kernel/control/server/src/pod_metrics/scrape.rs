//! Requests the metrics of a pod through its node's port forwarding, since a server may have no route to pods.
use super::{ReadError, TIMEOUT, exposition::SeriesSum};
use crate::node_clients::NodeClients;
use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper_util::rt::TokioIo;
use sampan_api::Object;
use std::{fmt::Display, future::pending};
use tokio::io::DuplexStream;

/// Size of the buffer between the HTTP client and the stream to the node.
const BUFFER_BYTES: usize = 32 << 10;

/// Passes the pod's metrics to `sum`.
pub(super) async fn scrape(nodes: &NodeClients, pod: &Object, sum: &mut SeriesSum<'_>) -> Result<(), ReadError> {
    let annotation = |name: &str| pod.metadata.annotations.get(name).map(String::as_str);
    if annotation("prometheus.io/scheme").is_some_and(|scheme| scheme != "http") {
        return Err(ReadError::Scheme);
    }
    let port = annotation("prometheus.io/port").map_or_else(|| declared_port(pod), |port| port.parse().ok());
    let port = port.ok_or(ReadError::NoPort)?;
    let path = annotation("prometheus.io/path").unwrap_or("/metrics");
    let (near, far) = tokio::io::duplex(BUFFER_BYTES);
    let forwarding = nodes.forward_to_pod(pod, port, far)?;
    tokio::select! {
        biased;
        Err(error) = forwarding => Err(error.into()),
        result = get(near, port, path, sum) => result,
        () = tokio::time::sleep(TIMEOUT) => Err(ReadError::Timeout(format!("port {port}"))),
    }
}

/// Returns the port with the name `metrics`, or else the first TCP port.
fn declared_port(pod: &Object) -> Option<u16> {
    let spec = pod.field_value("spec");
    let containers = ["containers", "initContainers"]
        .into_iter()
        .filter_map(|field| spec[field].as_array())
        .flatten();
    let ports = containers
        .filter_map(|container| container["ports"].as_array())
        .flatten();
    let tcp = ports.filter(|port| port["protocol"].as_str().is_none_or(|protocol| protocol == "TCP"));
    let port = tcp.min_by_key(|port| port["name"] != "metrics")?;
    port["containerPort"].as_u64()?.try_into().ok()
}

async fn get(pipe: DuplexStream, port: u16, path: &str, sum: &mut SeriesSum<'_>) -> Result<(), ReadError> {
    let request = http::Request::get(format!("/{}", path.trim_start_matches('/')))
        .header("host", format!("localhost:{port}"))
        .header("accept", "text/plain;version=0.0.4")
        .header("connection", "close");
    let request = request.body(Empty::<Bytes>::new()).map_err(failed)?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(pipe))
        .await
        .map_err(failed)?;
    let exchange = async {
        let mut response = sender.send_request(request).await.map_err(failed)?;
        if !response.status().is_success() {
            return Err(failed(format!("{} from port {port}", response.status())));
        }
        while let Some(frame) = response.frame().await {
            sum.feed(&frame.map_err(failed)?.into_data().unwrap_or_default())?;
        }
        Ok(())
    };
    // An error of the connection also ends the exchange.
    let connection = async {
        let _ = connection.await;
        pending().await
    };
    tokio::select! {
        result = exchange => result,
        result = connection => result,
    }
}

fn failed(error: impl Display) -> ReadError {
    ReadError::Http(error.to_string())
}
